"""A replica's entry points: message dispatch, and the order in which the rules of the other modules run."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from quorate.config import ClusterConfiguration
from quorate.core import (
    admission,
    attestation,
    awaits,
    checkpoints,
    disk_space,
    epochs,
    execution,
    guard,
    hand_over,
    large_requests,
    missing_proposals,
    newcomers,
    normal_case,
    pings,
    reads,
    reconfiguration,
    recovery,
    restart,
    retransmission,
    scrub,
    session_keys,
    state_transfer,
    stuck,
    view_change,
)
from quorate.core.context import Core
from quorate.core.effects import Effect, Restart
from quorate.core.members import Change
from quorate.core.ports import Authenticator, Entropy, Opened, Service
from quorate.core.report import ReplicaReport, report_of
from quorate.core.reserve import Space
from quorate.core.state import Mode, check_invariants
from quorate.core.suspicion import slow_primary, timers
from quorate.core.tables import TablesSnapshot
from quorate.messages import protocol
from quorate.messages.proofs import Attest
from quorate.messages.reads import Await, Read
from quorate.messages.records import CheckpointRecord, Record, StableRecord

Handler = Callable[[Core, Opened], None]

_ALWAYS: Final[dict[type, Handler]] = {
    protocol.Checkpoint: checkpoints.on_checkpoint,
    protocol.ViewChange: view_change.on_view_change,
    protocol.NewView: view_change.on_new_view,
    protocol.Status: retransmission.on_status,
    protocol.Decided: retransmission.on_decided,
    protocol.FetchBatches: retransmission.on_fetch_batches,
    protocol.Batches: retransmission.on_batches,
    protocol.FetchState: state_transfer.on_fetch_state,
    protocol.StatePieces: state_transfer.on_state_pieces,
    protocol.NewKey: session_keys.on_new_key,
    protocol.NewConfiguration: reconfiguration.on_new_configuration,
    protocol.FetchBackup: newcomers.on_fetch_backup,
    protocol.FetchLog: newcomers.on_fetch_log,
    protocol.Stuck: stuck.on_stuck,
    protocol.Request: normal_case.on_request,
    Read: reads.on_read,
    Await: awaits.on_await,
    protocol.Prepare: normal_case.on_vote,
    protocol.Commit: normal_case.on_vote,
}
"""The messages that are handled during a view change too: votes for the new view may come before its NEW-VIEW."""

DISPATCH: Final[dict[Mode, dict[type, Handler]]] = {
    Mode.NORMAL: {**_ALWAYS, protocol.PrePrepare: normal_case.on_pre_prepare},
    Mode.VIEW_CHANGE: _ALWAYS,
    Mode.LOST_VOTES: {},
    Mode.RECOVERING: {
        protocol.Checkpoint: checkpoints.on_checkpoint,
        protocol.Status: recovery.on_status,
        protocol.Decided: retransmission.on_decided,
        protocol.FetchBatches: pings.on_ping_or_pong,
        protocol.Batches: retransmission.on_batches,
        protocol.StatePieces: state_transfer.on_state_pieces,
        protocol.NewKey: session_keys.on_new_key,
        protocol.Stuck: stuck.on_stuck,
    },
    Mode.LEARNING: {
        protocol.StatePieces: newcomers.on_state_pieces,
        protocol.Decided: retransmission.on_decided,
        protocol.Batches: newcomers.on_batches,
    },
    Mode.JOINING: {
        protocol.Checkpoint: checkpoints.on_checkpoint,
        protocol.Status: recovery.on_status,
        protocol.Decided: retransmission.note_log_source,
        protocol.FetchBatches: pings.on_ping_or_pong,
        protocol.StatePieces: state_transfer.on_state_pieces,
        protocol.NewKey: session_keys.on_new_key,
    },
    Mode.ENDED: {},
}
"""Message handlers by mode and message type. Combinations not listed are deliberately ignored."""


class Replica:
    """The pure core of one replica. Times are microseconds: `now` monotonic, `wall` since 1970."""

    def __init__(
        self,
        replica_id: int,
        configuration: ClusterConfiguration,
        service: Service,
        authenticator: Authenticator,
        records: Iterable[Record] = (),
        lost_votes: bool = False,
        tracing: bool = True,
        entropy: Entropy | None = None,
        predecessor: Replica | None = None,
    ) -> None:
        """Restore the state from *records*, or take it over from *predecessor*, of the previous configuration."""
        if predecessor is not None:
            execution.undo_tentative(predecessor.core)  # while the service still follows that core
        self._core: Final = Core(replica_id, configuration, service, authenticator, tracing, entropy)
        if predecessor is None:
            restart.restore(self._core, records, lost_votes)
        else:
            restart.succeed(self._core, predecessor.core)
            self._core.guard.restart_cause = predecessor.core.guard.restart_cause

    @property
    def core(self) -> Core:
        """This replica's protocol state."""
        return self._core

    @property
    def last_executed(self) -> int:
        """The highest sequence number that is committed and executed."""
        return self._core.last_executed

    @property
    def state_format(self) -> int:
        """The format of the replicated state, also if only a tentative batch has raised it."""
        return self._core.tables.state_format

    @property
    def pending_change(self) -> Change | None:
        """The accepted change of members, if there is one. Does not interrupt the native core."""
        return self._core.tables.members.change

    @property
    def is_new_or_recovering(self) -> bool:
        """Whether this replica is being added, or is on its way back after losing its votes."""
        core = self._core
        return core.mode is Mode.LEARNING or (core.succession.has_lost_votes and core.mode is not Mode.LOST_VOTES)

    def parked_requests(self) -> list[bytes]:
        """Digests of the requests that deferred PRE-PREPAREs may be waiting for (SEP-2)."""
        proposals = (self._core.log.slots[number].parked for number in self._core.parked)
        return [digest for parked in proposals if parked is not None for digest in parked.batch.digests]

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Handle one authenticated message. Call `settle` after one or more messages to get the effects."""
        receive(self._core, opened, now, wall)

    def take(self, frame: bytes, peer: int | None, key: bytes, now: int, wall: int) -> bool:
        """Try to authenticate and handle a raw frame from replica *peer*, or client *key*, on the fast path.

        Return whether it was handled. Only `quorate.native.replica` has a fast path.
        """
        return False

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Run all enabled rules, and return the effects to perform, in order. Also call this at `next_deadline`."""
        core = self._core
        core.now, core.wall = now, wall
        if not core.guard.must_restart():
            take_turn(core)
        if core.guard.restart_cause is not None and core.mode is not Mode.ENDED:
            normal_case.release_commits(core)
            core.outbox += hand_over.stop_cleanly(core)
            core.outbox.append(Restart(core.guard.restart_cause, core.guard.batch, reads.declined_for(core)))
            core.mode = Mode.ENDED
        effects, core.outbox = core.outbox, []
        return effects

    def resume(self, ended: Restart, now: int, took: int) -> None:
        """Continue the waits of the previous process, which was replaced in *took* microseconds (GUARD-8)."""
        core = self.core
        core.now, core.guard.restart_time = now, took
        if ended.postponed is not None:
            core.guard.batch = ended.postponed._replace(retry_at=now + ended.postponed.pause)
        for client, left in ended.declined.items():
            core.reads.declined_until[client] = now + (left or reads.decline_time(core))

    def declined_readers(self) -> dict[bytes, int]:
        """Return `Restart.declined`, for a process that may end without that effect."""
        return reads.declined_for(self.core)

    def greet(self, replica: int) -> None:
        """Handle a new link to a peer: announce the session keys that it needs to authenticate our messages (KEY-4),
        and start measuring the link (LINK-1)."""
        if self._core.mode not in (Mode.LEARNING, Mode.ENDED):
            session_keys.greet(self._core, replica)
            pings.opened(self._core, replica)

    def move(self, configuration: ClusterConfiguration) -> None:
        """End this configuration for a later one that the caller has verified (MEMBER-7). Then call `settle`."""
        reconfiguration.end(self._core, configuration)

    def note_received(self, replica: int, total: int) -> None:
        """Record the total bytes received from a peer, including those of an incomplete frame (LINK-9)."""
        pings.note_received(self._core, replica, total)

    def introduce(self, replica: int) -> None:
        """After `greet`, send the peer a STATUS if nothing has been executed here yet.

        The next regular STATUS may follow the first requests, and the peer would then mistake a new cluster for one
        that had been used before it started.
        """
        core = self._core
        if core.last_executed == 0 and core.mode is Mode.NORMAL:
            core.send(replica, retransmission.own_status(core))

    def step_down(self, now: int, wall: int) -> None:
        """Hand over the primary's role before shutting down (VC-9), or on request (VC-10). Call `settle` afterwards."""
        core = self._core
        core.now, core.wall = now, wall
        hand_over.step_down(core)

    def close_interval(self) -> None:
        """From now on, propose only empty batches up to the next checkpoint (CP-7). Call `settle` afterwards."""
        self.core.is_stopping = True

    def refusal_to_step_down(self, message: protocol.StepDown) -> protocol.StepDownRefusal | None:
        """Return why a client may not have this replica `step_down`, or None if it may (VC-10)."""
        return hand_over.refusal_to_step_down(self.core, message)

    def stop(self) -> list[Effect]:
        """Return the writes that record a clean shutdown (EARLY-3). Call this after the last turn."""
        return hand_over.stop_cleanly(self.core)

    def refusals_of(self, replica: int) -> int:
        """Return the number of incidents from messages in a replica's name. Does not interrupt the native core."""
        return self._core.refused_senders[replica]

    def look_up(self, question: Attest) -> attestation.Executed | int:
        """Look up the executed request to sign a receipt for (PROOF-1). Call `settle` afterwards."""
        return attestation.look_up(self._core, question)

    def stands(self, question: Attest, executed: attestation.Executed) -> bool:
        """Whether a result of `look_up` is still valid, i.e. not rolled back. Only Python rolls back, so this does not
        interrupt the native core."""
        return attestation.stands(self._core, question, executed)

    def grown_on_disk(self) -> int:
        """Return the state's growth on disk, for the next `Space.grown`. Does not interrupt the native core."""
        return disk_space.grown_on_disk(self._core)

    def usable_room(self, space: Space, room: int) -> int:
        """Return the usable disk space to show to operators. Thread-safe."""
        return disk_space.usable_room(self._core, space, room)

    def must_note_space(self, space: Space) -> bool:
        """Whether a disk measurement must be passed to `note_space`. Does not interrupt the native core."""
        return disk_space.needs_action(self._core, space, self.last_executed)

    def note_space(self, space: Space, now: int, wall: int) -> None:
        """Handle a measurement of free disk space (SPACE-1). Call `settle` afterwards."""
        core = self.core
        core.now, core.wall = now, wall
        disk_space.on_space(core, space)

    def must_end_interval(self) -> bool:
        """Whether `end_interval` is due. Does not interrupt the native core."""
        return normal_case.must_end_interval(self._core)

    def end_interval(self, now: int, wall: int) -> None:
        """Bring the next checkpoint forward, so that little is left to replay (CP-6). Call `settle` afterwards."""
        core = self.core
        core.now, core.wall = now, wall
        normal_case.end_interval(core)

    def worked(self, took: int) -> None:
        """Record the duration of the last turn in microseconds, which `now` excludes (TIMER-9)."""
        timers.on_work(self._core, took)

    def stood_still(self, delay: int) -> None:
        """Record that the process stalled for *delay* microseconds before this turn, which `now` excludes."""
        timers.on_delay(self.core, delay)

    def next_deadline(self) -> int | None:
        """Return the monotonic time in microseconds by which `settle` must be called, or None."""
        core = self._core
        if core.mode in (Mode.LOST_VOTES, Mode.ENDED):
            return None
        due = timers.deadlines(core)
        due += missing_proposals.due_times(core).values()
        pass_on_at = large_requests.pass_on_at(core)
        if pass_on_at is not None:
            due.append(pass_on_at)
        if core.is_primary and core.waiting.has_ready and (proposal := normal_case.next_proposal_at(core)) is not None:
            due.append(proposal)
        if reads.can_be_answered(core) or (core.needed_checkpoint > core.last_executed and may_order_tick(core)):
            due.append(core.now)
        if awaits.are_behind(core):
            due.append(max(core.now, core.awaits.due))
        wait = core.tables.time_until(guard.next_deadline(core), core.wall) if may_order_tick(core) else None
        if wait is not None:
            due.append(max(core.now + wait, core.guard.tick_rests_until))
        return min(due)

    def check_invariants(self) -> None:
        """Raise InvariantViolation if an invariant of the protocol state is broken."""
        check_invariants(self._core)

    def stable_records(self) -> tuple[CheckpointRecord, StableRecord] | None:
        """The records of the stable checkpoint; None: there is none yet."""
        return checkpoints.stable_records(self._core)

    def newest_checkpoint(self) -> tuple[int, TablesSnapshot] | None:
        """Return the latest checkpoint's number and tables, or None if it is not frozen or a transfer is running."""
        core = self.core
        return checkpoints.newest(core) if core.transfer is None and checkpoints.is_taken(core) else None

    def report(self) -> ReplicaReport:
        """Return a snapshot of this replica's status."""
        return report_of(self._core)


