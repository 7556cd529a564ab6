"""Simulated clients and their workloads."""

from __future__ import annotations

from random import Random
from typing import Final, NamedTuple, Protocol

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.openings import CHANCE_BITS, OPENING_TICKS, opening_timestamp
from quorate.client.pacing import Pacing
from quorate.client.reads import Answered, Reads, ToBeOrdered
from quorate.client.session import Completed, Failed, SendRequest, Session
from quorate.config import ClusterConfiguration
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.lab.adversary.liar import Liar
from quorate.lab.sim.checkers import Attempt, Judge
from quorate.lab.sim.nodes import Environment
from quorate.lab.sim.plan import ClientPlan
from quorate.lab.sim.register import ABSENT
from quorate.lab.sim.trace import NoteKind
from quorate.messages.protocol import Outcome, Reply
from quorate.messages.reads import ReadReply

SHARES: Final = (("append", 0.4), ("read", 0.7), ("write", 0.85), ("swap", 1.0))
"""Cumulative probabilities of the operation kinds."""
PADDING: Final = "~" * 1200
"""The text that makes a value large."""
SHOWN: Final = 60
"""How many characters of an operation or a result a line of a trace shows."""
RESTLESS_THINK: Final = 3_000
"""Minimum think time, in microseconds, of a client that keeps sending only because others are waiting."""


NONCES_A_TICK: Final = 1 << 10
"""Nonces reserved per microsecond, so that a restarted client never reuses one."""


class Source(Protocol):
    """A generator of a client's requests."""

    def only_reads(self, operation: bytes) -> bool:
        """Whether an operation changes nothing."""

    def next_request(self) -> tuple[bytes, ...]:
        """The operations of the next request."""

    def learn(self, operations: tuple[bytes, ...], results: tuple[bytes | None, ...]) -> None:
        """Observe the results of a request."""


class Operations:
    """Generates register operations. All but reads are unique, so that results reveal what was executed."""

    def __init__(self, name: str, plan: ClientPlan, random: Random, sizes: Random | None = None) -> None:
        self._name = name
        self._plan = plan
        self._random = random
        self._sizes = sizes or Random(0)
        self._prefix = "x" if plan.strategies else "k"
        """Prefix of register names. Byzantine clients use their own registers, whose contents are not checked (C10)."""
        self._made = 0
        self._seen: dict[str, str] = {}

    def next_request(self) -> tuple[bytes, ...]:
        """The operations of the next request."""
        count = self._random.randint(1, self._plan.operations_max)
        return tuple(self._next_operation().encode() for _ in range(count))

    def only_reads(self, operation: bytes) -> bool:
        """Whether the operation is a read."""
        return operation.startswith(b"read ")

    def learn(self, operations: tuple[bytes, ...], results: tuple[bytes | None, ...]) -> None:
        """Remember register values, so that some swaps succeed. A Byzantine client's values may not be text."""
        for operation, result in zip(operations, results, strict=True):
            verb, key, *rest = operation.decode().split(" ")
            if verb == "write":
                self._seen[key] = rest[0]
            elif verb in ("append", "read") and result is not None:
                self._seen[key] = result.decode(errors="replace")

    def _next_operation(self) -> str:
        self._made += 1
        token = f"{self._name}{self._made}."
        if self._plan.large_share and self._sizes.random() < self._plan.large_share:
            token += PADDING
        key = f"{self._prefix}{self._random.randrange(self._plan.keys)}"
        draw = self._random.random()
        verb = self._plan.verb or next(verb for verb, share in SHARES if draw < share)
        if verb == "read":
            return f"read {key}"
        if verb == "swap":
            return f"swap {key} {self._seen.get(key, ABSENT.decode())} {token}"
        return f"{verb} {key} {token}"


class PartialResults(NamedTuple):
    """The partial results of a client's current request."""

    results: dict[int, bytes | None]
    """Results by operation index."""
    ordered: tuple[int, ...]
    """Indices of the ordered operations. The others take the read-only path."""


