"""Records what the replicas of a simulated world send, receive, store and execute, without changing the run."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

from quorate.config import Settings
from quorate.core.context import Core
from quorate.core.effects import Trace
from quorate.core.ports import Context
from quorate.errors import MalformedMessage
from quorate.lab.sim.checkers import Attempt
from quorate.lab.sim.nodes import ReplicaNode
from quorate.lab.sim.plan import MemoryRot, Plan
from quorate.lab.sim.stuck_calls import MemoryAttempts
from quorate.lab.sim.world import EVENTS_MAX, World
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import Message
from quorate.messages.reads import Read
from quorate.messages.records import Record
from quorate.messages.skips import Skip, StuckRecord


class Started(NamedTuple):
    replica: int


class Sent(NamedTuple):
    """A replica's own message, not one that it passes on."""

    replica: int
    message: Message


class Received(NamedTuple):
    """A message has arrived at a replica or client. It may be forged, and the receiver may refuse it."""

    receiver: int
    message: Message


class Stored(NamedTuple):
    """A record is on disk. Each start repeats those that it finds."""

    replica: int
    record: Record


class Traced(NamedTuple):
    replica: int
    event: str
    details: Mapping[str, Any]


class Kept(NamedTuple):
    """A replica has written a new or changed record of a stuck operation."""

    replica: int
    record: StuckRecord


class Ran(NamedTuple):
    """A replica has run a batch, without the operations in `skip`."""

    replica: int
    sequence_number: int
    digest: bytes
    skip: Skip
    until: int | None
    """The position at which it got stuck, or None if it came to the end."""


class Wrote(NamedTuple):
    """A batch has committed at a replica, and the service's state says that it was written."""

    replica: int
    sequence_number: int


class Asked(NamedTuple):
    """A correct client has sent a READ."""

    client: str
    read: Read


class Completed(NamedTuple):
    """A correct client has accepted results."""

    attempt: Attempt
    results: tuple[bytes | None, ...]


Event = Started | Sent | Received | Stored | Traced | Kept | Ran | Wrote | Asked | Completed


class Transcript(NamedTuple):
    """The events of a world with fixed members, in order."""

    replicas: int
    settings: Settings
    liars: Collection[int]
    events: Sequence[Event]

    def executions(self) -> list[Mapping[str, Any]]:
        """The details of each batch that a correct replica has executed for good."""
        traced = (one for one in self.events if isinstance(one, Traced) and one.replica not in self.liars)
        return [one.details for one in traced if one.event == "executed"]


@lru_cache(maxsize=1024)
def message_in(frame: bytes) -> Message | None:
    try:
        return decode(decode_envelope(frame).payload)
    except MalformedMessage:
        return None


