"""The judge: a checker that observes correct replicas and clients, and reports violated properties.

It does not know how the rules are implemented. It sees which messages leave, what replicas trace (certificates), what
the services are told to execute, and what clients learn. A replica that crashes later counts as correct until then.
What traitors claim is ignored.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from traceback import format_exception
from types import MappingProxyType
from typing import Any, NamedTuple

from quorate.contract.headroom import NO_LIMIT
from quorate.core import backlog
from quorate.core.admission import ORDINARY
from quorate.core.context import Core
from quorate.core.ports import Context
from quorate.lab.sim.linearizability import END_OF_TIME, Call, is_linearizable, unexplained_prefix
from quorate.lab.sim.register import key_of
from quorate.lab.sim.revocations import Revocations
from quorate.lab.sim.rot import CorruptReplicas
from quorate.lab.sim.timeliness import Timeliness
from quorate.lab.sim.votes import Votes
from quorate.messages.codec import encode_batch
from quorate.messages.digests import NULL_BATCH, NULL_DIGEST
from quorate.messages.fields import REPLICAS_MAX
from quorate.messages.protocol import Checkpoint, Message, ViewChange
from quorate.messages.reads import ReadReply
from quorate.messages.records import Record
from quorate.messages.skips import Skip


class Verdict(NamedTuple):
    """A violation: the name of the broken rule, and a description."""

    rule: str
    text: str


class ExecutedOperation(NamedTuple):
    """One operation as a replica's service executed it, with its context and result."""

    client: bytes
    operation: bytes
    time: int
    seed: bytes
    result: bytes | None
    """The result. None: the service raised."""
    is_disk_full: bool = False
    headroom: int = NO_LIMIT
    """The service's headroom before the operation."""

    @property
    def is_tick(self) -> bool:
        """Whether this is a tick for a service deadline, rather than a client's operation."""
        return not self.client


class Attempt(NamedTuple):
    """A request of a correct client."""

    client: str
    public_key: bytes
    invoked: int
    operations: tuple[bytes, ...]
    request: tuple[int, int] = (0, 0)
    """The request's (session, timestamp) once answered; (0, 0) if no part of it was ordered."""
    ordered: tuple[int, ...] | None = None
    """Indices of the ordered operations, or None for all. The others took the read-only path."""


Details = dict[str, Any]


