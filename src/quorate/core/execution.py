"""Execution in sequence order, exactly once (OSDI'99 4.1, 4.2), and tentative execution (OSDI'99 5.1).

TENT-1  A batch that is prepared is executed before it commits, if each batch before it has committed, or was executed
        tentatively in this same view. So tentative batches form a chain.
TENT-2  A tentative batch has no request of session 0, since these change the core for good, and no checkpoint follows
        it.
TENT-3  A tentative execution stands if its digest is decided for its number, in this view or a later one. The whole
        chain is undone if another digest is decided, if a later batch fails, or if a state is fetched.

The functions from `execute_request` on check and run one request. They change the replicated state and nothing else, as
a request that was executed tentatively may have to be executed again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from quorate import features
from quorate.contract.budget import UNITS_PER_WORK_MS, Budget
from quorate.contract.nesting import equal_nesting
from quorate.core import checkpoints, epochs, guard, penalties, reconfiguration, stuck
from quorate.core.context import Core
from quorate.core.disk_table import DiskReport
from quorate.core.effects import CloseLinks
from quorate.core.guard import raise_if_interrupted, raise_local_failure
from quorate.core.log import OpenBatch, Phase
from quorate.core.meter import REQUEST
from quorate.core.normal_case import answer_executed, is_filler
from quorate.core.ports import Context
from quorate.core.replay import OtherResults
from quorate.core.replies import send_reply
from quorate.core.state import ExecutedRequest, Mode, Tentative
from quorate.core.suspicion import slow_primary, watch
from quorate.core.tables import ReplicatedTables, Results, Verdict
from quorate.errors import InvariantViolation, require
from quorate.messages.access import Grant, Mark, encode_access
from quorate.messages.protocol import Outcome, Request
from quorate.messages.skips import NOWHERE, Skip, StuckRecord

NEVER: Final = 2**63 - 1
_MARK: Final = (encode_access(Mark()),)
"""The no-op of which a backup sends many. It changes no answer."""


def execute_ready(core: Core) -> None:
    """Execute every decided batch whose predecessors are executed (EXEC-1), and then those that are only prepared
    (TENT-1)."""
    while core.transfer is None and core.diverged_at is None and checkpoints.is_taken(core):
        sequence_number = core.last_executed + 1
        slot = core.log.slots.get(sequence_number)
        if slot is None or slot.decided is None:
            while execute_tentatively(core):
                pass
            return
        batch = core.log.batch(slot.decided)
        if batch is None:
            core.missing.setdefault(slot.decided, 0)
            return
        if checkpoints.has_to_wait(core, sequence_number) or not execute_batch(core, sequence_number, batch):
            return


def execute_batch(core: Core, sequence_number: int, batch: OpenBatch) -> bool:
    """Execute one decided batch, if that was not done when it was prepared. Returns False if this replica cannot
    execute it now."""
    require(sequence_number == core.last_executed + 1, "execution is in sequence order")
    if core.tentative and core.tentative[0].batch.digest == batch.digest:
        tentative = core.tentative.pop(0)
        if tentative.view != core.view:  # its tentative replies name a different view than its peers'
            answer(core, tentative.executions)
        slow_primary.confirmed(core)
        finish(core, sequence_number, batch, tentative.executions)
    else:
        undo_tentative(core)
        executions = try_batch(core, sequence_number, batch)
        if executions is None:
            return False
        if batch.frames:
            slow_primary.executed(core, sequence_number)
        answer(core, executions)
        finish(core, sequence_number, batch, executions)
    return True


def execute_tentatively(core: Core) -> bool:
    """TENT-1: execute the next batch though it is only prepared, and return whether another may follow. The replies say
    that they are tentative."""
    sequence_number = core.last_run + 1
    slot = core.log.slots.get(sequence_number)
    if slot is None or slot.digest is None or slot.phase < Phase.PREPARED:
        return False
    if core.mode is not Mode.NORMAL or (core.tentative and core.tentative[-1].view != core.view):
        return False
    if not core.settings.tentative_execution or core.guard.attempts.is_backing_off(sequence_number):
        return False
    batch = core.log.batch(slot.digest)
    if batch is None or not may_be_undone(core, sequence_number, batch):
        return False
    executions = try_batch(core, sequence_number, batch)
    if executions is None:
        return core.last_run + 1 < sequence_number  # the failure has undone the batches below, which run again
    core.tentative.append(Tentative(sequence_number, batch, core.view, executions))
    slow_primary.executed(core, sequence_number)
    core.trace("executed-tentatively", view=core.view, sequence_number=sequence_number, digest=batch.digest)
    answer(core, executions)
    return True


def may_be_undone(core: Core, sequence_number: int, batch: OpenBatch) -> bool:
    """TENT-2: whether a batch may be executed tentatively: it is not empty, has no request of session 0, and does not
    end a checkpoint interval."""
    is_before_checkpoint = sequence_number % core.settings.checkpoint_interval == 0
    return not is_before_checkpoint and bool(batch.requests) and all(request.session for request in batch.requests)


def undo_tentative(core: Core) -> None:
    """TENT-3: undo the tentative batches, if there are any."""
    if core.tentative:
        go_back(core)


def go_back(core: Core) -> None:
    """Roll the state back to the newest checkpoint, and execute again what has committed since (facts 3.2). No client
    gets a reply for that.

    If the service fails to do so, its state counts as damaged and is fetched from other replicas (GUARD-6).
    """
    if core.tentative:
        core.note("tentative-undone", sequence_number=core.last_executed + 1, batches=len(core.tentative))
        core.replay.until = max(core.replay.until, core.last_run)
        core.tentative.clear()
    core.reads.changed_at = min(core.reads.changed_at, core.last_executed)
    if core.guard.must_restart():
        return
    first, tables = checkpoints.newest(core)
    core.awaits.invalidate()
    try:
        core.service.revert()
        core.tables.restore(tables)
        repeat_since(core, first)
    except InvariantViolation:
        raise
    except Exception as error:  # noqa: BLE001 - whatever a service raises
        # If even this process's replay has differed, so would the next one's.
        if guard.needs_restart(error) or (isinstance(error, OtherResults) and not core.replay.differs_at):
            core.guard.restart_cause = f"a rollback failed: {error}"
            return
        core.refuse("SERVICE", f"raised {type(error).__name__}", "revert")
        core.note("state-damaged", sequence_number=first, reason=f"revert raised {type(error).__name__}: {error}")
        core.diverged_at = max(first - 1, 0)  # below the checkpoint, which is intact and still served to peers


def repeat_since(core: Core, first: int) -> None:
    """Re-execute the committed batches after checkpoint *first*, up to `last_executed`. Raises OtherResults."""
    for sequence_number in range(first + 1, core.last_executed + 1):
        digest = core.log.decided_digest(sequence_number)
        batch = None if digest is None else core.log.batch(digest)
        require(batch is not None, "what was executed since the newest checkpoint is held")
        assert batch is not None
        executions = run_batch(core, sequence_number, batch)
        if core.tables.state_format >= features.NET_CHANGES:  # before, a service's cache changed the checksum
            core.replay.compare(sequence_number, core.tables.seed, executions)
        batch.decoded = None


def try_batch(core: Core, sequence_number: int, batch: OpenBatch) -> list[ExecutedRequest] | None:
    """Execute a batch and return its executions, or return None and leave the state unchanged.

    None means that the batch is blocked (GUARD-4), that the service failed for a reason local to this replica
    (GUARD-2), or that the results differ from those before a restart (DISK-7).
    """
    if core.diverged_at is not None or core.guard.must_restart():
        return None
    if not guard.may_execute(core, sequence_number, batch.digest):
        return None
    skip = core.guard.attempts.is_skipped(sequence_number, batch.digest)
    core.guard.attempts.begin(sequence_number, batch.digest)
    try:
        executions = run_batch(core, sequence_number, batch)
        raise_if_skipped(core, sequence_number, batch.digest, skip)
    except guard.LocalFailure as error:
        give_up(core, sequence_number, batch, error)
        return None
    core.guard.attempts.end(True)
    if core.guard.batch is not None and core.guard.batch.sequence_number <= sequence_number:
        core.guard.batch = None
    difference = core.replay.note(sequence_number, core.tables.seed, executions)
    if difference is not None:
        stop_at(core, sequence_number, batch, difference)
        return None
    return executions


def raise_if_skipped(core: Core, sequence_number: int, digest: bytes, before: Skip = False) -> None:
    """GUARD-4: raise LocalFailure if an operator skipped the batch while it was running, or if it was interrupted.

    It must be undone before any reply, because a replay would skip it, as do replicas killed during it.
    """
    raise_if_interrupted(core, sequence_number)
    if core.guard.attempts.is_skipped(sequence_number, digest) != before:
        raise guard.LocalFailure("an operator had it skipped while it ran, so it is undone")


def stop_at(core: Core, sequence_number: int, batch: OpenBatch, reason: str) -> None:
    """DISK-7: roll back and halt at a batch whose replay differs, until a restart or a state transfer."""
    core.guard.batch = guard.Failure(sequence_number, batch.digest, reason, NEVER, 0)
    core.refuse("STATE", "a replay has other results", core.replica_id)
    core.note("execution-stopped", sequence_number=sequence_number, digest=batch.digest, why=reason)
    go_back(core)


def give_up(core: Core, sequence_number: int, batch: OpenBatch, error: Exception) -> None:
    """GUARD-2: abandon a batch that the service could not execute, and retry it later or after a vote (STUCK-1). It is
    undone by a rollback, or by a restart (GUARD-8)."""
    running, interruption = core.guard.attempts.position, core.guard.interruption
    position, cause, is_stuck = running[0], "it ran out of memory", isinstance(error.__cause__, MemoryError)
    if interruption is not None and interruption.sequence_number == sequence_number:
        _, position, cause, is_stuck = interruption
    if (interruption is not None and interruption.needs_restart) or guard.needs_restart(error):
        core.guard.restart_cause = cause
    running[0] = position
    core.guard.attempts.end(False)
    running[0], core.guard.interruption = NOWHERE, None
    if is_stuck and stuck.report(core, StuckRecord(sequence_number, batch.digest, position, cause)):
        core.guard.batch = None  # the record blocks it from now on
        if not core.guard.must_restart():
            guard.may_execute(core, sequence_number, batch.digest)  # notes that, so that the vote begins in this turn
    else:
        guard.postpone_batch(core, sequence_number, batch.digest, error, position)
    go_back(core)


def run_batch(core: Core, sequence_number: int, batch: OpenBatch) -> list[ExecutedRequest]:
    """Run a batch, without what is skipped (EXEC-2, GUARD-4, GUARD-5)."""
    skip = core.guard.attempts.is_skipped(sequence_number, batch.digest)
    core.guard.is_skipping, core.guard.dropped = (skip, ()) if isinstance(skip, bool) else (False, skip)
    if core.guard.is_skipping:
        core.note("batch-skipped", sequence_number=sequence_number, digest=batch.digest)
    if core.guard.dropped and core.settings.call_cpu_ms:
        core.guard.dropped_at = sequence_number
    if core.guard.dropped and core.tables.state_format >= features.ONE_CALL_BEHIND_DROP:
        core.guard.rationed_after = min(core.guard.dropped)
    core.replay.begin(sequence_number, core.tables.state_format)
    try:
        with equal_nesting():
            return run_requests(core, sequence_number, batch)
    finally:
        core.guard.dropped, core.guard.rationed_after, core.guard.first_position = (), None, 0
        core.guard.served.clear()
        core.replay.end()


def run_requests(core: Core, sequence_number: int, batch: OpenBatch) -> list[ExecutedRequest]:
    """Advance the agreed time and the seed, run the service's tick if it is due, then run each request."""
    # CP-6: with a backlog of slow timers, each filler would fire some while all clients wait.
    has_tick = core.tables.state_format < features.FILLERS_WITHOUT_TICK or not is_filler(batch, core.tables.time)
    core.tables.advance(batch.time, sequence_number, batch.digest)
    stuck.forget_undone(core, sequence_number)
    core.reads.promised = max(core.reads.promised, sequence_number)
    deadline = guard.next_deadline(core)
    is_due = has_tick and deadline is not None and deadline <= core.tables.time
    was_written = core.awaits.tracker.was_written
    was_written[0] = core.hooks.read_tracker is None and (is_due or bool(batch.requests))  # nobody would say so
    if is_due:
        tables = core.tables
        context = Context(b"", tables.time, tables.seed, sequence_number, (), tables.state_format)
        guard.tick(core, context._replace(is_disk_full=tables.disks.alarm))
    requests = positioned(core, batch)
    try:
        return [execute_request(core, one, sequence_number, at, batch.digests[at]) for at, one in requests]
    finally:
        if was_written[0]:
            core.reads.changed_at = sequence_number


