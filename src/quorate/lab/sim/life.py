"""The trace of a single sequence number: its messages and events, from request to replies."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final, NamedTuple

from quorate.core.effects import Trace
from quorate.errors import MalformedMessage
from quorate.lab.sim.trace import NoteKind, Tracer
from quorate.messages.codec import Envelope, decode, decode_envelope
from quorate.messages.protocol import (
    Batches,
    Checkpoint,
    Commit,
    Decided,
    FetchBatches,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    Reply,
    Request,
    Status,
    ViewChange,
)

RequestName = tuple[bytes, int, int]
"""Names a request: its client, its session and its timestamp."""


class _Line(NamedTuple):
    text: str
    request: RequestName | None
    """The request that this line concerns. Whether it belongs to the sequence number is known only after execution."""


class SequenceTracer:
    """A `world.Recorder` that keeps the events of one sequence number.

    Retransmissions and STATUS messages are omitted unless *all_of_it* is set.
    """

    def __init__(self, number: int, replicas: int, liars: Collection[int], all_of_it: bool = False) -> None:
        self._number: Final = number
        self._all_of_it: Final = all_of_it
        self._tracer = Tracer(replicas, self._take, liars)
        self._lines: list[_Line] = []
        self._about: RequestName | None = None
        self._heard: set[tuple[int, int, bytes]] = set()
        self._requests: set[RequestName] = set()
        self._digests: set[bytes] = set()
        self._bodies: set[bytes] = set()

    def tell(self, write: Callable[[str], None]) -> int:
        """Write the lines chronologically, and return their count."""
        told = [line.text for line in self._lines if line.request is None or line.request in self._requests]
        for text in told:
            write(text)
        return len(told)

    def deliver(self, time: int, sender: int, receiver: int, frame: bytes) -> None:
        """Record a delivered frame if it may concern the sequence number."""
        try:
            envelope = decode_envelope(frame)
            message = decode(envelope.payload)
        except MalformedMessage:
            return
        name = _request_of(message)
        if name is None and not self._concerns(message, envelope):
            return
        heard = (sender, receiver, envelope.payload)
        if heard not in self._heard or self._all_of_it:
            self._heard.add(heard)
            self._about = name
            self._tracer.deliver(time, sender, receiver, frame)

    def note(self, time: int, node: int | None, text: str, kind: NoteKind | None = None) -> None:
        """Ignore node events, which belong to no sequence number."""

    def trace(self, time: int, node: int, effect: Trace) -> None:
        """Record a trace event if it concerns the sequence number."""
        if effect.details.get("sequence_number") == self._number:
            self._about = None
            self._tracer.trace(time, node, effect)
            requests = effect.details.get("requests")
            if isinstance(requests, list):
                self._requests.update((client, session, timestamp) for client, session, timestamp, _ in requests)

    def _take(self, text: str) -> None:
        self._lines.append(_Line(text, self._about))

    def _concerns(self, message: Message, envelope: Envelope) -> bool:
        match message:
            case PrePrepare() if message.sequence_number == self._number:
                self._digests.add(message.digest)
                self._bodies.update(envelope.attachments)
                return True
            case Prepare() | Commit() | Checkpoint():
                return message.sequence_number == self._number
            case Decided():
                return any(entry.sequence_number == self._number for entry in message.entries)
            case NewView():
                return any(chosen.sequence_number == self._number for chosen in message.chosen)
            case ViewChange():
                prepared = {claim.sequence_number for claim in message.prepared}
                return self._number in prepared | {claim.sequence_number for claim in message.pre_prepared}
            case FetchBatches():
                return not self._digests.isdisjoint(message.digests)
            case Batches():
                return not self._bodies.isdisjoint(envelope.attachments)
            case Status():
                return self._all_of_it and 0 < self._number - message.low_watermark <= len(message.slots)
        return False


def _request_of(message: Message) -> RequestName | None:
    """Return the (client, session, timestamp) of a REQUEST or REPLY, or None for other messages."""
    return (message.client, message.session, message.timestamp) if isinstance(message, Request | Reply) else None