class Recording:
    """A world with fixed members, and its events in order. This is its `Recorder`, and overhears the judge."""

    def __init__(self, plan: Plan, events_max: int = EVENTS_MAX) -> None:
        self.plan = plan
        self.events: list[Event] = []
        self.world = World(plan, self, events_max)
        self._disks = [node.disk for node in self.world.replicas]
        self._were_faulty = {fault.replica for fault in plan.faults if isinstance(fault, MemoryRot)}
        self._has_written: dict[tuple[int, int], bool] = {}
        """By replica and sequence number, for the batch that ran last there."""
        judge = self.world.judge
        listen(judge, "see_start", self._see_start)
        listen(judge, "see_sent", self._see_sent)
        listen(judge, "see_persisted", lambda replica, record: self.events.append(Stored(replica, record)))
        listen(judge, "see_completed", lambda attempt, results, now: self.events.append(Completed(attempt, results)))
        listen(self.world._stuck_calls, "attach", self._watch_attempts)
        listen(self.world._stuck_calls, "attach", self._watch_service)
        self._watched: set[MemoryAttempts] = set()
        self.world.when_sent = self._see_transmitted
        for node in self.world.replicas:  # some lies do not come by the network
            listen(node, "arrive", lambda frame, link, receiver=node.address: self._see_arrival(receiver, frame))

    @property
    def liars(self) -> set[int]:
        """The replicas that lied, rotted or lost their votes at any time. The specification knows no recovery."""
        nodes = zip(self.world.replicas, self._disks, strict=True)
        return self._were_faulty | {
            node.address for node, disk in nodes if not node.is_correct or node.disk is not disk
        }

    def transcript(self) -> Transcript:
        return Transcript(self.plan.replicas, self.plan.settings, self.liars, self.events)

    def deliver(self, time: int, sender: int, receiver: int, frame: bytes) -> None:
        if receiver >= self.plan.replicas:
            self._see_arrival(receiver, frame)

    def trace(self, time: int, node: int, effect: Trace) -> None:
        self.events.append(Traced(node, effect.event, effect.details))
        match effect.event, effect.details:
            case "executed", {"sequence_number": n} if self._has_written.get((node, n)):
                self.events.append(Wrote(node, n))

    def note(self, time: int, node: int | None, text: str, kind: object = None) -> None:
        """Notes are for people."""

    def _see_arrival(self, receiver: int, frame: bytes) -> None:
        if (message := message_in(frame)) is not None:
            self.events.append(Received(receiver, message))

    def _see_start(self, replica: int) -> None:
        self.events.append(Started(replica))
        node = self.world.replicas[replica]
        if not node.is_correct or node.has_lost_votes:
            self._were_faulty.add(replica)

    def _see_sent(self, replica: int, message: Message) -> None:
        if getattr(message, "replica", None) == replica:
            self.events.append(Sent(replica, message))

    def _see_transmitted(self, sender: int, receiver: int, frame: bytes, arrivals: list[int]) -> None:
        if sender >= self.plan.replicas:
            client = self.world.clients[sender - self.plan.replicas]
            if client.is_correct and isinstance(message := message_in(frame), Read):
                self.events.append(Asked(client.name, message))

    def _watch_service(self, node: ReplicaNode, core: Core) -> None:
        tracker = node.service.hooks.read_tracker

        def see_executed(operation: bytes, context: Context) -> None:
            self._has_written[node.address, context.sequence_number] = tracker is None or bool(tracker.was_written[0])

        def forget() -> None:
            self._has_written = {at: one for at, one in self._has_written.items() if at[0] != node.address}

        forget()
        listen(node.service, "execute", see_executed)
        listen(node.service, "revert", forget)
        listen(node.service, "install", lambda *_: forget())

    def _watch_attempts(self, node: ReplicaNode, core: Core) -> None:
        attempts = core.guard.attempts
        if isinstance(attempts, MemoryAttempts) and attempts not in self._watched:
            self._watched.add(attempts)
            watch_attempts(node.address, attempts, self.events)


def watch_attempts(replica: int, attempts: MemoryAttempts, events: list[Event]) -> None:
    """The records of stuck operations are written at once, and are not among the effects of a turn."""

    def see_ran(number: int, digest: bytes, until: int | None) -> None:
        events.append(Ran(replica, number, digest, attempts.is_skipped(number, digest), until))

    def see_kept(records: tuple[StuckRecord, ...]) -> None:
        see_ran(*records[-1].operation)
        events.append(Kept(replica, records[-1]))

    batches: deque[tuple[int, bytes]] = deque(maxlen=1)
    listen(attempts, "begin", lambda number, digest: batches.append((number, digest)))
    listen(attempts, "end", lambda is_executed: see_ran(*batches[0], None) if is_executed else None)
    listen(attempts, "keep_stuck", see_kept)


def listen(owner: object, method: str, listener: Callable[..., None]) -> None:
    """Call *listener* after each call of a method of *owner*, with the same arguments."""
    original = getattr(owner, method)

    def call_both(*arguments: Any, **options: Any) -> Any:
        result = original(*arguments, **options)
        listener(*arguments, **options)
        return result

    setattr(owner, method, call_both)
