"""Read-only requests (OSDI'99 5.1), and what makes them linearizable (facts 3.3; decisions, reads).

RO-1  A READ is answered if its operations only read (C6), its client may use the cluster, and the read-only path is
      on.
RO-2  It is answered from a committed state that reaches every number that had been prepared or executed here when it
      arrived. Tentative batches that wrote nothing leave the state committed. Until then the READ waits, in a bounded
      queue. If that would take long, it is declined at once, and the client has it ordered.
RO-3  An answer names two sequence numbers: the one since which the result has been unchanged here, and the one at which
      it was read. Results of several replicas are one answer if they are equal, and were so at one common number.
RO-6  A COMMIT does not wait for another message to travel with (COM-3) while a READ waits for it.
RO-8  In one turn a replica spends a bounded time on READs, of each client in turn, so that ordered requests do not
      wait for long. The operations of a READ and the bytes of its results are bounded too.
RO-10 A query that costs the replica a restart (GUARD-8) is charged to its key: for ten times that cost, the key's READs
      and watches are declined. So they are ordered, and the replicas can drop them together.

What a client believes (RO-4, RO-5) and what it has ordered (RO-7, RO-11) is in `client.reads`, `client.votes` and
`client.queries`.
"""

from __future__ import annotations

from typing import Final

from quorate.core import admission
from quorate.core.context import MILLISECOND, Core
from quorate.core.execution import is_suspended, only_reads
from quorate.core.guard import LocalFailure, needs_restart
from quorate.core.meter import READ
from quorate.core.ports import Context, Opened
from quorate.core.waiting import WaitingRead
from quorate.messages.reads import READ_BYTES_MAX, READ_OPERATIONS_MAX, Answer, Read, ReadReply
from quorate.messages.skips import NOWHERE, QUERY

OFF: Final = "the read-only path is off"
WRITES: Final = "an operation in it may change something"
WORK_MAX: Final = 250 * MILLISECOND
"""Maximum execution time, in microseconds, for one READ and for all READs of one event loop turn."""
DECLINE_FACTOR: Final = 10
DECLINE_MIN: Final = 60_000 * MILLISECOND
DECLINED_MAX: Final = 256
"""Number of keys to which RO-10 applies at once."""


def on_read(core: Core, opened: Opened) -> None:
    """Handle READ: queue it for `settle` to answer, or decline it."""
    message = opened.message
    assert isinstance(message, Read)
    reason = accept_read(core, message, opened.frame)
    if reason is not None:
        admission.note_refusal(core, "READ", reason, message.client.hex()[:8])
        if reason is OFF:
            decline(core, message)
        return
    until = core.now + core.settings.view_change_timeout_ms * MILLISECOND
    if not core.reads.add(WaitingRead(message, len(opened.frame), until, core.reads.promised)):
        decline(core, message)


def accept_read(core: Core, message: Read, frame: bytes) -> admission.Reason:
    """RO-1: a READ is accepted if

    - it is not larger than the cluster's limit;
    - its client may use the cluster, by the access table as it is executed here; replicas are no clients;
    - the read-only path is on.

    Whether its operations only read is seen when they are answered."""
    if len(frame) > core.settings.request_bytes_max:
        return "larger than request_bytes_max"
    if not core.tables.may_use(message.client):
        return "of an unknown client"
    return None if core.settings.read_only_path else OFF


def settle(core: Core) -> None:
    """RO-2: answer queued READs if the state is committed, and decline those that would wait too long.

    MEMBER-10: once the configuration's final sequence number is executed, all are declined, as the next configuration
    may have changed the state. A quorum executes that number before that configuration begins, so the rest are too few
    to convince a client.
    """
    if not len(core.reads):
        return
    if core.transfer is not None or core.diverged_at is not None or core.is_at_border:
        for read in core.reads.take_all():
            decline(core, read)
        return
    for read in core.reads.take_given_up(core.now):
        decline(core, read)
    if can_be_answered(core):
        answer_some(core)


def can_be_answered(core: Core) -> bool:
    """RO-2: whether the service's state is committed, and recent enough for a READ that waits."""
    return core.reads.changed_at <= core.last_executed and core.reads.next_client(core.last_executed) is not None


