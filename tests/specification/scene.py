"""A world that is played by hand, and recorded for the specification as a simulated one is."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Any

from quorate.client.reads import Answered, Reads
from quorate.client.votes import Votes
from quorate.core import view_change
from quorate.core.effects import Broadcast, Effect, Persist, Send, SendReply, Trace
from quorate.core.quorum import quorums_of
from quorate.core.replica import Replica
from quorate.lab.sim.checkers import Attempt
from quorate.messages.protocol import Message, Reply
from quorate.messages.reads import ReadReply
from quorate.messages.records import Record
from specification.recording import (
    Asked,
    Completed,
    Event,
    Received,
    Sent,
    Started,
    Stored,
    Traced,
    Transcript,
    Wrote,
    message_in,
    watch_attempts,
)
from support.core.group import Group
from support.core.slow_group import SlowGroup

CLIENT = -1
"""The receiver of replies, for `reaches`."""


class Scene(Group):
    """A group and one client, which counts replies with the real `Votes` and `Reads`. Each of its requests writes."""

    def __init__(self, liars: Collection[int] = (), **options: Any) -> None:
        self.liars = liars
        self.events: list[Event] = []
        self.stops_after: Callable[[int, Message], bool] = lambda sender, message: False
        """Whether a replica dies in the middle of its turn, once it has sent this."""
        self._pending: tuple[Attempt, Votes] | None = None
        self._timestamp = 0
        super().__init__(**options)
        self._reads = Reads(self.clients[0], self.configuration, 1)
        self.session = self.open_session()

    def transcript(self) -> Transcript:
        return Transcript(len(self.replicas), self.configuration.settings, self.liars, self.events)

    def write(self, *receivers: int, operation: bytes = b"add 5") -> None:
        self._timestamp += 1
        votes = Votes(quorums_of(len(self.replicas)), self.configuration.settings.read_only_path)
        self._pending = self._attempt(operation)._replace(request=(self.session, self._timestamp), ordered=(0,)), votes
        self.submit(self.request((operation,), self.session, self._timestamp), *receivers)

    def write_again(self) -> None:
        self.submit(self.request((b"add 5",), self.session, self._timestamp, is_signed=True))

    def query(self, *receivers: int) -> None:
        """Send a READ, and give up the one before."""
        for answer in self.answers:
            if self._reads.is_under_way(answer.nonce):
                self._reads.abandon(answer.nonce)
        self._reads.begin((b"get",), self.now)
        (sent,) = self._reads.settle(self.now)
        self.events.append(Asked("client", message_in(sent.frame)))
        self.submit(sent.frame, *receivers)

    def tell_client(self, reply: Message) -> None:
        self.events.append(Received(CLIENT, reply))
        if isinstance(reply, ReadReply):
            self._reads.receive(reply, self.now)
            for answered in self._reads.settle(self.now):
                if isinstance(answered, Answered):
                    self.events.append(Completed(self._attempt(b"get"), (answered.result,)))
        elif (
            isinstance(reply, Reply) and self._pending and self._pending[0].request == (reply.session, reply.timestamp)
        ):
            attempt, votes = self._pending
            votes.take(reply)
            if (ballot := votes.certified()) is not None:
                self._pending = None
                self.events.append(Completed(attempt, ballot.results))

    def only(self, *kinds: type[Message]) -> None:
        """From now on, all other messages are lost."""
        self.reaches = lambda sender, receiver, message: isinstance(message, kinds)

    def lose(self, *kinds: type[Message]) -> None:
        """From now on, only these messages are lost."""
        self.reaches = lambda sender, receiver, message: not isinstance(message, kinds)

    def time_out(self, view: int, *replicas: int) -> None:
        for replica in replicas or range(len(self.replicas)):
            view_change.start(self.core(replica), view, "its timer expired")
            self.settle(replica)
        self.run()

    def perform(self, sender: int, effects: list[Effect]) -> None:
        for effect in effects:
            super().perform(sender, [effect])
            match effect:
                case Persist(record):
                    self.events.append(Stored(sender, record))
                case Trace(event, details):
                    self.events.append(Traced(sender, event, details))
                    if event == "executed" and any(session for _, session, *_ in details["requests"]):
                        self.events.append(Wrote(sender, details["sequence_number"]))
                case Broadcast(message) | Send(_, message) | SendReply(message):
                    if getattr(message, "replica", None) == sender:
                        self.events.append(Sent(sender, message))
                    if isinstance(effect, SendReply) and self.reaches(sender, CLIENT, message):
                        self.tell_client(message)
                    if self.stops_after(sender, message):
                        self.stopped.add(sender)
                        return

    def receive(self, receiver: int, frame: bytes) -> None:
        if receiver not in self.stopped:
            self.events.append(Received(receiver, message_in(frame)))
        super().receive(receiver, frame)

    def restart(self, number: int, records: Iterable[Record] | None = None, lost_votes: bool = False) -> Replica:
        self.events.append(Started(number))
        return super().restart(number, records, lost_votes)

    def _attempt(self, operation: bytes) -> Attempt:
        return Attempt("client", self.clients[0].client_id, self.now, (operation,), ordered=())


class SlowScene(Scene, SlowGroup):
    """With an operation that gets stuck."""

    def __init__(self, liars: Collection[int] = (), **options: Any) -> None:
        super().__init__(liars, **options)
        for replica, attempts in enumerate(self.attempts):
            watch_attempts(replica, attempts, self.events)