class ClientNode:
    """One client process. It makes one request after the other until its plan is done."""

    measures = False
    """Whether the client adapts its timeouts to measured latency (LINK-6)."""

    def __init__(
        self,
        world: Environment,
        judge: Judge,
        address: int,
        authenticator: ClientAuthenticator,
        configuration: ClusterConfiguration,
        plan: ClientPlan,
        random: Random,
        operations: Source,
        liar: Liar | None,
    ) -> None:
        self.address = address
        self.name = name_of_client(address - configuration.replica_count)
        self.goal = plan.requests
        """Number of requests to complete."""
        self.is_sated = plan.requests == 0
        """Whether the client has stopped making requests."""
        self.is_restless = False
        """Whether the client keeps sending after reaching its goal, because others are still waiting."""
        self.attempt: Attempt | None = None
        """The present request."""
        self.completed = 0
        self.unauthentic = 0
        self.is_correct = liar is None
        self.public_key = authenticator.client_id
        self._world = world
        self._judge = judge
        self.authenticator = authenticator
        self._configuration = configuration
        self._plan = plan
        self._random = random
        self._liar = liar
        self._operations = operations
        self._answered = (0, 0)
        """The session and timestamp of the last reply."""
        self._session: Session | None = None
        self._reads: Reads | None = None
        self._known = PartialResults({}, ())
        self._alarm: int | None = None

    def start(self) -> None:
        """Start the process, unless it runs. It opens a new session, and makes its first request after some time."""
        if self._session is not None:
            return
        pacing = Pacing(self._configuration) if self.measures else None
        timestamps = self._world.now + 1, 1, 1
        if self._plan.shares_key:  # random bits keep the processes apart, as in `client.aio`
            bits = self._random.getrandbits
            timestamps = opening_timestamp(self._world.now, bits(CHANCE_BITS)), 1 + bits(CHANCE_BITS), OPENING_TICKS
        self._session = Session(self.authenticator, self._configuration, *timestamps, pacing)
        if self._plan.queries and self._configuration.settings.read_only_path:
            self._reads = Reads(self.authenticator, self._configuration, (self._world.now + 1) * NONCES_A_TICK, pacing)
        self._think()

    def go_on(self, goal: int) -> None:
        """Complete *goal* more requests, then keep sending while other clients are waiting."""
        self.goal = self.completed + goal
        self.is_restless, self.is_sated = True, False
        if self._session is not None and self.attempt is None:
            self._think()

    def lie(self, liar: Liar, operations: Source) -> None:
        """Turn Byzantine, with a new source of operations. The current request's outcome is no longer checked."""
        if self.attempt is not None and self.is_correct:
            self._judge.see_lost(self.attempt)
        self.is_correct, self._liar, self._operations = False, liar, operations

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Switch to a later configuration."""
        self._configuration = configuration
        self.authenticator.follow(configuration)
        if self._session is not None:
            self._session.follow(configuration, self._world.now)
        if self._reads is not None:
            self._reads.follow(configuration)
        self._settle()

    def stop(self) -> None:
        """Stop making requests.

        A Byzantine client also abandons its current request. That might never be answered, and would keep lagging
        replicas from catching up.
        """
        self.is_sated = True
        if not self.is_correct and self.attempt is not None:
            self.die()

    def die(self) -> None:
        """Crash the client. It never learns the outcome of its current request."""
        self._lose_attempt()
        self._session = self._reads = None
        self._world.tell(self.address, "dies")

    @property
    def is_done(self) -> bool:
        """Whether the client has completed `goal` requests."""
        return self.completed >= self.goal

    def describe(self) -> str:
        """Return a one-line status summary."""
        if self.attempt is None:
            return f"client {self.name} got {self.completed} of {self.goal} answers"
        asked = "; ".join(map(_readable, self.attempt.operations))
        return f"client {self.name} waits since {self.attempt.invoked / 1e6:.3f} s for the answer to: {asked}"

    def arrive(self, frame: bytes) -> None:
        """Handle a reply frame."""
        if self._session is None:
            return
        try:
            reply = self.authenticator.open(frame)
        except (MalformedMessage, AuthenticationFailed):
            self.unauthentic += 1
            return
        if isinstance(reply, Reply):
            self._answered = (reply.session, reply.timestamp)
            self._session.receive(reply, self._world.now)
            self._settle()
        elif isinstance(reply, ReadReply) and self._reads is not None:
            self._reads.receive(reply, self._world.now)
            self._settle()

    def _think(self) -> None:
        session = self._session
        least = RESTLESS_THINK if self.is_restless else 0
        pause = self._random.randint(least, max(least, self._plan.think))
        due = self._world.now + pause
        if self._plan.beat:
            due += -due % self._plan.beat
        self._world.schedule(due, lambda: self._begin(session))

    def _begin(self, session: Session | None) -> None:
        if session is None or session is not self._session or self.attempt is not None or self.is_sated:
            return
        self.ask(self._operations.next_request())

    def ask(self, operations: tuple[bytes, ...]) -> None:
        """Submit a request with *operations*. Does nothing if the client is down or has a request in progress."""
        session = self._session
        if session is None or self.attempt is not None:
            return
        self.attempt = Attempt(self.name, self.public_key, self._world.now, operations)
        if self.is_correct:
            self._judge.see_asked(self.attempt)
        is_query = self._reads is not None and all(map(self._operations.only_reads, operations))
        verb = "asks without order for " if is_query else "asks "
        self._world.tell(self.address, verb + "; ".join(map(_readable, operations)), NoteKind.REQUEST)
        if is_query and self._reads is not None:
            self._known = PartialResults({}, ())
            self._reads.begin(operations, self._world.now)
            self._world.count("read")
        else:
            self._known = PartialResults({}, tuple(range(len(operations))))
            session.begin(operations, self._world.now)
        self._settle()

    def _settle(self) -> None:
        session = self._session
        if session is None:
            return
        self._settle_reads(session)
        for outcome in session.settle(self._world.now):
            match outcome:
                case SendRequest():
                    self._send(outcome)
                case Completed(()) if self._plan.shares_key and self.attempt is not None:
                    self._world.count("request sent again after its session expired")
                    session.begin(tuple(self.attempt.operations[at] for at in self._known.ordered), self._world.now)
                    self._settle()
                case Completed(results, how) if how == Outcome.DISK_FULL or (
                    self._world.plan.skipped and None in results
                ):
                    self._world.count("request refused or skipped")
                    self._lose_attempt()
                    self._think()
                case Completed(results, how):
                    results = results[:-1] if how == Outcome.ABORTED else results
                    self._known.results.update(zip(self._known.ordered, results, strict=False))
                    self._drop_postponed()
                    self._complete()
                case Failed():
                    self._world.tell(self.address, f"fails: {outcome.error}")
                    if self.is_correct and outcome.results_lost:
                        self._judge.see_results_lost()
                    self._lose_attempt()
                    self._think()
        self._set_alarm()

    def _settle_reads(self, session: Session) -> None:
        for outcome in self._reads.settle(self._world.now) if self._reads is not None else ():
            match outcome:
                case SendRequest():
                    self._send(outcome)
                case Answered(_, place, result) if self.attempt is not None:
                    self._known.results[place] = result
                    if len(self._known.results) == len(self.attempt.operations):
                        self._complete()
                case ToBeOrdered(_, places) if self.attempt is not None:
                    self._world.count("read that had to be ordered")
                    self._known = self._known._replace(ordered=places)
                    operations = tuple(self.attempt.operations[place] for place in places)
                    session.begin(operations, self._world.now)

    def _send(self, request: SendRequest) -> None:
        for sent in [request] if self._liar is None else self._liar.rewrite(request, self._world.now):
            for receiver in sent.receivers:
                self._world.transmit(self.address, receiver, sent.frame)

    def _drop_postponed(self) -> None:
        """Forget the operations that replicas left unexecuted because the request reached a limit (EXEC-3)."""
        if self.attempt is not None:
            results, ordered = self._known
            places = sorted(results)
            if len(places) < len(self.attempt.operations):
                self._world.count("request cut")
            self.attempt = self.attempt._replace(operations=tuple(self.attempt.operations[place] for place in places))
            self._known = PartialResults(
                {new: results[place] for new, place in enumerate(places)},
                tuple(new for new, place in enumerate(places) if place in ordered),
            )

    def _complete(self) -> None:
        attempt, self.attempt = self.attempt, None
        if attempt is None:
            return
        self.completed += 1
        self.is_sated = self.is_sated or (self.is_done and not self.is_restless)
        results = tuple(result for _, result in sorted(self._known.results.items()))
        self._world.tell(self.address, "gets " + "; ".join("!" if r is None else _readable(r) for r in results))
        self._operations.learn(attempt.operations, results)
        if self.is_correct:
            ordered = self._known.ordered
            answered = attempt._replace(request=self._answered if ordered else (0, 0), ordered=ordered)
            self._judge.see_completed(answered, results, self._world.now)
        if self._plan.is_recycled:
            self._session = None
            self.start()
        else:
            self._think()

    def _lose_attempt(self) -> None:
        if self.attempt is not None and self.is_correct:
            self._judge.see_lost(self.attempt)
        self.attempt = None

    def _set_alarm(self) -> None:
        deadline = self._next_deadline()
        if deadline is None:
            return
        time = max(deadline, self._world.now + 1)
        if self._alarm is None or time < self._alarm:
            self._alarm = time
            self._world.schedule(time, self._ring)

    def _next_deadline(self) -> int | None:
        parts = (self._session, self._reads)
        deadlines = [part.next_deadline() for part in parts if part is not None]
        return min((deadline for deadline in deadlines if deadline is not None), default=None)

    def _ring(self) -> None:
        if self._alarm != self._world.now:
            return
        self._alarm = None
        deadline = self._next_deadline()
        if deadline is not None and deadline <= self._world.now:
            self._settle()
        else:
            self._set_alarm()


def name_of_client(at: int) -> str:
    """Return the letter that names the client with this index."""
    return chr(ord("a") + at)


def _readable(data: bytes) -> str:
    rest = f"... ({len(data)} bytes)" if len(data) > SHOWN else ""
    return data[:SHOWN].decode(errors="backslashreplace") + rest