class Judge:
    """Checks the behaviour of correct nodes, and collects violations in `verdicts`."""

    skipped: Mapping[int, Skip] = MappingProxyType({})
    """What all replicas leave out, by sequence number."""
    may_reset_time = False
    timeliness: Timeliness | None = None
    final_digest: bytes | None = None
    """The digest of the state with which the correct replicas have ended."""

    def __init__(self, correct_replicas: set[int], correct_clients: set[bytes], faults: int | None = None) -> None:
        self.verdicts: list[Verdict] = []
        self.refusals: Counter[str] = Counter()
        self.history: dict[int, bytes] = {}
        """For every sequence number that a correct replica has ever committed, the agreed digest."""
        self.batches = {NULL_DIGEST: encode_batch(NULL_BATCH)}
        self.last_executed = 0
        self.highest_view = 0
        self._replicas = correct_replicas
        self._faults = faults
        """The fault threshold f. None disables the check on how far views run ahead."""
        self._votes = Votes(self.accuse)
        self._views: dict[int, int] = {}
        self._clients = correct_clients
        self._prepared: dict[tuple[int, int], bytes] = {}
        self.checkpoints: dict[int, bytes] = {}
        self._executions: defaultdict[int, list[ExecutedOperation]] = defaultdict(list)
        self._executed: dict[tuple[bytes, bytes], int] = {}
        """Sequence number at which each (client, operation) was first executed. The operations of correct clients are
        unique, except for reads."""
        self._asked: dict[tuple[bytes, bytes], int] = {}
        """Time at which each (client, operation) of a correct client was first submitted."""
        self._latest = (0, -1)
        """The highest sequence number with an operation, and its agreed time."""
        self._executed_requests: dict[tuple[bytes, int, int], int] = {}
        """Sequence number at which each (client, session, timestamp) was first executed."""
        self._executed_here: dict[int, int] = {}
        """Last sequence number executed by each replica's current process."""
        self.rotten = CorruptReplicas()
        self.state_incidents: set[str] = set()
        """Keys of the incident counters under which replicas have reported a damaged state."""
        self.revocations = Revocations(self.accuse)
        self._calls: list[tuple[Attempt, Call]] = []
        self._promised: list[Attempt] = []
        """Acknowledged requests that no replica is yet known to have committed."""
        self.acknowledged: list[Attempt] = []
        self.on_milestone: Callable[[str], None] = lambda kind: None  # per reply, view change, reconfiguration
        self._hearers = self._all_hearers()
        self._may_lack_results = False
        """Whether a correct replica has restarted or fetched a state, and so has only the digests of large results."""

    def _all_hearers(self) -> dict[str, Callable[[int, Details], None]]:
        return {
            "prepared": self._hear_prepared,
            "committed": self._hear_committed,
            "executed": self._hear_executed,
            "entered-view": self._hear_view,
            "view-change": self._hear_view,
            "state-fetched": self._hear_fetched,
            "checkpoint": self._hear_checkpoint,
            "stable": self._hear_checkpoint,
            "refused": self._hear_refused,
            "client-revoked": self.revocations.hear,
        }

    def accuse(self, rule: str, text: str) -> None:
        """Record a violation of *rule*."""
        self.verdicts.append(Verdict(rule, text))

    def hear(self, replica: int, event: str, details: Details) -> None:
        """Check a trace event of a correct replica."""
        is_excused = self.rotten.hear(replica, event, details)
        hearer = self._hearers.get(event)
        if hearer is not None and not is_excused:
            hearer(replica, details)

    def trust(self, replica: int) -> None:
        """Treat a newly joined replica as correct."""
        self._replicas.add(replica)

    def distrust(self, replica: int) -> None:
        """Treat a replica as faulty from now on. Refusing its messages, even delayed ones, is no longer a violation."""
        self._replicas.discard(replica)

    def distrust_client(self, client: bytes) -> None:
        """Treat a client as Byzantine from now on, and stop checking its requests."""
        self._clients.discard(client)

    def see_rot(self, replica: int) -> None:
        """Record that a replica's memory is corrupt. Until it is repaired, its results and checkpoints may differ.
        Peers may refuse its checkpoints and damaged nodes, even shortly after the repair."""
        self.rotten.begin(replica)
        self.distrust(replica)

    def see_repaired(self, replica: int) -> None:
        """Record that a replica has refetched its corrupt state. It counts as correct again once it traces the
        transfer, which follows all of its earlier events."""
        self.rotten.repaired.add(replica)

    def is_agreed(self, replica: int, number: int) -> bool:
        """Whether a once corrupt replica's latest checkpoint has this number and the agreed digest."""
        present, digest = self.rotten.checkpoints.get(replica, (0, b""))
        return present == number and self.checkpoints.get(number) == digest

    def see_start(self, replica: int) -> None:
        """Reset the tracking of a replica whose process starts: it resumes from a checkpoint."""
        self._may_lack_results |= self._executed_here.pop(replica, None) is not None
        self.rotten.end(replica)
        self.revocations.see_start(replica)

    def see_failure(self, replica: int, error: Exception) -> None:
        """Report a violation: a correct replica stopped with an exception."""
        frames = "".join(format_exception(error)[-3:]).rstrip()
        self.accuse("no failure", f"replica {replica} stopped: {error}\n{frames}")

    def check_bounds(self, replica: int, core: Core) -> None:
        """Check that the tables of a correct replica are not larger than the window and the group allow."""
        for table, size, limit in sizes_of(core):
            if size > limit:
                self.accuse("bounded memory", f"replica {replica} has {size} entries in {table}, more than {limit}")

    def see_persisted(self, replica: int, record: Record) -> None:
        """Track a record that a correct replica wrote to its disk."""
        self._votes.see_persisted(replica, record)

    def see_sent(self, replica: int, message: Message) -> None:
        """Check a message sent by a correct replica. Relayed messages are ignored."""
        if isinstance(message, ReadReply):
            self.revocations.see_answer(replica, message.client)
        if isinstance(message, ViewChange) and message.replica == replica:  # it may crash before it traces that
            self._views[replica] = max(message.view, self._views.get(replica, 0))
        is_excused = replica in self.rotten.replicas and isinstance(message, Checkpoint)
        if getattr(message, "replica", None) == replica and not is_excused:
            self._votes.see_sent(replica, message)

    def see_too_large(self, sender: int, size: int) -> None:
        """Report a correct replica's frame that exceeds the size limit: its receiver would wait for it forever."""
        if sender in self._replicas:
            self.accuse("size of frames", f"replica {sender} sent a frame of {size} bytes, more than a link takes")

    def see_execution(
        self,
        replica: int,
        index: int,
        operation: bytes,
        context: Context,
        result: bytes | None,
        headroom: int = NO_LIMIT,
    ) -> None:
        """Check a correct replica's execution of the *index*-th operation of a batch against the other replicas'."""
        execution = ExecutedOperation(
            context.client, operation, context.time, context.seed, result, context.is_disk_full, headroom
        )
        number = context.sequence_number
        known = self._executions[number]
        if index == len(known):
            known.append(execution)
            self._executed.setdefault((context.client, operation), number)
            self._check_new(replica, number, execution)
        elif known[index] != execution:
            self._differs(replica, f"{number}.{index}", execution, known[index])

    def _differs(self, replica: int, place: str, execution: ExecutedOperation, known: ExecutedOperation) -> None:
        """Report a violation: two replicas' executions differ at the same position."""
        self.accuse("equal executions", f"at {place} replica {replica} executed {execution}, another {known}")

    def see_raised(self, replica: int, operation: bytes, error: Exception) -> None:
        """Report a violation: a correct replica's service raised an exception."""
        self.accuse("service raises", f"at replica {replica} {operation!r} raised {type(error).__name__}: {error}")

    def _check_new(self, replica: int, number: int, execution: ExecutedOperation) -> None:
        """Check an operation's first execution: its client requested it, and the agreed time increases between
        batches."""
        asked = self._asked.get((execution.client, execution.operation))
        if asked is not None and self.timeliness is not None:
            self.timeliness.see(asked, execution.time, self.highest_view)
        if execution.client in self._clients and asked is None:
            self.accuse("validity", f"replica {replica} executed {execution.operation!r}, which its client never asked")
        if number > self._latest[0]:
            if execution.time <= self._latest[1] and not self.may_reset_time:
                self.accuse("agreed time", f"at {number} it is {execution.time}, before that {self._latest[1]}")
            self._latest = (number, execution.time)

    def see_asked(self, attempt: Attempt) -> None:
        """Record a request submitted by a correct client."""
        for operation in attempt.operations:
            self._asked.setdefault((attempt.public_key, operation), attempt.invoked)

    def see_operation_twice(self, replica: int, operation: bytes, sequence_number: int) -> None:
        """Report a violation: a correct replica executed a correct client's operation twice."""
        self.accuse(
            "exactly once",
            f"replica {replica} executed {operation.decode()!r} again at {sequence_number}",
        )

    def is_said_once(self, client: bytes, operation: bytes) -> bool:
        """Whether an operation must execute at most once. Correct clients' operations are unique, except reads."""
        return client in self._clients and not operation.startswith(b"read ")

    def see_completed(self, attempt: Attempt, results: tuple[bytes | None, ...], now: int) -> None:
        """Record a correct client's results. The operations must end up in the agreed history (facts 7.4, iii)."""
        self.see_promised(attempt)
        self._record(attempt, now, results)

    def see_promised(self, attempt: Attempt) -> None:
        """Record that a correct client accepted a reply. The request may not be committed yet (TENT-4)."""
        self._promised.append(attempt)
        self.acknowledged.append(attempt)
        self.on_milestone("answer")

    def number_of(self, attempt: Attempt) -> int:
        """The sequence number at which an answered request was executed; 0: it was not ordered."""
        return self._executed_requests.get((attempt.public_key, *attempt.request), 0)

    def promised(self) -> list[str]:
        """Describe the acknowledged requests that no replica has committed yet."""
        self._promised = [attempt for attempt in self._promised if not self._is_executed(attempt)]
        return [f"{attempt.client} got a result for {attempt.operations}" for attempt in self._promised]

    def _is_executed(self, attempt: Attempt) -> bool:
        places = range(len(attempt.operations)) if attempt.ordered is None else attempt.ordered
        return all((attempt.public_key, attempt.operations[place]) in self._executed for place in places)

    def see_lost(self, attempt: Attempt) -> None:
        """Record a request whose outcome its client will never learn."""
        self._record(attempt, END_OF_TIME, None)

    def see_results_lost(self) -> None:
        """Check that a correct client gave up on large results only if a replica may have lost them (DIG-6)."""
        if not self._may_lack_results:
            self.accuse("liveness", "a client got only the digest of its results, though no replica has lost any")

    def check_histories(self) -> None:
        """Check that every acknowledged request was executed, and that each register's history is linearizable."""
        for promise in self.promised():
            self.accuse("reply without execution", promise)
        by_key: defaultdict[bytes, list[Call]] = defaultdict(list)
        for attempt, call in self._calls:
            known = self._executed_part(attempt.public_key, call) if call.results is None else call
            by_key[key_of(call.operations[0])].append(known)
        for key, calls in sorted(by_key.items()):
            if not is_linearizable(calls):
                lines = "\n".join(f"    {_line(call)}" for call in unexplained_prefix(calls))
                self.accuse("linearizability", f"register {key.decode()} has no linearization:\n{lines}")

    def _executed_part(self, client: bytes, call: Call) -> Call:
        """Cut an unanswered call after its last executed write. A limit may have ended its request there (EXEC-3)."""
        executed = [at for at, operation in enumerate(call.operations) if (client, operation) in self._executed]
        writes = [at for at in executed if self.is_said_once(client, call.operations[at])]
        return call._replace(operations=call.operations[: writes[-1] + 1]) if writes else call

    def _record(self, attempt: Attempt, returned: int, results: tuple[bytes | None, ...] | None) -> None:
        """Split a request into its operations on each register. Operations that were not ordered are recorded one by
        one, since one read may be answered at once, and the next one be ordered later."""
        if results is not None and (len(results) != len(attempt.operations) or None in results):
            self.accuse("results", f"{attempt.client} got {results} for {attempt.operations}")
            return
        at_keys: defaultdict[tuple[bytes, int | None], list[int]] = defaultdict(list)
        for at, operation in enumerate(attempt.operations):
            is_ordered = attempt.ordered is None or at in attempt.ordered
            at_keys[key_of(operation), None if is_ordered else at].append(at)
        for positions in at_keys.values():
            operations = tuple(attempt.operations[at] for at in positions)
            learnt = None if results is None else tuple(results[at] or b"" for at in positions)
            self._calls.append((attempt, Call(attempt.client, attempt.invoked, returned, operations, learnt)))

    # What correct replicas trace

    def _hear_prepared(self, replica: int, details: Details) -> None:
        view, number, digest = details["view"], details["sequence_number"], details["digest"]
        known = self._prepared.setdefault((view, number), digest)
        if known != digest:
            self.accuse(
                "prepared uniqueness",
                f"in view {view} at {number} replica {replica} prepared {_short(digest)}, another {_short(known)}",
            )

    def _hear_committed(self, replica: int, details: Details) -> None:
        self._agree(replica, details, "committed")

    def _hear_executed(self, replica: int, details: Details) -> None:
        self._agree(replica, details, "executed")
        number = details["sequence_number"]
        before = self._executed_here.get(replica)
        if before is not None and number != before + 1:
            self.accuse("order", f"replica {replica} executed {number} after {before}")
        self._executed_here[replica] = number
        self.last_executed = max(self.last_executed, number)
        for client, session, timestamp, outcome in details["requests"]:
            self.revocations.see_request(replica, client, number, outcome)
            if outcome >= 0:
                first = self._executed_requests.setdefault((client, session, timestamp), number)
                if first != number:
                    self.accuse(
                        "exactly once",
                        f"replica {replica} executed request {timestamp} of session {session} of client "
                        f"{_short(client)} at {first} and at {number}",
                    )

    def _hear_fetched(self, replica: int, details: Details) -> None:
        """Handle a completed state transfer: the replica resumes execution at that checkpoint."""
        self._may_lack_results = True
        number, rotten = details["sequence_number"], self.rotten
        if replica in rotten.repaired:
            is_laggard = number > self._executed_here.get(replica, -1)
            if replica not in rotten.found and not is_laggard:
                self.accuse("told damage", f"replica {replica} repaired its state and did not say that it was damaged")
            rotten.replicas.discard(replica)
            rotten.repaired.discard(replica)
        self._executed_here[replica] = number

    def _hear_view(self, replica: int, details: Details) -> None:
        """Check that a replica's view does not run ahead.

        It may leave a view only if a quorum was in it or requested it, or if its primary was caught lying. So f faulty
        replicas cannot drag others ahead (B6), and no replica runs ahead alone (facts 1.7).
        """
        view = details["view"]
        self._views[replica] = max(view, self._views.get(replica, 0))
        self.highest_view = max(self.highest_view, view)
        self.on_milestone("view")
        if self._faults is None or view <= 1 + self._faults:
            return
        if sum(1 for other in self._views.values() if other >= view - 1 - self._faults) <= self._faults:
            self.accuse("views", f"replica {replica} moves to view {view}; views of correct replicas: {self._views}")

    def _agree(self, replica: int, details: Details, what: str) -> None:
        number, digest = details["sequence_number"], details["digest"]
        known = self.history.setdefault(number, digest)
        if known != digest:
            self.accuse(
                "agreement", f"at {number} replica {replica} {what} {_short(digest)}, another replica {_short(known)}"
            )

    def _hear_checkpoint(self, replica: int, details: Details) -> None:
        number, digest = details["sequence_number"], details["digest"]
        known = self.checkpoints.setdefault(number, digest)
        if known != digest:
            self.accuse("equal checkpoints", f"replica {replica} has another state at checkpoint {number}")

    def _hear_refused(self, replica: int, details: Details) -> None:
        kind, reason, sender = details["type"], details["reason"], details["sender"]
        self.refusals[f"{kind}: {reason}"] += 1
        if kind == "STATE":
            self.state_incidents.add(f"{kind}: {reason}")
        if sender in self._replicas and reason not in ORDINARY:
            self.accuse("no slander", f"replica {replica} refused the {kind} of correct replica {sender}: {reason}")