def positioned(core: Core, batch: OpenBatch) -> Iterator[tuple[int, Request]]:
    """Enumerate a batch's requests, and keep `Guard.first_position` at the current one."""
    for index, request in enumerate(batch.requests):
        yield index, request
        core.guard.first_position += len(request.operations)


def answer(core: Core, executions: list[ExecutedRequest]) -> None:
    """Send the replies for an executed batch. Denied requests, recovery requests and a session's stale requests get
    none."""
    for request, verdict, _, recovery in executions:
        is_stale_in_session = verdict.outcome == Outcome.STALE and request.session != 0
        if verdict.outcome != Outcome.DENIED and not is_stale_in_session and recovery is None:
            send_reply(core, request, verdict.outcome, verdict.results, is_first=verdict.is_new)


def finish(core: Core, sequence_number: int, batch: OpenBatch, executions: list[ExecutedRequest]) -> None:
    """Finalise a committed batch: advance `last_executed`, apply its side effects, and checkpoint if due."""
    core.last_executed = sequence_number
    batch.decoded = None
    watch.executed(core, sequence_number, any(execution.verdict.is_new for execution in executions))
    for request, _, revoked, recovery in executions:
        for client in revoked:  # after the reply: an administrator may have revoked itself
            shut_out(core, client)
        if recovery is not None:
            epochs.rise(core, recovery)
        core.waiting.executed(request)
    for client in dict.fromkeys(one.request.client for one in executions if one.request.session == 0):
        answer_overtaken(core, client)
    reconfiguration.notice(core)
    if core.tracing:
        outcomes = [
            (request.client, request.session, request.timestamp, verdict.outcome if verdict.is_new else -1)
            for request, verdict, _, _ in executions
        ]
        core.trace("executed", sequence_number=sequence_number, digest=batch.digest, requests=outcomes)
    if sequence_number % core.settings.checkpoint_interval == 0:
        checkpoints.take(core, sequence_number)


