"""Replicas that catch up before they vote.

A *newcomer* is named in a change that is under way. It is no member, and has a client's links. It fetches one stable
checkpoint after the other, by the rules of `state_transfer`, and has it ordered that it is ready (MEMBER-2). So only
little is left to fetch when its configuration begins.

A member *joins* if it lacks the checkpoint with which its configuration began: a newcomer, or one that lagged.
"""

from __future__ import annotations

from typing import Final

from quorate.core import admission, allowance, backup, checkpoints, pieces, reconfiguration, state_transfer
from quorate.core.context import Core
from quorate.core.members import READY_LASTS
from quorate.core.ports import Opened
from quorate.core.state import Mode
from quorate.core.vouchers import Target
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.messages.members import ready_request
from quorate.messages.protocol import BackupAnswer, BackupPieces, Checkpoint, FetchBackup, FetchState, StatePieces

READY_INTERVALS: Final = 20
"""Status intervals between a newcomer's ready reports, unless its readiness would expire sooner."""
RECENT_INTERVALS: Final = 50
"""Status intervals for which a fetched checkpoint counts as recent. The first never does: it may have taken hours."""
BUSY_INTERVALS: Final = 20
"""Status intervals to wait before asking an unresponsive replica again. Its response may still be in flight."""


def on_fetch_backup(core: Core, opened: Opened) -> None:
    """Handle FETCH-BACKUP. A newcomer is served as a peer is (ST-2), so several can fetch at once, and beside a backup.
    For sequence number 0 it gets the CHECKPOINTs that vouch for the stable checkpoint."""
    message = opened.message
    assert isinstance(message, FetchBackup)
    if message.client not in core.succession.newcomers:
        # A newcomer asks with the nonce 0, and this replica may know nothing of it yet. That is no incident.
        if message.nonce or core.tables.may_use(message.client):
            backup.on_fetch_backup(core, opened)
        return
    asker, number = backup.READER - 1 - core.succession.newcomers.index(message.client), message.sequence_number
    held = core.checkpoints.held.get(number or core.log.low_watermark)
    if held is None or not held.has_state or number == core.diverged_at or not allowance.may_answer(core, asker):
        return
    if number:
        state_transfer.pin(core, asker, number)
        found = pieces.look_up(core, asker, number, message.paths, lambda: pieces.root_entry_of(held))
    else:
        found = pieces.FetchResponse((), backup.vouching_for(core, Target(core.log.low_watermark, held.digest)), 0)
    allowance.charge(core, asker, state_transfer.NODE_CHARGE * max(1, len(message.paths)), found.size)
    given = BackupPieces(message.client, message.nonce, number, found.paths, BackupAnswer.GIVEN, core.replica_id)
    core.reply(given, found.pieces)


def on_state_pieces(core: Core, opened: Opened) -> None:
    """Handle the response to a newcomer's fetch: tree nodes or CHECKPOINTs."""
    message = opened.message
    assert isinstance(message, StatePieces)
    if message.sequence_number:
        if core.transfer is not None and core.transfer.sequence_number == message.sequence_number:
            core.transfer.rests[message.replica] = core.now + state_transfer.REST
        state_transfer.on_state_pieces(core, opened)
        return
    known = {frame for signers in core.checkpoints.vouchers.signers.values() for frame in signers.values()}
    for frame in opened.envelope.attachments[: 2 * core.replica_count]:
        try:
            vote = None if frame in known else core.auth.open(frame)
        except (AuthenticationFailed, MalformedMessage):
            admission.refuse(core, message, "a CHECKPOINT in it is not authentic")
            return
        if vote is not None and isinstance(vote.message, Checkpoint) and admission.accept_frame(vote) is None:
            checkpoints.on_checkpoint(core, vote)


def learn(core: Core) -> None:
    """MEMBER-2: run one turn of a newcomer. Fetch the latest checkpoint, and report ready once caught up."""
    learning, before = core.succession.learning, core.last_executed
    if core.now >= core.timers.status_due:
        core.timers.status_due = core.now + core.status_interval
        for peer in state_transfer.others(core):
            core.send(peer, FetchState(0, (), core.replica_id))
    asked = set(() if core.transfer is None else core.transfer.questions)
    checkpoints.hash_some(core)
    state_transfer.settle(core)
    if core.transfer is not None:
        for peer in core.transfer.questions.keys() - asked:
            core.transfer.rests[peer] = core.now + BUSY_INTERVALS * core.status_interval
    if core.last_executed > before:
        learning.recent_until = core.now + RECENT_INTERVALS * core.status_interval if before else 0
    is_recent = core.now < learning.recent_until or state_transfer.believed_checkpoint(core) is None
    if is_recent and core.now >= learning.ready_due:
        say_ready(core)


def say_ready(core: Core) -> None:
    """Submit a ready request, if the fetched checkpoint lists this newcomer. The checkpoint is persisted first.

    One that may have lost votes is never ready (MEMBER-11): its recovery would need a quorum without it."""
    learning, key, change = core.succession.learning, core.auth.public_key, core.tables.members.change
    row = core.tables.members.readiness(key)
    if change is None or row is None or change.border or core.diverged_at is not None:
        return
    learning.ready_due = core.now + min(READY_INTERVALS * core.status_interval, READY_LASTS // 3)
    if core.succession.has_lost_votes or learning.is_hindered():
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
