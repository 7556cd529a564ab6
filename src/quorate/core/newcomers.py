"""Replicas that catch up before they vote.

A *newcomer* is named in a change that is under way. It is no member, and has a client's links. It fetches a stable
checkpoint, by the rules of `state_transfer`, and then executes the batches decided since. Once it has caught up, it
submits a ready request (MEMBER-2). So little is left to fetch when its configuration begins.

A member *joins* if it lacks the checkpoint with which its configuration began: a newcomer, or one that lagged.
"""

from __future__ import annotations

from typing import Final

from quorate import features
from quorate.core import (
    admission,
    allowance,
    backup,
    checkpoints,
    execution,
    pieces,
    reconfiguration,
    retransmission,
    state_transfer,
)
from quorate.core.context import Core
from quorate.core.members import READY_LASTS
from quorate.core.ports import Opened
from quorate.core.state import Mode
from quorate.core.vouchers import Target
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.messages.history import NO_CHECKPOINT
from quorate.messages.members import ready_request
from quorate.messages.protocol import (
    BackupAnswer,
    BackupPieces,
    Batches,
    Checkpoint,
    FetchBackup,
    FetchLog,
    FetchState,
    LogEntries,
    StatePieces,
)
from quorate.messages.report import NewcomerProgress

READY_INTERVALS: Final = 20
"""Status intervals between a newcomer's ready reports, unless its readiness would expire sooner."""
RECENT_INTERVALS: Final = 50
"""Status intervals that a newcomer may lag behind and still report ready."""
BUSY_INTERVALS: Final = 20
"""Status intervals to wait before asking an unresponsive replica again. Its response may still be in flight."""


def on_fetch_backup(core: Core, opened: Opened) -> None:
    """Handle FETCH-BACKUP, from an administrator or from a replica that is being added.

    Such replicas are served like peers (ST-2), so several can fetch at once, even during a backup. For sequence number
    0 they get the stable checkpoint's certificate.
    """
    message = opened.message
    assert isinstance(message, FetchBackup)
    if message.client not in core.succession.newcomers:
        # A newcomer asks with the nonce 0, and this replica may know nothing of it yet. That is no incident.
        if message.nonce or core.tables.may_use(message.client):
            backup.on_fetch_backup(core, opened)
        return
    asker, number = peer_id_of(core, message.client), message.sequence_number
    if number == NO_CHECKPOINT:
        match message.paths:
            case [[obstacle]]:
                core.succession.obstacles[message.client] = obstacle
            case paths if part := pieces.look_up_sources(core, asker, paths):
                core.reply(BackupPieces(message.client, 0, number, paths, BackupAnswer.GIVEN, core.replica_id), part)
        return
    held = core.checkpoints.held.get(number or core.log.low_watermark)
    if held is None or not held.has_state or number == core.diverged_at or not allowance.may_answer(core, asker):
        return
    if number:
        state_transfer.pin(core, asker, number)
        state_transfer.grant_lease(core, asker, number)
        found = pieces.look_up(core, asker, number, message.paths, lambda: pieces.root_entry_of(held))
    else:
        found = pieces.FetchResponse((), backup.vouching_for(core, Target(core.log.low_watermark, held.digest)), 0)
    allowance.charge(core, asker, state_transfer.NODE_CHARGE * max(1, len(message.paths)), found.size)
    given = BackupPieces(message.client, message.nonce, number, found.paths, BackupAnswer.GIVEN, core.replica_id)
    core.reply(given, found.pieces)


def peer_id_of(core: Core, newcomer: bytes) -> int:
    """Return the pseudo peer id under which a newcomer's pin, lease and rate limit are kept."""
    return backup.READER - 1 - core.succession.newcomers.index(newcomer)