def _short(digest: bytes) -> str:
    return digest.hex()[:8]


def _line(call: Call) -> str:
    ended = "never" if call.returned == END_OF_TIME else f"{call.returned / 1e6:.6f}"
    said = "; ".join(operation.decode() for operation in call.operations)
    learnt = "?" if call.results is None else "; ".join(result.decode() for result in call.results)
    return f"{call.invoked / 1e6:.6f} to {ended:>8}  {call.client}: {said} -> {learnt}"


def sizes_of(core: Core) -> list[tuple[str, int, int]]:
    """Return (name, size, limit) for each bounded table of a replica."""
    log, window, replicas = core.log, core.log.window, core.replica_count
    digests = core.quorums.faults + 3
    kept = replicas + len(core.checkpoints.lingering)
    bodies = sum(len(data) for data, _ in core.backlog.bodies.values())
    backlog_bytes = bodies + backlog.ENTRY_BYTES * len(core.backlog.digests)
    return [
        ("slots", len(log.slots), window),
        ("P", len(log.prepared_claims), window),
        ("Q", sum(map(len, log.pre_prepared_claims.values())), window * digests),
        ("history", len(log.history), window),
        ("leases", len(core.backlog.leases), replicas + REPLICAS_MAX),
        ("bytes of the backlog", backlog_bytes, backlog.BYTES_MAX if core.backlog.leases else 0),
        ("checkpoints held", len(core.checkpoints.held), window // core.settings.checkpoint_interval + 1 + kept),
        ("CHECKPOINTs", sum(map(len, core.checkpoints.votes.values())), window * replicas),
        ("VIEW-CHANGEs", len(core.views.view_changes), replicas),
        ("waiting requests", len(core.waiting), core.settings.waiting_requests_max),
        ("large requests", len(core.waiting.large), 2 * core.settings.waiting_requests_max),
        ("waiting reads", len(core.reads), core.settings.waiting_requests_max),
        ("parked proposals", len(core.parked), window),
    ]