def answer_overtaken(core: Core, client: bytes) -> None:
    """SESS-2: answer the client's waiting requests of session 0 that have become stale. A correct primary may never
    order them, so they must not keep the timer running."""
    for request in core.waiting.without_session(client):
        if answer_executed(core, request):
            core.waiting.executed(request)


def shut_out(core: Core, client: bytes) -> None:
    """ACCESS-2: drop a revoked client's pending requests, and close its links."""
    core.waiting.forget(client)
    core.outbox.append(CloseLinks(client))
    core.note("client-revoked", client=client.hex(), sequence_number=core.tables.access.revoked_at(client))


def execute_request(
    core: Core, request: Request, sequence_number: int, index: int, request_digest: bytes
) -> ExecutedRequest:
    """Check the request at *index* against the client table, and run it if it is new (EXEC-2)."""
    if (report := core.tables.disk_report(request)) is not None:
        return record_disk_report(core, request, report, sequence_number)
    if core.tables.recoveries.replica_of(request.client) is not None:
        return recover(core, request, sequence_number)
    if core.tables.members.readiness(request.client) is not None:
        is_new = core.tables.members.note_ready(request, sequence_number, core.tables.time)
        return ExecutedRequest(request, Verdict(is_new, Outcome.DENIED, ()))  # a newcomer gets no reply
    if request.session == 0 and request.operations:
        time, readers = core.tables.time, core.tables.access.readers()
        verdict, revoked = core.tables.change_access(request, sequence_number, core.settings.reply_bytes_max)
        if core.tables.time < time:
            guard.call_hook(core, "time_set_back", core.hooks.time_set_back, time - core.tables.time)  # TIME-4
        restrict_readers(core, core.tables.access.readers() - readers)
        if verdict.is_new and verdict.outcome == Outcome.EXECUTED and request.operations != _MARK:
            core.awaits.invalidate()  # answers depend on permissions, the state format and the time offset
        return ExecutedRequest(request, verdict, tuple(revoked))
    if request.session == 0:
        return ExecutedRequest(request, core.tables.open_session(request, sequence_number, index))
    verdict = core.tables.judge(request)
    if verdict.is_new:
        began = core.meter.now()
        outcome, results = run(core, request, sequence_number)
        digest = core.tables.record(request, outcome, results, request_digest, sequence_number)
        if digest is not None:
            core.large_results.put(request, digest, results)
        core.meter.charge(request.client, REQUEST, request.session, len(results), began)
        verdict = Verdict(True, outcome, results)
    return ExecutedRequest(request, verdict)