def receive(core: Core, opened: Opened, now: int, wall: int) -> None:
    """Pass one authenticated message to its handler in the replica's mode."""
    core.now, core.wall = now, wall
    handler = DISPATCH[core.mode].get(type(opened.message))
    if handler is None or core.guard.must_restart():
        return
    reason = admission.accept_frame(opened)
    if reason is None:
        handler(core, opened)
    else:
        core.refuse(type(opened.message).__name__, reason, getattr(opened.message, "replica", None))


def take_turn(core: Core) -> None:
    """Run the rules of the replica's mode for one event loop turn."""
    if core.mode is Mode.LEARNING:
        newcomers.learn(core)
    if core.mode is Mode.JOINING:
        session_keys.settle(core)
        newcomers.join(core)
    if core.mode is Mode.JOINING:
        retransmission.settle(core)
    elif core.mode is Mode.RECOVERING:
        recovery.settle(core)
    elif core.mode in (Mode.NORMAL, Mode.VIEW_CHANGE):
        take_part(core)


def take_part(core: Core) -> None:
    """Run the rules of a voting replica for one event loop turn."""
    slow_primary.begin_turn(core)
    session_keys.settle(core)
    reconsider_parked(core)
    conclude(core)
    missing_proposals.settle(core)
    if core.touched:
        conclude(core)
    while stuck.settle(core):
        conclude(core)
    if core.guard.must_restart():
        return
    timers.restate(core)
    reason = timers.expired(core)
    if reason is None and epochs.who_is_kept_out(core) is not None:
        reason = "a replica that has recovered cannot enter it"
    if reason is not None and not (core.mode is Mode.NORMAL and core.primary in core.accomplices):
        view_change.start(core, core.view + 1, reason)
        conclude(core)
    if order_tick(core):
        conclude(core)
    while not core.guard.must_restart() and normal_case.close_interval(core):
        conclude(core)
    if checkpoints.hash_some(core):
        conclude(core)
    if hand_over.after_crash(core):
        conclude(core)
    if core.guard.must_restart():
        return
    large_requests.settle(core)
    scrub.settle(core)
    state_transfer.settle(core)
    reads.settle(core)
    awaits.settle(core)
    retransmission.settle(core)
    timers.restate(core)
    slow_primary.end_turn(core)
    if not core.guard.must_restart():
        reconfiguration.settle(core)


