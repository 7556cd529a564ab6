"""Records what the replicas of a simulated world send, receive, store and execute, without changing the run."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from quorate.core.effects import Trace
from quorate.errors import MalformedMessage
from quorate.lab.sim.plan import Plan
from quorate.lab.sim.world import EVENTS_MAX, World
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import Message
from quorate.messages.records import Record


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


Event = Started | Sent | Received | Stored | Traced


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
        self._were_faulty: set[int] = set()
        judge = self.world.judge
        listen(judge, "see_start", self._see_start)
        listen(judge, "see_sent", self._see_sent)
        listen(judge, "see_persisted", lambda replica, record: self.events.append(Stored(replica, record)))

    @property
    def liars(self) -> set[int]:
        """The replicas that lied or lost their votes at any time. The specification knows no recovery."""
        nodes = zip(self.world.replicas, self._disks, strict=True)
        return self._were_faulty | {
            node.address for node, disk in nodes if not node.is_correct or node.disk is not disk
        }

    def deliver(self, time: int, sender: int, receiver: int, frame: bytes) -> None:
        if (message := message_in(frame)) is not None:
            self.events.append(Received(receiver, message))

    def trace(self, time: int, node: int, effect: Trace) -> None:
        self.events.append(Traced(node, effect.event, effect.details))

    def note(self, time: int, node: int | None, text: str, kind: object = None) -> None:
        """Notes are for people."""

    def _see_start(self, replica: int) -> None:
        self.events.append(Started(replica))
        node = self.world.replicas[replica]
        if not node.is_correct or node.has_lost_votes:
            self._were_faulty.add(replica)

    def _see_sent(self, replica: int, message: Message) -> None:
        if getattr(message, "replica", None) == replica:
            self.events.append(Sent(replica, message))


def listen(owner: object, method: str, listener: Callable[..., None]) -> None:
    """Call *listener* before each call of a method of *owner*, with the same arguments."""
    original = getattr(owner, method)

    def call_both(*arguments: Any, **options: Any) -> Any:
        listener(*arguments, **options)
        return original(*arguments, **options)

    setattr(owner, method, call_both)
