"""The vote on an operation that replicas cannot finish. The safety argument is in docs/internals/protocol.md.

STUCK-1  A replica whose operation exceeds `call_cpu_ms`, runs out of memory or crashes it twice records that on disk,
         and does not run it again until the vote has ended.
STUCK-2  It never does so for an operation that it may have finished before.
STUCK-3  Once the batch is decided, it casts one vote. DROP needs all n replicas to be stuck.
STUCK-4  With a quorum of DROP the batch runs without the operation. With a quorum of RUN it runs without a limit.
STUCK-5  A replica that has passed the operation answers with that quorum, or with RUN if it was never stuck on it.
STUCK-6  A drop is followed by a checkpoint, which replicas without a vote fetch.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from quorate import features
from quorate.core.context import MILLISECOND, Core
from quorate.core.guard import Poll, keeps_penalties, waiting_record
from quorate.core.meter import StuckCall
from quorate.core.ports import Opened
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import Stuck
from quorate.messages.skips import NOWHERE, Stance, StuckRecord, covers, label

RECORDS_KEPT: Final = 256
"""Number of recent records that outlive their checkpoint, which may not be on disk yet when it becomes stable."""
SLOWEST_PEER: Final = 4
"""How many times `call_cpu_ms` a peer may need to get stuck too, as it may have only a share of a processor."""


def is_limited(core: Core, sequence_number: int, digest: bytes, position: int) -> bool:
    """STUCK-2: whether this replica may report the operation as stuck. It changes nothing, so any thread may ask."""
    is_known_to_all = max(core.configured_format, core.tables.state_format) >= features.STUCK_VOTES
    if not core.settings.call_cpu_ms or not is_known_to_all or position == NOWHERE:
        return False
    is_member = core.replica_id < core.replica_count  # nobody has seen a newcomer's results
    if is_member and (core.guard.attempts.is_replay(sequence_number) or sequence_number <= core.replay.until):
        return False
    return all(record.position < position for record in _records_of(core, sequence_number, digest))


def batch_limit_factor(records: Iterable[StuckRecord], sequence_number: int, digest: bytes) -> int:
    """Return the longest limit of any operation of a batch as a multiple of `call_cpu_ms`, or 0 if one has none."""
    return int(not any(one[:2] == (sequence_number, digest) and not one.is_dropped for one in records))


def report(core: Core, record: StuckRecord) -> bool:
    """STUCK-1: record that this replica is stuck, if it may. Return whether it did."""
    return is_limited(core, *record.operation) and _keep(core, record)


def on_stuck(core: Core, opened: Opened) -> None:
    """Count a peer's stance on the operation that blocks this replica, or answer its question about another."""
    message = opened.message
    assert isinstance(message, Stuck)
    operation, poll = (message.sequence_number, message.digest, message.position), core.guard.poll
    if poll is not None and poll.operation == operation:
        poll.heard[message.stance][message.replica] = opened.frame
    elif message.stance is Stance.STUCK and message.replica != core.replica_id:
        answer(core, message.replica, *operation)


def answer(core: Core, peer: int, sequence_number: int, digest: bytes, position: int) -> None:
    """STUCK-5: tell a waiting peer what this replica knows about an operation.

    Below the stable checkpoint its record may be gone, so it says nothing, and the peer fetches the state.
    """
    if not core.log.in_window(sequence_number):
        return
    records = {record.position: record for record in _records_of(core, sequence_number, digest)}
    has_passed = sequence_number <= core.last_executed or position < max(records, default=position)
    if position in records:
        for frame in records[position].certificate:
            vote = decode(decode_envelope(frame).payload)
            if isinstance(vote, Stuck) and vote.replica != peer:
                core.forward(peer, vote, frame)
    elif has_passed and not covers(core.guard.attempts.is_skipped(sequence_number, digest), position):
        core.send(peer, Stuck(sequence_number, digest, position, Stance.RUN, core.replica_id))


def settle(core: Core) -> bool:
    """Advance the vote on the operation that blocks this replica, if any. Return whether it has just ended."""
    guard, number = core.guard, core.last_executed + 1
    guard.attempts.stable = core.log.low_watermark
    digest = None if guard.batch is None else core.log.decided_digest(number)
    record = None if digest is None else waiting_record(guard.attempts, number, digest)
    if record is None:
        guard.poll = None
        return False
    if guard.poll is None or guard.poll.operation != record.operation:
        cost = core.settings.call_cpu_ms * MILLISECOND + guard.restart_time
        patience = SLOWEST_PEER * cost + core.settings.view_change_timeout_max_ms * MILLISECOND
        guard.poll = Poll(record.operation, core.now + patience)
    poll = guard.poll
    if not keeps_penalties(core):
        _charge(core, record)
    if record.stance is Stance.STUCK and (vote := choose_vote(core, poll)) is not None:
        voted = record._replace(stance=vote)
        if _keep(core, voted):
            record, poll.resend_at = voted, core.now
    if core.now >= poll.resend_at:
        poll.resend_at = core.now + core.status_interval
        for stance in dict.fromkeys((record.stance, Stance.STUCK)):
            poll.heard[stance][core.replica_id] = core.broadcast(Stuck(*record.operation, stance, core.replica_id))
    return conclude(core, poll, record)


def choose_vote(core: Core, poll: Poll) -> Stance | None:
    """STUCK-3: return this replica's vote, or None to wait. One of f + 1 who vote DROP has seen all replicas stuck."""
    stuck = {*poll.heard[Stance.STUCK], *poll.heard[Stance.DROP], core.replica_id}
    if len(stuck) >= core.replica_count or len(poll.heard[Stance.DROP]) >= core.quorums.weak:
        return Stance.DROP
    return Stance.RUN if poll.heard[Stance.RUN] or core.now >= poll.deadline else None


def conclude(core: Core, poll: Poll, record: StuckRecord) -> bool:
    """STUCK-4: end the vote if a quorum agrees. Return whether it did."""
    outcome = next((one for one in (Stance.DROP, Stance.RUN) if len(poll.heard[one]) >= core.quorums.quorum), None)
    if outcome is None:
        return False
    if not _keep(core, record._replace(stance=outcome, certificate=tuple(poll.heard[outcome].values()))):
        return False
    core.guard.batch = core.guard.poll = None
    name = label(record.sequence_number, record.position)
    if outcome is Stance.DROP:
        core.note("operation-dropped", operation=name, why=record.cause)
    else:
        core.note("operation-resumed", operation=name, why=record.cause)
    return True


def _charge(core: Core, record: StuckRecord) -> None:
    """Charge a stuck operation to its client, so that its retries yield to other clients.

    The end of the vote would be too late: a faster quorum may have answered, and the retry may be here already.
    """
    batch, position = core.log.batch(record.digest), record.position
    for request in () if batch is None else batch.requests:
        if 0 <= position < len(request.operations):
            limit = core.settings.call_cpu_ms * MILLISECOND
            core.meter.stuck = StuckCall(request.client, request.session, record.operation, limit)
        position -= len(request.operations)


def _records_of(core: Core, sequence_number: int, digest: bytes) -> list[StuckRecord]:
    return [one for one in core.guard.attempts.stuck if one.sequence_number == sequence_number and one.digest == digest]


def _keep(core: Core, record: StuckRecord) -> bool:
    """Write a new or changed record to disk, and remove old ones. Return whether that succeeded."""
    others = [one for one in core.guard.attempts.stuck if one.operation != record.operation]
    needed = [one for one in others[:-RECORDS_KEPT] if one.sequence_number > core.log.low_watermark]
    return core.guard.attempts.keep_stuck((*needed, *others[-RECORDS_KEPT:], record))
