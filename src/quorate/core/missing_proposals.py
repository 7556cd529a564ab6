"""PP-7: the PREPAREs of f + 1 backups stand for a proposal that this backup lacks (P14, B9).

One of these backups is correct, and has accepted the proposal. So this backup fetches the batch from them, and accepts
it too. A primary that leaves it out then costs it one round trip, and need not be replaced. The backup could not prove
that to the others anyway.

The proposal may merely be late, so the backup first waits a little. It does not wait if it had to do without another
one lately.

PP-8: if a batch cannot prepare without that backup, all would wait for its round trip. So a backup that is asked for
such a batch sends the next small ones along with its PREPAREs.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from quorate.core.context import Core
from quorate.core.estimates import BLOCK_BYTES
from quorate.core.log import OpenBatch, Parked, Phase, Slot
from quorate.core.state import Mode, Vouched

AHEAD_MAX: Final = 16
"""Number of sequence numbers after the last executed one whose batches are fetched. That keeps the bound of PP-6."""
EAGER_TIMEOUTS: Final = 10
"""Base timeouts after a missing proposal in which the next one is not waited for."""


def note_prepare(core: Core, slot: Slot, digest: bytes) -> None:
    """Record a digest that has not been accepted here, once f + 1 backups have sent PREPAREs for it."""
    number, vouched = slot.sequence_number, core.reach.vouched
    if number in vouched or len(slot.prepared_by(digest) - {core.primary}) < core.quorums.weak:
        return
    for past in [past for past in vouched if past <= core.last_executed]:
        del vouched[past]
    vouched[number] = Vouched(digest, core.now)


def is_awaited(core: Core) -> bool:
    """Whether others have a proposal that this backup lacks."""
    return max(core.reach.vouched, default=0) > core.last_executed


def is_eager(core: Core) -> bool:
    """Whether a proposal was missing here lately."""
    return core.now < core.reach.eager_until


def due_times(core: Core) -> dict[int, int]:
    """Return when to stop waiting for each missing proposal, by sequence number."""
    if not core.reach.vouched or core.mode is not Mode.NORMAL or core.transfer is not None:
        return {}
    wait = 0 if is_eager(core) else core.patience
    first = max(core.last_executed, core.log.low_watermark, core.log.covered) + 1
    return {
        number: vouched.since + wait
        for number, vouched in core.reach.vouched.items()
        if first <= number <= core.last_executed + AHEAD_MAX
        and number not in core.parked
        and vouched.digest not in core.missing
    }


def settle(core: Core) -> None:
    """Fetch the batches of the overdue proposals. Those that have come go to `normal_case.reconsider`."""
    for number in [number for number, due in due_times(core).items() if due <= core.now]:
        (digest, since), slot = core.reach.vouched[number], core.log.slot(number)
        if slot.digest is not None or slot.decided not in (None, digest):
            del core.reach.vouched[number]
        elif (batch := batch_of(core, digest)) is None:
            core.missing[digest] = 0
        elif core.certifies_proposals:  # the signed proposal was sent ahead of the batch, or a STATUS will bring it
            del core.reach.vouched[number]
        else:
            slot.parked = Parked(digest, batch, b"", since)
            core.parked.add(number)
            core.touched.add(number)


def batch_of(core: Core, digest: bytes) -> OpenBatch | None:
    """Return a batch that the log holds, or that a peer has pushed."""
    return core.log.batch(digest) or pushed_batch(core, digest)


def pushed_batch(core: Core, digest: bytes) -> OpenBatch | None:
    """Return a batch that a peer has pushed (PP-8)."""
    pushed = (batch for batches in core.reach.pushed_here.values() for batch in batches if batch.digest == digest)
    return next(pushed, None)


def accepted(core: Core, slot: Slot, since: int) -> int:
    """End the wait for a proposal that arrived at *since*. Return when f + 1 others had it, or else the present."""
    vouched = core.reach.vouched.pop(slot.sequence_number, None)
    if vouched is None:
        return core.now
    if not slot.frame or since > vouched.since + core.patience:
        core.reach.eager_until = core.now + EAGER_TIMEOUTS * core.timers.base
    return vouched.since


def holders(core: Core, digests: tuple[bytes, ...]) -> list[int]:
    """Return f backups that have voted for each of these batches. If the primary is faulty, one of them is correct."""
    found: set[int] = set()
    for number, (digest, _) in core.reach.vouched.items():
        if digest in digests and number in core.log.slots:
            voters = core.log.slots[number].prepared_by(digest) - {core.primary}
            found.update(sorted(voters)[: core.quorums.faults])
    return sorted(found)


def note_fetch(core: Core, peer: int, digests: tuple[bytes, ...]) -> None:
    """PP-8: push batches for one timeout to a peer that asks for one which has not prepared here."""
    reach, slots = core.reach, (core.log.slots.get(number) for number in _in_flight(core, core.last_executed))
    is_needed = any(slot and slot.digest in digests and slot.phase is Phase.PRE_PREPARED for slot in slots)
    if is_needed and not core.is_primary:
        if not reach.push_until:
            reach.last_pushed = core.log.highest_proposed
        reach.push_until[peer] = core.now + core.timers.base


def take_pushes(core: Core) -> list[tuple[int, tuple[bytes, ...]]]:
    """PP-8: return the peers to push to, each with the digests of the small batches accepted since the last push."""
    reach = core.reach
    if not reach.push_until or core.log.highest_proposed <= reach.last_pushed:
        return []
    slots = (core.log.slots.get(number) for number in _in_flight(core, max(reach.last_pushed, core.last_executed)))
    digests = tuple(slot.digest for slot in slots if slot and slot.digest and core.log.body_bytes(slot) <= BLOCK_BYTES)
    reach.last_pushed = core.log.highest_proposed
    reach.push_until = {peer: until for peer, until in reach.push_until.items() if core.now < until}
    return [(peer, digests) for peer in reach.push_until]


def _in_flight(core: Core, after: int) -> range:
    return range(after + 1, min(core.log.highest_proposed, after + AHEAD_MAX) + 1)


def expects_pushes(core: Core) -> bool:
    """Whether peers may send batches unasked (PP-8, DEC-3)."""
    return is_eager(core) or core.mode is Mode.VIEW_CHANGE


def keep_pushed(core: Core, peer: int, batch: OpenBatch) -> None:
    """Keep a batch that nobody has asked for in memory. The PREPAREs or DECIDED claims for it may follow."""
    if expects_pushes(core) and batch.size <= BLOCK_BYTES:
        core.reach.pushed_here.setdefault(peer, deque(maxlen=AHEAD_MAX)).append(batch)