def restrict_readers(core: Core, added: set[bytes]) -> None:
    """ACCESS-13: tell the service of new read-only keys. A skipped batch adds keys too, so it must not omit this."""
    if core.tables.state_format >= features.READERS_WITHOUT_SCRIPTS:
        for key in sorted(added):
            guard.call_hook(core, "reader_added", core.hooks.reader_added, key, may_skip=False)


def record_disk_report(core: Core, request: Request, report: DiskReport, sequence_number: int) -> ExecutedRequest:
    """Apply a replica's disk report (SPACE-1, SPACE-5).

    It gets no reply, and does not count as progress, since a faulty primary can make any number of them.
    """
    disks = core.tables.disks
    before = disks.capacity
    disks.execute(request, report, sequence_number)
    if disks.capacity is not None and disks.capacity != before:
        guard.call_hook(core, "fit_to_disks", core.hooks.fit_to_disks, disks.capacity)
    return ExecutedRequest(request, Verdict(False, Outcome.DENIED, ()))


def recover(core: Core, request: Request, sequence_number: int) -> ExecutedRequest:
    """Execute a replica's request to recover. There is no reply: the replica executes this itself."""
    row = core.tables.recoveries.execute(request, sequence_number, core.tables.time)
    if row is None:
        return ExecutedRequest(request, Verdict(False, Outcome.DENIED, ()))
    return ExecutedRequest(request, Verdict(True, Outcome.EXECUTED, ()), recovery=row)


