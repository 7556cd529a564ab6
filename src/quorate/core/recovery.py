"""Recovery of a replica whose votes are lost or cannot be trusted (OSDI'00; facts 5; docs/internals/recovery.md).

The replica begins without votes. It casts none until its recovery point is stable here. Everything that it forgot lies
below that point, and all who vote above it ignore what the replica signed before. It does not count the votes of others
for a batch either. It learns what is decided from f + 1 equal claims, and from fetched checkpoints. If it is stuck on
an operation it says so, as a drop needs that from all (STUCK-6).
"""

from __future__ import annotations

from typing import Final

from quorate.core import checkpoints, execution, retransmission, session_keys, state_transfer, stuck
from quorate.core.context import Core
from quorate.core.ports import Opened
from quorate.core.recoveries import recovery_point
from quorate.core.state import Mode
from quorate.errors import AuthenticationFailed, MalformedMessage, require
from quorate.messages.protocol import Checkpoint
from quorate.messages.protocol import Status as StatusMessage
from quorate.messages.records import RecoveryRecord, StableRecord
from quorate.messages.recoveries import Recovery, recovery_request

ASK_INTERVALS: Final = 3
"""Status intervals between retransmissions of the recovery request."""


def settle(core: Core) -> None:
    """REC-2: run one turn of a recovering replica. It executes and catches up, but takes no part in agreement."""
    if core.recovery.request is None:
        begin(core)
    session_keys.settle(core)
    execution.execute_ready(core)
    if checkpoints.hash_some(core):
        execution.execute_ready(core)
    if core.guard.must_restart():
        return
    stuck.settle(core)
    state_transfer.settle(core)
    ask_or_finish(core)
    retransmission.settle(core)


def ask_or_finish(core: Core) -> None:
    """REC-3: resend the recovery request until it is executed here, and finish at the recovery point."""
    own, row = core.recovery, core.tables.recoveries.rows.get(core.replica_id)
    assert own.request is not None
    if row is not None and row.key_share == own.key_share:
        if core.log.low_watermark >= recovery_point(row.epoch, core.settings):
            finish(core, row)
    elif row is not None and row.counter >= own.request[0].timestamp:
        # A previous run used a higher counter, its record is lost, and the clock went back: this request is stale.
        core.keys.counter = max(core.keys.counter, row.counter)
        begin(core)
    else:
        ask(core)


def begin(core: Core) -> None:
    """Start a recovery: generate new session keys, and a request that contains them and so is unpredictable."""
    core.persist(RecoveryRecord(False))
    session_keys.refresh(core)
    assert core.keys.said is not None
    own = core.recovery
    own.key_share = core.keys.said[0].key_share
    key = core.tables.recoveries.key_of(core.replica_id)
    request = recovery_request(key, core.keys.counter, own.key_share, core.tables.members.number)
    own.request = (request, core.auth.seal(request))
    own.due = core.now
    core.note("recovery-begins", counter=core.keys.counter)


def own_point(core: Core) -> int:
    """Return the sequence number at which this replica's recovery ends, or 0 until its recovery request is executed
    here."""
    row = core.tables.recoveries.rows.get(core.replica_id)
    is_own = core.mode is Mode.RECOVERING and row is not None and row.key_share == core.recovery.key_share
    return recovery_point(row.epoch, core.settings) if is_own and row is not None else 0


def ask(core: Core) -> None:
    """Broadcast the recovery request if it is due."""
    own = core.recovery
    assert own.request is not None
    if core.now >= own.due:
        own.due = core.now + ASK_INTERVALS * core.status_interval
        core.broadcast_frame(*own.request)


def finish(core: Core, row: Recovery) -> None:
    """End the recovery, and resume as a lagging replica in the first view. Peers will supply the current one."""
    is_untouched = core.views.view == core.configuration.first_view and not core.log.prepared_claims
    require(is_untouched, "a recovering replica enters no view and votes nowhere")
    core.succession.has_lost_votes = False
    core.persist(RecoveryRecord(True))
    core.mode = Mode.NORMAL
    core.next_sequence_number = max(core.log.low_watermark, core.last_executed) + 1
    core.recovery.request = None
    core.note("recovered", epoch=row.epoch, sequence_number=core.log.low_watermark)


def on_status(core: Core, opened: Opened) -> None:
    """Record a peer's progress from its STATUS, without responding."""
    message = opened.message
    assert isinstance(message, StatusMessage)
    retransmission.hear_marks(core, message)


def is_certified(core: Core, stable: StableRecord) -> bool:
    """Whether a quorum signed this stored checkpoint. A recovering replica trusts nothing else on its disk."""
    if (stable.sequence_number, stable.digest) == core.succession.first:
        return True
    signers: set[int] = set()
    for frame in stable.certificate:
        try:
            message = core.auth.open(frame).message
        except (AuthenticationFailed, MalformedMessage):
            continue
        is_of_it = isinstance(message, Checkpoint) and message.sequence_number == stable.sequence_number
        if is_of_it and isinstance(message, Checkpoint) and message.digest == stable.digest:
            signers.add(message.replica)
    return len(signers) >= core.quorums.quorum
