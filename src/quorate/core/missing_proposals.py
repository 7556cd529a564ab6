"""PP-7: the PREPAREs of f + 1 backups stand for a proposal that this backup lacks (P14, B9).

One of these backups is correct, and has accepted the proposal. So this backup fetches the batch from them, and accepts
it too. A primary that leaves it out then costs it one round trip, and need not be replaced. The backup could not prove
that to the others anyway.

The proposal may merely be late, so the backup first waits a little. It does not wait if it had to do without another
one lately.
"""

from __future__ import annotations

from typing import Final

from quorate.core.context import Core
from quorate.core.log import Parked, Slot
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


def due_times(core: Core) -> dict[int, int]:
    """Return when to stop waiting for each missing proposal, by sequence number."""
    if not core.reach.vouched or core.mode is not Mode.NORMAL or core.transfer is not None:
        return {}
    wait = 0 if core.now < core.reach.eager_until else core.patience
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
        elif (batch := core.log.batch(digest)) is None:
            core.missing[digest] = 0
        elif core.certifies_proposals:  # the signed proposal was sent ahead of the batch, or a STATUS will bring it
            del core.reach.vouched[number]
        else:
            slot.parked = Parked(digest, batch, b"", since)
            core.parked.add(number)
            core.touched.add(number)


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