def run(core: Core, request: Request, sequence_number: int) -> tuple[int, Results]:
    """Run the operations of a request. A result is None if the service raised, or if it is above `reply_bytes_max`.

    EXEC-3: once the results together are above that, the remaining operations are not executed and have no place in
    the reply. The client sends them again. Before state format 3 they are executed, and results without room are None.
    From format 4 on, a request also ends once it has used up its budget of work.

    ACCESS-4: if the client may only read, operations that may change something are not executed. Their results are
    None, and the outcome says why.

    SPACE-3: the same holds during the disk alarm for operations that may grow the state. The reply ends before a
    failed operation could be mistaken for a refused one.

    GUARD-4: the request ends at a dropped or suspended operation, or before it if the outcome already explains a
    refusal.
    """
    tables = core.tables
    if core.guard.is_skipping:  # GUARD-4: the service is not asked at all
        return Outcome.EXECUTED, (None,) * len(request.operations)
    grant = tables.access.grant(request.client)
    assert grant is not None
    context = context_of(tables, grant, sequence_number)
    outcome = Outcome.EXECUTED
    results: list[bytes | None] = []
    limit, size = core.settings.reply_bytes_max, 0
    budget = fill_budget(core)
    operations = request.operations[: core.guard.take_allowance(request.client, tables.time, core.guard.first_position)]
    suspended = tables.penalties.expire(request.client, tables.time)
    for position, operation in enumerate(operations, core.guard.first_position):
        if size > limit or (budget is not None and budget[0] < 0):
            break
        if (core.guard.dropped or suspended) and is_aborted(core, request.client, operation, position, suspended):
            return (Outcome.ABORTED, (*results, None)) if outcome == Outcome.EXECUTED else (outcome, tuple(results))
        if grant.is_read_only and not only_reads(core, operation):
            outcome = Outcome.READ_ONLY
            results.append(None)
            continue
        if tables.disks.headroom[0] < 0:  # SPACE-6: an earlier operation may have raised the alarm
            context = context._replace(is_disk_full=True)
        is_refused = context.is_disk_full and not runs_on_full_disk(core, operation)
        if results and is_refused != (outcome == Outcome.DISK_FULL):
            break
        if is_refused:
            outcome = Outcome.DISK_FULL
            results.append(None)
            continue
        room = limit if tables.state_format >= features.LIMIT_PER_RESULT else limit - size
        result = limit_result(execute_operation(core, operation, context, position), room)
        size += 0 if result is None else len(result)
        results.append(result)
    return outcome, tuple(results)


