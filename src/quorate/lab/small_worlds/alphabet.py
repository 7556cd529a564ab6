"""Assigns a bit to each message, so that a set of in-flight messages is one integer and subset tests are cheap."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorate.core.ports import Opened
from quorate.lab.small_worlds.bounds import Bounds
from quorate.lab.small_worlds.cluster import SymbolicAuthenticator, opened_of
from quorate.messages.protocol import (
    Checkpoint,
    Commit,
    Decided,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    Request,
    ViewChange,
)

VOTES: Final = (Prepare, Commit, Decided, Checkpoint)
"""Message types that count towards a quorum for one digest."""
CLIENT: Final = -1


class Label(NamedTuple):
    """The identity of a message in the model. A NEW-VIEW is identified by its checkpoint and reproposals, since sets of
    VIEW-CHANGEs that lead to the same ones have the same effect on a replica.
    """

    kind: type[Message]
    view: int
    number: int
    content: object
    sender: int


class Letter(NamedTuple):
    """A message with its label, ready for delivery."""

    label: Label
    opened: Opened


class Alphabet:
    """The messages encountered so far, each with its bit."""

    def __init__(self, bounds: Bounds) -> None:
        self.letters: list[Letter] = []
        self._bounds = bounds
        self._bits: dict[Label, int] = {}
        self._exchanged: dict[int, int] = {}

    def bit(self, opened: Opened, label: Label) -> int:
        """Return a message's bit in message set bitmasks."""
        known = self._bits.get(label)
        if known is None:
            known = self._bits[label] = 1 << len(self.letters)
            self.letters.append(Letter(label, opened))
        return known

    def bits(self, opened: Opened) -> int:
        """Return the bitmask for a sent message, or 0 if it is out of bounds or not tracked.

        The model does not track STATUS, or the retransmissions that answer it other than DECIDED.
        """
        bits = 0
        for part in parts_of(opened):
            label = label_of(part)
            if label is not None and label.view < self._bounds.views and label.number <= self._bounds.requests:
                bits |= self.bit(part, label)
        return bits

    def exchanged(self, bits: int) -> int:
        """Return the message set with the two symmetric replicas swapped."""
        known = self._exchanged.get(bits)
        if known is None:
            known = self._exchanged[bits] = sum(self._exchange(at) for at in each(bits))
        return known

    def _exchange(self, at: int) -> int:
        letter = self.letters[at]
        one, other = self._bounds.symmetric or (-2, -2)
        sender = letter.label.sender
        if sender not in (one, other):
            return 1 << at
        renamed = other if sender == one else one
        message = replace(letter.opened.message, replica=renamed)
        frame = SymbolicAuthenticator(renamed).seal(message, letter.opened.envelope.attachments)
        return self.bit(opened_of(frame), letter.label._replace(sender=renamed))

    def channel(self, at: int) -> object:
        """Return a key shared by the messages that count towards the same quorum. Other messages get a unique key."""
        kind, view, number, content, _ = self.letters[at].label
        if kind in VOTES:
            return kind, view, number, content
        return (kind, view) if kind is ViewChange else at


def each(bits: int) -> Iterator[int]:
    """The positions of the bits that are set, the lowest first."""
    while bits:
        lowest = bits & -bits
        yield lowest.bit_length() - 1
        bits ^= lowest


def parts_of(opened: Opened) -> list[Opened]:
    """Split a DECIDED into one message per entry, since each is counted separately. Other messages stay whole."""
    message = opened.message
    if not isinstance(message, Decided) or len(message.entries) == 1:
        return [opened]
    seal = SymbolicAuthenticator(message.replica).seal
    return [opened_of(seal(Decided((entry,), message.replica))) for entry in message.entries]


def label_of(opened: Opened) -> Label | None:
    """Return a message's label, or None if the model does not track it."""
    match opened.message:
        case PrePrepare() | Prepare() | Commit() as message:
            return Label(type(message), message.view, message.sequence_number, message.digest, message.replica)
        case ViewChange() as message:
            content = (message.low_watermark, message.checkpoints, message.prepared, message.pre_prepared)
            return Label(ViewChange, message.view, 0, content, message.replica)
        case NewView() as message:
            return Label(NewView, message.view, 0, (message.checkpoint, message.chosen), message.replica)
        case Decided() as message:
            (entry,) = message.entries
            return Label(Decided, 0, entry.sequence_number, entry.digest, message.replica)
        case Checkpoint() as message:
            return Label(Checkpoint, 0, message.sequence_number, message.digest, message.replica)
        case Request() as message:
            return Label(Request, 0, 0, message.client, CLIENT)
    return None
