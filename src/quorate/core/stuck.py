"""The vote on an operation that replicas cannot finish. The safety argument is in docs/internals/protocol.md.

STUCK-1  A replica whose operation exceeds `call_cpu_ms`, runs out of memory or crashes it twice records that on disk,
         and does not run it again until the vote has ended.
STUCK-2  It never does so for an operation that it may have finished before, unless another batch has replaced that.
STUCK-3  Once the batch is decided, it casts one vote. DROP needs all n replicas to be stuck.
STUCK-4  With a quorum of DROP the batch runs without the operation. With a quorum of RUN it runs with twice the
         limit, which may lead to another round. Before state format 6 it runs without a limit.
STUCK-5  A replica that has passed the operation answers with that quorum, or with RUN if it was never stuck on it.
STUCK-6  A drop is followed by a checkpoint, which replicas without a vote fetch. A recovering one only says STUCK.
STUCK-7  A stuck replica moves on to a round that f + 1 others have reached, and is stuck there without another try.
STUCK-8  A key's operations and timers in one batch share the limit. A replica at which they exceed it together is stuck
         on that *share*, between two of them. If it is dropped, the key gets one of each in a batch, for a while.
         Behind any drop, every key gets one of each in the rest of that batch.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from quorate import features
from quorate.core.context import MILLISECOND, Core
from quorate.core.guard import Poll, waiting_record
from quorate.core.penalties import CONCURRENT_CALLS
from quorate.core.ports import Opened
from quorate.core.state import Mode
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import Stuck
from quorate.messages.skips import NOWHERE, Stance, StuckRecord, covers, label, share_of

RECORDS_KEPT: Final = 256
"""Number of recent records that outlive their checkpoint, which may not be on disk yet when it becomes stable."""
SLOWEST_PEER: Final = 4
"""How many times `call_cpu_ms` a peer may need to get stuck too, as it may have only a share of a processor."""
DOUBLINGS_MAX: Final = 20


def is_limited(core: Core, sequence_number: int, digest: bytes, position: int) -> bool:
    """STUCK-2: whether this replica may report the operation as stuck. It changes nothing, so any thread may ask."""
    is_known_to_all = max(core.configured_format, core.tables.state_format) >= features.STUCK_VOTES
    if not core.settings.call_cpu_ms or not is_known_to_all or position == NOWHERE:
        return False
    is_member = core.replica_id < core.replica_count  # nobody has seen a newcomer's results
    if is_member and (core.guard.attempts.is_replay(sequence_number) or sequence_number <= core.replay.until):
        return False
    records = _records_of(core, sequence_number, digest)
    return all(one.position < position or (one.position == position and one.has_next_round) for one in records)


def forget_undone(core: Core, sequence_number: int) -> None:
    """STUCK-2: if the batch that begins replaces one that was finished here, that one and all later ones count no more.
    No client has accepted their results, or this batch could not have prepared (TENT-4)."""
    noted = core.replay.noted(sequence_number)
    if noted is not None and not core.tables.seed.startswith(noted[0]):
        core.guard.attempts.forget_from(sequence_number)  # first: after a crash, only the note would show the need
        core.replay.forget_from(sequence_number)


def is_share_limited(core: Core, sequence_number: int, digest: bytes, client: bytes) -> bool:
    """STUCK-8: whether this replica may report a key's share as stuck. Any thread may ask."""
    tables = core.tables
    if tables.state_format < features.SHARED_LIMIT or CONCURRENT_CALLS in tables.penalties.suspensions(
        client, tables.time
    ):
        return False
    return is_limited(core, sequence_number, digest, share_of(client))


def limit_factor(core: Core, sequence_number: int, digest: bytes, position: int) -> int:
    """STUCK-4: return an operation's limit as a multiple of `call_cpu_ms`."""
    rounds = (one.round for one in _records_of(core, sequence_number, digest) if one.position == position)
    return _doubled(max(rounds, default=0))


def _doubled(times: int) -> int:
    return 1 << min(times, DOUBLINGS_MAX)


def batch_limit_factor(records: Iterable[StuckRecord], sequence_number: int, digest: bytes) -> int:
    """Return a multiple of `call_cpu_ms` that no operation of a batch may need, or 0 if one has no limit. Those that
    have finished before get a wide margin, as they cannot be reported (STUCK-2)."""
    own = [one for one in records if one[:2] == (sequence_number, digest)]
    if any(not one.round and not one.is_dropped for one in own):
        return 0
    return max((SLOWEST_PEER * _doubled(one.round) for one in own), default=1)


def report(core: Core, record: StuckRecord) -> bool:
    """STUCK-1: record that this replica is stuck, if it may. Return whether it did."""
    record = record._replace(round=int(core.tables.state_format >= features.STUCK_ROUNDS))
    for previous in core.guard.attempts.stuck:
        if previous.operation == record.operation:
            record = record._replace(round=previous.round + 1, earlier=previous.certificate)
    return is_limited(core, *record.operation) and _keep(core, record)