def on_fetch_log(core: Core, opened: Opened) -> None:
    """MEMBER-2: send a newcomer DECIDED claims or batches, and keep those that it has yet to execute (GC-2)."""
    message = opened.message
    assert isinstance(message, FetchLog)
    if message.client not in core.succession.newcomers:
        return
    asker = peer_id_of(core, message.client)
    if not allowance.may_answer(core, asker):
        return
    state_transfer.grant_lease(core, asker, message.after)
    core.succession.progress[message.client] = NewcomerProgress(message.after, message.fetched_bytes)
    if message.digests:
        bodies = retransmission.look_up_batches(core, asker, message.digests)
        core.reply(LogEntries(message.client, (), core.replica_id), bodies)
        return
    count = 1 if message.fetched_bytes else retransmission.DECIDED_MAX  # one claim shows that the log is kept (ST-9)
    allowance.charge(core, asker, count, 0)
    if entries := retransmission.decided_claims(core, range(message.after + 1, message.after + 1 + count)):
        core.reply(LogEntries(message.client, entries, core.replica_id))


def on_batches(core: Core, opened: Opened) -> None:
    """Handle the batches in a response to FETCH-LOG (FETCH-2)."""
    assert isinstance(opened.message, Batches)
    core.succession.learning.busy_until.pop(opened.message.replica, None)
    retransmission.on_batches(core, opened)


def on_state_pieces(core: Core, opened: Opened) -> None:
    """Handle the response to a newcomer's fetch: tree nodes or CHECKPOINTs."""
    message = opened.message
    assert isinstance(message, StatePieces)
    if message.sequence_number:
        if core.transfer is not None and core.transfer.sequence_number == message.sequence_number:
            core.transfer.rests[message.replica] = core.now + state_transfer.REST
        state_transfer.on_state_pieces(core, opened)
        return
    known = recorded_checkpoints(core)
    for frame in opened.envelope.attachments[: 2 * core.replica_count]:
        try:
            vote = None if frame in known else core.auth.open(frame)
        except (AuthenticationFailed, MalformedMessage):
            admission.refuse(core, message, "a CHECKPOINT in it is not authentic")
            return
        if vote is not None and isinstance(vote.message, Checkpoint) and admission.accept_frame(vote) is None:
            checkpoints.on_checkpoint(core, vote)


def recorded_checkpoints(core: Core) -> set[bytes]:
    """Return the CHECKPOINT frames that need no second check. One that arrived above the window must be recorded again,
    as a vote, once the window has reached it."""
    frames = {frame for votes in core.checkpoints.votes.values() for _, frame in votes.values()}
    for target, signers in core.checkpoints.vouchers.signers.items():
        if not core.log.in_window(target.sequence_number):
            frames.update(signers.values())
    return frames


def learn(core: Core) -> None:
    """MEMBER-2: run one turn of a newcomer. Follow the log or fetch a checkpoint, and report ready once caught up."""
    learning, before = core.succession.learning, core.last_executed
    checkpoints.hash_some(core)
    execution.execute_ready(core)
    if core.guard.must_restart():
        return
    fetch_checkpoint(core)
    is_due = core.now >= core.timers.status_due
    if is_due:
        poll(core)
    if core.transfer is None and core.missing and (is_due or core.last_executed > before or 0 in core.missing.values()):
        fetch_batches(core)
    if has_caught_up(core) and core.now >= learning.ready_due:
        say_ready(core)


def fetch_checkpoint(core: Core) -> None:
    """Start or continue a newcomer's state transfer, if it needs one.

    A newcomer that cannot follow the log is considered caught up after an incremental transfer. Its first transfer does
    not count, since that may have taken hours.
    """
    before, asked = core.last_executed, set(() if core.transfer is None else core.transfer.questions)
    state_transfer.settle(core)
    if core.transfer is not None:
        for peer in core.transfer.questions.keys() - asked:
            core.transfer.rests[peer] = core.now + BUSY_INTERVALS * core.status_interval
    if core.last_executed > before > 0:
        core.succession.learning.recent_until = core.now + RECENT_INTERVALS * core.status_interval