def answer_some(core: Core) -> None:
    """RO-8: answer READs round-robin by client, until together they reach one READ's limit on operations, result bytes
    or time. The rest wait for the next turn, which follows at once."""
    operations = size = 0
    until = core.meter.now() + WORK_MAX
    while operations < READ_OPERATIONS_MAX and size < room(core) and core.meter.now() < until:
        if (client := core.reads.next_client(core.last_executed)) is None:
            return
        read = core.reads.take(client)
        operations += len(read.operations)
        size += answer(core, read)


def room(core: Core) -> int:
    """The largest size of a READ's results."""
    return min(READ_BYTES_MAX, core.settings.reply_bytes_max)


def answer(core: Core, read: Read) -> int:
    """Execute a READ and send READ-REPLY, unless the client has been revoked. Return the size of the results.
    Operations beyond the size or time limit are declined (RO-8)."""
    grant = core.tables.access.grant(read.client)
    if grant is None:
        return 0
    # A constant context, so that replicas at different sequence numbers can give equal answers.
    context = Context(read.client, 0, b"", 0, grant.prefixes, core.tables.state_format)
    answers: list[Answer | None] = []
    size, limit, began = 0, room(core), core.meter.now()
    for operation in read.operations:
        found = look(core, operation, context)
        size += 0 if found is None else len(found.result)
        answers.append(found if size <= limit else None)
        if size >= limit or core.meter.now() - began >= WORK_MAX:
            break
    declined = (None,) * (len(read.operations) - len(answers))
    core.reply(ReadReply(read.client, read.nonce, core.last_executed, (*answers, *declined), core.replica_id))
    core.meter.charge(read.client, READ, read.nonce, len(answers), began)
    return size


def look(core: Core, operation: bytes, context: Context) -> Answer | None:
    """Query the service, and return the result with the sequence number since which it has held (RO-3).

    Return None if the operation must be ordered instead. That includes a query that raises or is suspended, so that the
    client gets the usual error result.
    """
    if core.guard.must_restart() or core.now < core.reads.declined_until.get(context.client, 0):
        return None
    running = core.guard.attempts.position
    try:
        if not only_reads(core, operation):
            core.refuse("READ", WRITES, context.client.hex()[:8])
            return None
        penalties = core.tables.penalties
        if penalties.rows and is_suspended(core, operation, penalties.suspensions(context.client, core.tables.time)):
            return None
        running[0] = QUERY
        result: object = core.service.query(operation, context)
    except Exception as error:  # noqa: BLE001 - whatever a service raises
        note_failure(core, error, context.client)
        return None
    finally:
        running[0] = NOWHERE
    if result is None or isinstance(result, bytes):
        return None if result is None else Answer(result, core.reads.changed_at)
    core.refuse("SERVICE", f"returned a {type(result).__name__}, not bytes", "query")
    return None


def note_failure(core: Core, error: Exception, client: bytes) -> None:
    """Record that a query has raised, and ask for a restart if it was interrupted (GUARD-8)."""
    if needs_restart(error):
        why = str(error) or type(error).__name__
        core.guard.restart_cause = f"a read of client {client.hex()[:8]} did not finish: {why}"
        core.reads.declined_until.pop(client, None)
        core.reads.declined_until[client] = 0  # the next process knows the cost
    if isinstance(error, LocalFailure):
        core.refuse("SERVICE", "could not finish a read, so it is ordered; the log has the cause", "query")
    else:
        core.refuse("SERVICE", f"raised {type(error).__name__}", "query")


def declined_for(core: Core) -> dict[bytes, int]:
    """RO-10: the time that is left for each key, for the next process. It is 0 for the key that has just failed."""
    ends = core.reads.declined_until.items()
    left = [(client, max(until - core.now, 0)) for client, until in ends if not until or until > core.now]
    return dict(left[-DECLINED_MAX:])


def decline_time(core: Core) -> int:
    """RO-10: for how long a key's reads are declined, in microseconds."""
    return max(DECLINE_FACTOR * (core.settings.call_cpu_ms * MILLISECOND + core.guard.restart_time), DECLINE_MIN)


def decline(core: Core, read: Read) -> None:
    """Tell the client at once that the whole READ has to be ordered, unless the client was revoked."""
    if core.tables.may_use(read.client):
        answers = (None,) * len(read.operations)
        core.reply(ReadReply(read.client, read.nonce, core.last_executed, answers, core.replica_id))