def on_stuck(core: Core, opened: Opened) -> None:
    """Count a peer's stance on the operation that blocks this replica, or answer its question about another."""
    message = opened.message
    assert isinstance(message, Stuck)
    operation, poll = (message.sequence_number, message.digest, message.position), core.guard.poll
    is_question = message.stance is Stance.STUCK and message.replica != core.replica_id and has_vote(core)
    if poll is None or poll.operation != operation:
        if is_question:
            answer(core, message.replica, *operation, message.round)
    elif message.round == poll.round:
        poll.heard[message.stance][message.replica] = opened.frame
    elif message.round > poll.round:
        poll.rounds[message.replica] = max(message.round, poll.rounds.get(message.replica, 0))
    elif is_question:
        core.send(message.replica, Stuck(*operation, Stance.STUCK, core.replica_id, poll.round))
        answer(core, message.replica, *operation, message.round)


def has_vote(core: Core) -> bool:
    """STUCK-6: a recovering replica has none. It must still say STUCK, as its recovery waits behind the operation."""
    return core.mode is not Mode.RECOVERING


def answer(core: Core, peer: int, sequence_number: int, digest: bytes, position: int, asked_round: int = 0) -> None:
    """STUCK-5: tell a waiting peer what this replica knows about an operation.

    Below the stable checkpoint its record may be gone, so it says nothing, and the peer fetches the state.
    """
    if not core.log.in_window(sequence_number):
        return
    records = {record.position: record for record in _records_of(core, sequence_number, digest)}
    has_passed = sequence_number <= core.last_executed or position < max(records, default=position)
    if (record := records.get(position)) is not None and record.round >= asked_round:
        for frame in record.certificate or record.earlier:
            vote = decode(decode_envelope(frame).payload)
            if isinstance(vote, Stuck) and vote.replica != peer:
                core.forward(peer, vote, frame)
    elif record is not None and not record.is_final:
        return  # it has fetched a later state, and never learnt whether the operation was dropped
    elif has_passed and not covers(core.guard.attempts.is_skipped(sequence_number, digest), position):
        core.send(peer, Stuck(sequence_number, digest, position, Stance.RUN, core.replica_id, asked_round))


def settle(core: Core) -> bool:
    """Advance the vote on the operation that blocks this replica, if any. Return whether it has just ended."""
    guard, number = core.guard, core.last_executed + 1
    guard.attempts.stable = core.log.low_watermark
    digest = None if guard.batch is None else core.log.decided_digest(number)
    record = None if digest is None else waiting_record(guard.attempts, number, digest)
    if record is None:
        guard.poll = None
        return False
    rounds = guard.poll.rounds if guard.poll is not None and guard.poll.operation == record.operation else {}
    record = catch_up(core, rounds, record)
    if guard.poll is None or (guard.poll.operation, guard.poll.round) != (record.operation, record.round):
        cost = core.settings.call_cpu_ms * MILLISECOND * _doubled(max(record.round - 1, 0)) + guard.restart_time
        patience = SLOWEST_PEER * cost + core.settings.view_change_timeout_max_ms * MILLISECOND
        guard.poll = Poll(record.operation, core.now + patience, record.round, rounds)
    poll = guard.poll
    if has_vote(core) and record.stance is Stance.STUCK and (vote := choose_vote(core, poll)) is not None:
        voted = record._replace(stance=vote)
        if _keep(core, voted):
            record, poll.resend_at = voted, core.now
    if core.now >= poll.resend_at:
        poll.resend_at = core.now + core.status_interval
        for stance in dict.fromkeys((record.stance, Stance.STUCK)) if has_vote(core) else [Stance.STUCK]:
            message = Stuck(*record.operation, stance, core.replica_id, record.round)
            poll.heard[stance][core.replica_id] = core.broadcast(message)
    return has_vote(core) and conclude(core, poll, record)


def catch_up(core: Core, of_peers: dict[int, int], record: StuckRecord) -> StuckRecord:
    """STUCK-7: return the record after moving on to a later round, if there is one. One of the f + 1 who have reached
    it is correct, so no earlier round can end in a drop."""
    rounds = sorted(of_peers.values(), reverse=True)[core.quorums.weak - 1 :]
    if not rounds or rounds[0] <= record.round:
        return record
    later = record._replace(stance=Stance.STUCK, round=rounds[0], earlier=())
    return later if _keep(core, later) else record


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


def _records_of(core: Core, sequence_number: int, digest: bytes) -> list[StuckRecord]:
    return [one for one in core.guard.attempts.stuck if one.sequence_number == sequence_number and one.digest == digest]


def _keep(core: Core, record: StuckRecord) -> bool:
    """Write a new or changed record to disk, and remove old ones. Return whether that succeeded."""
    others = [one for one in core.guard.attempts.stuck if one.operation != record.operation]
    needed = [one for one in others[:-RECORDS_KEPT] if one.sequence_number > core.log.low_watermark]
    return core.guard.attempts.keep_stuck((*needed, *others[-RECORDS_KEPT:], record))