def is_aborted(core: Core, client: bytes, operation: bytes, position: int, suspended: Collection[str]) -> bool:
    """Whether an operation is suspended for its key, or dropped. A drop counts against the key (STUCK-9)."""
    if is_suspended(core, operation, suspended):
        return True
    if position in core.guard.dropped and core.tables.state_format >= features.SUSPENDED_CALLS:
        core.tables.penalties.note_drop(client, methods_of(core, operation), core.tables.time)
    return position in core.guard.dropped


def is_suspended(core: Core, operation: bytes, suspended: Collection[str]) -> bool:
    """STUCK-9: whether a key's suspensions forbid an operation."""
    return bool(suspended) and penalties.includes(suspended, methods_of(core, operation))


def methods_of(core: Core, operation: bytes) -> Sequence[str]:
    """The names under which an operation is suspended."""
    names = guard.call_hook(core, "methods_of", core.hooks.methods_of, operation)
    if names and isinstance(names, list | tuple):
        return [ascii(name)[1:-1] for name in names]
    return ["reads" if only_reads(core, operation) else "writes"]


def limit_result(result: bytes | None, room: int) -> bytes | None:
    """EXEC-3: a result of more than *room* bytes is dropped."""
    return None if result is None or len(result) > room else result


def fill_budget(core: Core) -> Budget | None:
    """Reset and return the work budget for a new request, or None if there is no limit."""
    budget = core.hooks.request_budget if core.tables.state_format >= features.REQUEST_BUDGET else None
    if budget is not None:
        budget[0] = core.settings.operation_work_ms * UNITS_PER_WORK_MS
    return budget


def context_of(tables: ReplicatedTables, grant: Grant, sequence_number: int) -> Context:
    """The context of a client's operations."""
    return Context(
        grant.public_key,
        tables.time,
        tables.seed,
        sequence_number,
        grant.prefixes,
        tables.state_format,
        grant.is_administrator,
        tables.approvals.permitted_version,
        tables.disks.alarm,
    )


def runs_on_full_disk(core: Core, operation: bytes) -> bool:
    """SPACE-3: whether an operation is executed during the disk alarm."""
    is_allowed = guard.call_hook(core, "runs_on_full_disk", core.hooks.runs_on_full_disk, operation)
    return bool(is_allowed) or only_reads(core, operation)


def execute_operation(core: Core, operation: bytes, context: Context, position: int) -> bytes | None:
    """The result of one operation; None if the service raised (GUARD-1) or returned something that is not bytes."""
    running = core.guard.attempts.position
    running[0] = position
    try:
        result = result_of(core, core.service.execute(operation, context), context)
    except Exception as error:  # noqa: BLE001 - a defect of the service is an answer, not the end of the group
        note_failure(core, error, context)
        result = None
    running[0] = NOWHERE
    if core.guard.interruption is not None:
        raise_if_interrupted(core, context.sequence_number)
    return result


def note_failure(core: Core, error: Exception, context: Context) -> None:
    """Record a service exception as an incident, or raise LocalFailure if it may be local to this replica."""
    raise_local_failure(error)
    core.refuse("SERVICE", f"raised {type(error).__name__}", context.client.hex()[:8])


def result_of(core: Core, result: object, context: Context) -> bytes | None:
    """Convert the service's result to bytes. For any other type, record an incident and return None."""
    if isinstance(result, bytes | bytearray | memoryview):
        return bytes(result)
    core.refuse("SERVICE", f"returned a {type(result).__name__}, not bytes", context.client.hex()[:8])
    return None


def only_reads(core: Core, operation: bytes) -> bool:
    """Whether the service says that an operation changes nothing. If the service raises, the answer is no."""
    in_format = core.hooks.only_reads_in
    try:
        if in_format is not None:
            return bool(in_format(operation, core.tables.state_format))
        return bool(core.service.only_reads(operation))
    except Exception as error:  # noqa: BLE001 - as in `execute_operation`
        raise_local_failure(error)
        core.refuse("SERVICE", f"raised {type(error).__name__}", "only_reads")
        return False