def poll(core: Core) -> None:
    """Ask all members for their stable checkpoint and their DECIDED claims. This takes the place of STATUS."""
    timers, transfer = core.timers, core.transfer
    is_stuck = timers.executed_at_status == core.last_executed and state_transfer.believed_checkpoint(core) is not None
    timers.stuck_rounds = timers.stuck_rounds + 1 if is_stuck else 0
    timers.executed_at_status, timers.status_due = core.last_executed, core.now + core.status_interval
    retransmission.forget_needless(core)
    tables = core.tables if transfer is None else transfer.tables
    position = retransmission.log_position(core)
    may_fetch_log = position and tables is not None and tables.state_format >= features.NEWCOMERS_FOLLOW_LOG
    fetched_bytes = 0 if transfer is None else max(1, transfer.fetched_bytes)
    for peer in state_transfer.others(core):
        core.send(peer, FetchState(0, (), core.replica_id))
        if may_fetch_log:
            core.send(peer, FetchLog(core.auth.public_key, position, (), fetched_bytes))


def fetch_batches(core: Core) -> None:
    """Request the next missing batches from f + 1 members that have them and owe no earlier response."""
    busy_until = core.succession.learning.busy_until
    retransmission.want_ahead(core, retransmission.FETCH_MAX)
    wanted = tuple(core.missing)[: retransmission.FETCH_MAX]
    idle = [peer for peer in retransmission.claimants(core, wanted[:1]) if core.now >= busy_until.get(peer, 0)]
    for peer in idle[: core.quorums.weak]:
        busy_until[peer] = core.now + BUSY_INTERVALS * core.status_interval
        core.send(peer, FetchLog(core.auth.public_key, core.last_executed, wanted, 0))
    core.missing = dict.fromkeys(core.missing, 1)


def has_caught_up(core: Core) -> bool:
    """Whether a newcomer lags by little enough to join.

    It catches up in rounds, each to the newest checkpoint known at its start. A short round means a short lag.
    Rounds are timed by the wall clock, as `now` excludes the time for which installing a state blocks the process.
    """
    learning, newest = core.succession.learning, state_transfer.believed_checkpoint(core)
    if core.last_executed >= learning.round_target:
        if core.wall < learning.round_deadline:
            learning.recent_until = core.now + RECENT_INTERVALS * core.status_interval
        learning.round_target = core.last_executed if newest is None else newest.sequence_number
        learning.round_deadline = core.wall + RECENT_INTERVALS * core.status_interval
    return core.now < learning.recent_until


def say_ready(core: Core) -> None:
    """Submit a ready request, if the fetched checkpoint lists this newcomer. The checkpoint is persisted first.

    A replica that may have lost votes is never ready (MEMBER-11): its recovery would need a quorum without it."""
    learning, key, change = core.succession.learning, core.auth.public_key, core.tables.members.change
    row = core.tables.members.readiness(key)
    if change is None or row is None or change.border or core.diverged_at is not None:
        return
    learning.ready_due = core.now + min(READY_INTERVALS * core.status_interval, READY_LASTS // 3)
    if obstacle := learning.join_obstacle():
        for peer in state_transfer.others(core):
            core.send(peer, FetchState(NO_CHECKPOINT, ((obstacle,),), core.replica_id))
    if obstacle or core.succession.has_lost_votes:
        return
    learning.timestamp = max(core.wall, learning.timestamp + 1, row.timestamp + 1)
    request = ready_request(key, learning.timestamp, change.since)
    core.broadcast_frame(request, core.auth.seal(request))


def join(core: Core) -> None:
    """MEMBER-9: run one turn of a member that lacks its configuration's initial state. It neither executes nor votes.

    Once it has the state it continues as a lagging replica, or recovers if it has lost votes (MEMBER-11).
    """
    checkpoints.hash_some(core)
    if not reconfiguration.has_joined(core):
        state_transfer.settle(core)
    if reconfiguration.has_joined(core):
        core.mode = mode_of_member(core)
        core.next_sequence_number = core.last_executed + 1
        core.reads.promised = max(core.reads.promised, core.last_executed)
        core.ask_soon()
        core.note("joined", configuration=core.tables.members.number, sequence_number=core.last_executed)


def mode_of_member(core: Core) -> Mode:
    """Return the initial mode of a member with state. One that lost votes and cannot recover stays silent (DISK-3)."""
    if not core.succession.has_lost_votes:
        return Mode.NORMAL
    return Mode.RECOVERING if core.quorums.faults > 0 and core.entropy is not None else Mode.LOST_VOTES
