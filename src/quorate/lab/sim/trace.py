"""Human-readable simulation traces, one line per event."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from enum import Enum, auto
from typing import Any, Final

from quorate.core.effects import Trace
from quorate.errors import MalformedMessage
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.digests import NULL_DIGEST
from quorate.messages.kinds import MESSAGE_KINDS
from quorate.messages.protocol import (
    BackupPieces,
    Checkpoint,
    Commit,
    Decided,
    FetchBackup,
    FetchBatches,
    FetchState,
    Message,
    NewKey,
    NewView,
    Outcome,
    Prepare,
    PrePrepare,
    Reply,
    Request,
    StatePieces,
    Status,
    ViewChange,
)
from quorate.messages.reads import Answer, Await, Read, ReadReply

PAPER_NAMES: Final = {cls: kind.name for cls, kind in MESSAGE_KINDS.items()}
DUPLICATE: Final = -1
"""Pseudo-outcome in a trace for a duplicate request, which is not executed again."""
OUTCOMES: Final = {
    DUPLICATE: "a duplicate, not executed again",
    Outcome.EXECUTED: "executed",
    Outcome.SESSION_OPENED: "opens the session",
    Outcome.SESSION_CLOSED: "its session is closed",
    Outcome.SESSION_EXPIRED: "not executed, as its session has expired",
    Outcome.DENIED: "not allowed",
    Outcome.STALE: "too old",
    Outcome.READ_ONLY: "executed as far as the client may only read",
    Outcome.ABORTED: "aborted",
    Outcome.DISK_FULL: "refused, as the disks are nearly full",
}

Name = Callable[[bytes], str]


class NoteKind(Enum):
    """The type of a trace note, for recorders that interpret notes."""

    REQUEST = auto()
    CRASH = auto()
    RESTART = auto()
    TAKEOVER = auto()


def short(digest: bytes) -> str:
    """Abbreviate a digest for display."""
    return "null" if digest == NULL_DIGEST else digest.hex()[:6]


def describe(message: Message, name: Name = short) -> str:
    """A message in one line, in the words of the paper. *name* gives the names of digests."""
    return f"{PAPER_NAMES[type(message)]} {_details(message, name)}".rstrip()


def _details(message: Message, name: Name) -> str:
    match message:
        case Request():
            operations = _operations(message.operations) or "open a session"
            return f"session={message.session} timestamp={message.timestamp} [{operations}]"
        case PrePrepare() | Prepare() | Commit():
            return f"view={message.view} number={message.sequence_number} digest={name(message.digest)}"
        case Reply():
            whole = () if isinstance(message.results, bytes) else message.results
            results = "; ".join("!" if result is None else _readable(result) for result in whole)
            if isinstance(message.results, bytes):
                results = f"digest {name(message.results)}"
            tentative = " tentative" if message.is_tentative else ""
            return f"view={message.view} timestamp={message.timestamp} outcome={message.outcome} [{results}]{tentative}"
        case Checkpoint():
            return f"number={message.sequence_number} digest={name(message.digest)}"
        case ViewChange():
            return (
                f"view={message.view} h={message.low_watermark} C={_numbers(message.checkpoints)} "
                f"P={_claims(message.prepared, name)} Q={_claims(message.pre_prepared, name)}"
            )
        case NewView():
            return (
                f"view={message.view} V={len(message.view_changes)} checkpoint={message.checkpoint.sequence_number} "
                f"chosen={{{', '.join(f'{c.sequence_number}:{name(c.digest)}' for c in message.chosen)}}}"
            )
        case Status():
            changing = " changing" if message.is_changing_view else ""
            return (
                f"view={message.view}{changing} h={message.low_watermark} executed={message.last_executed} "
                f"slots={message.slots.hex()} missing={[name(digest) for digest in message.missing]}"
            )
        case Decided():
            return ", ".join(f"{entry.sequence_number}:{name(entry.digest)}" for entry in message.entries)
        case FetchBatches():
            return ", ".join(name(digest) for digest in message.digests)
    return _details_of_the_rest(message)


def _details_of_the_rest(message: Message) -> str:
    """Format the fields of a message that plays no part in ordering."""
    match message:
        case Read():
            return f"[{_operations(message.operations)}]"
        case Await():
            return f"[{_operations((message.operation,))}]"
        case ReadReply():
            return f"[{'; '.join(map(_answer, message.answers))}] until {message.sequence_number}"
        case FetchState() | StatePieces() | FetchBackup() | BackupPieces():
            nodes = ", ".join(".".join(map(str, path)) or "root" for path in message.paths) or "root entry"
            return f"number={message.sequence_number} nodes={nodes}"
        case NewKey():
            return f"counter={message.counter}"
    return ""


def _operations(operations: tuple[bytes, ...]) -> str:
    return "; ".join(operation.decode(errors="replace") for operation in operations)


def _answer(answer: Answer | None) -> str:
    return "has to be ordered" if answer is None else f"{_readable(answer.result)} since {answer.since}"


def _numbers(claims: tuple[Any, ...]) -> str:
    return "{" + ", ".join(str(claim.sequence_number) for claim in claims) + "}"


def _claims(claims: tuple[Any, ...], name: Name) -> str:
    return "{" + ", ".join(f"{c.sequence_number}:{name(c.digest)}@{c.view}" for c in claims) + "}"


def _readable(data: bytes) -> str:
    return data.decode() if data.isascii() and data.decode("ascii").isprintable() else data.hex()


class Tracer:
    """Writes every event of a world as a line. Satisfies `world.Recorder`."""

    def __init__(self, replicas: int, write: Callable[[str], None], liars: Collection[int] = ()) -> None:
        self._replicas = replicas
        self._write = write
        self._liars = liars

    def name(self, node: int | None) -> str:
        """Return a node's label: a number for a replica, a letter for a client, starred if Byzantine."""
        if node is None:
            return "*"
        return name_of_node(node, self._replicas) + ("*" if node in self._liars else "")

    def deliver(self, time: int, sender: int, receiver: int, frame: bytes) -> None:
        """Write a line for a delivered frame."""
        try:
            text = describe(decode(decode_envelope(frame).payload))
        except MalformedMessage:
            text = f"{len(frame)} bytes that are no message"
        self._line(time, f"{self.name(sender)} -> {self.name(receiver)}", text)

    def note(self, time: int, node: int | None, text: str, kind: NoteKind | None = None) -> None:
        """Write a note about a node, or about the whole simulation."""
        self._line(time, self.name(node), text)

    def trace(self, time: int, node: int, effect: Trace) -> None:
        """Write a line for a replica's trace event."""
        self._line(time, self.name(node), describe_event(effect))

    def _line(self, time: int, who: str, text: str) -> None:
        self._write(f"{time / 1e6:12.6f}  {who:<8}  {text}")


def name_of_node(node: int, replicas: int) -> str:
    """Return a node's label: a number for a replica, a letter for a client."""
    return str(node) if node < replicas else chr(ord("a") + node - replicas)


def describe_event(effect: Trace) -> str:
    """Format a trace event as one line."""
    text = f"{effect.event}: {describe_details(effect.details)}"
    requests = effect.details.get("requests")
    if effect.event != "executed" or not isinstance(requests, list):
        return text
    known = {key: value for key, value in effect.details.items() if key != "requests"}
    said = [f"session={session} timestamp={at}: {OUTCOMES[outcome]}" for _, session, at, outcome in requests]
    return f"{effect.event}: {describe_details(known)} [{'; '.join(said) or 'nothing to do'}]"


def describe_details(details: Mapping[str, object]) -> str:
    """The details of a trace event, with short digests."""
    return " ".join(f"{key}={_value(value)}" for key, value in details.items())


def _value(value: object) -> str:
    if isinstance(value, bytes):
        return short(value)
    if isinstance(value, list):
        return f"[{', '.join(_value(part) for part in value)}]"
    if isinstance(value, tuple):
        return f"({', '.join(_value(part) for part in value)})"
    return str(value)