def conclude(core: Core) -> None:
    """Advance view changes, agreement, execution and proposals until no further progress is possible."""
    while True:
        if core.views.view_changes or core.mode is not Mode.NORMAL:
            view_change.conclude(core)
        while core.touched:
            number = min(core.touched)
            core.touched.discard(number)
            slot = core.log.slots.get(number)
            if slot is not None:
                normal_case.advance(core, slot)
        executed = core.last_executed
        execution.execute_ready(core)
        if core.guard.must_restart():
            return
        if core.waiting.has_ready:
            normal_case.propose(core)
        if not core.touched and core.last_executed == executed:
            break
    normal_case.release_commits(core)


def reconsider_parked(core: Core) -> None:
    """Queue the slots whose deferred PRE-PREPAREs are due to be checked again."""
    for number in core.parked:
        slot = core.log.slots.get(number)
        due = slot.parked.reconsider_at if slot is not None and slot.parked is not None else None
        if due is not None and due <= core.now:
            core.touched.add(number)


def order_tick(core: Core) -> bool:
    """Propose an empty batch if this is an idle primary and one is needed. Return whether it did.

    One is needed when a service deadline is due (TIME-2), or to reach the sequence number that a recovery or a
    membership change waits for (REC-4).
    """
    if not may_order_tick(core):
        return False
    is_reached = core.tables.time_until(guard.next_deadline(core), core.wall) == 0
    is_due = is_reached and core.now >= core.guard.tick_rests_until
    is_awaited = core.awaited > core.last_executed
    if not (is_due or is_awaited):
        return False
    normal_case.propose_batch(core, [])
    return True


def may_order_tick(core: Core) -> bool:
    """Whether an empty batch may be proposed: this is the primary, and all its proposals are executed."""
    is_idle = core.next_sequence_number == core.last_executed + 1 and not core.guard.must_restart()
    return is_idle and core.is_primary and normal_case.has_room(core)
