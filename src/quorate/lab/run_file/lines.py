"""Converts messages and trace events to the JSON lines of a run file."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from hashlib import sha256
from typing import Any, Final

import msgspec

from quorate.core.quorum import quorums_of
from quorate.errors import MalformedMessage
from quorate.lab.sim.register import REGISTER_SERVICE
from quorate.lab.sim.trace import PAPER_NAMES
from quorate.messages.codec import decode, decode_batch, decode_envelope
from quorate.messages.digests import DIGEST_BYTES, NULL_DIGEST, reply_digest
from quorate.messages.protocol import Decided, Message, NewView, PrePrepare, Reply, Request, ViewChange
from quorate.messages.reads import ReadReply
from quorate.proofs.readable import describe_operation, describe_result

VERSION: Final = 1
TEXT_MAX: Final = 200
"""Maximum number of characters kept of an operation or a result."""
LISTED: Final = 8
"""Maximum number of requests listed per batch. The rest are only counted."""
LARGE: Final = 10_000
"""Size in bytes above which a message's size is recorded."""
SHORT: Final = 8
"""Number of hexadecimal digits kept of a digest."""

Line = dict[str, Any]
"""One line of the file, before it is JSON."""

_encode: Final = msgspec.json.Encoder()


def encode_line(line: Line) -> bytes:
    """Encode a line as JSON, with its newline."""
    return _encode.encode(line) + b"\n"


def header(source: str, replicas: int, checkpoint_interval: int, has_values: bool, **more: object) -> Line:
    """Return a run file's header line: format version, source of the run, quorum sizes and checkpoint interval."""
    quorums = quorums_of(replicas)
    return {
        "k": "run",
        "v": VERSION,
        "source": source,
        "n": replicas,
        "f": quorums.faults,
        "quorum": quorums.quorum,
        "weak": quorums.weak,
        "K": checkpoint_interval,
        "values": has_values,
        **more,
    }


class Names:
    """Numbers clients in order of first appearance, starting after the replica ids, and words their operations."""

    def __init__(self, replicas: int, clients: Iterable[bytes] = (), service: str = "") -> None:
        self._service = service or REGISTER_SERVICE
        self._next = replicas
        self._numbers: dict[bytes, int] = {}
        for client in clients:
            self.number(client)

    def number(self, client: bytes) -> int:
        """Return a client's node number, assigning the next free one if the client is new."""
        if client not in self._numbers:
            self._numbers[client] = self._next
            self._next += 1
        return self._numbers[client]

    def known(self, beginning: str) -> int | str:
        """Return the number of the client with this hexadecimal key prefix, or the prefix itself if there is none."""
        return next((number for key, number in self._numbers.items() if key.hex().startswith(beginning)), beginning)

    def request(self, client: bytes, session: int, timestamp: int) -> str:
        """The name of a request: its client, session and timestamp."""
        return f"{self.number(client)}.{session}.{timestamp}"

    def operation(self, data: bytes) -> str:
        """An operation as a call. It is user data, so never render it as markup."""
        return self._text(data, describe_operation)

    def result(self, data: bytes | None) -> str:
        """A result as the service's users read it. It is user data too."""
        return "error" if data is None else self._text(data, describe_result)

    def _text(self, data: bytes, describe: Callable[[str, bytes], str]) -> str:
        return f"{len(data):,} bytes" if len(data) > LARGE else describe(self._service, data)[:TEXT_MAX]


def short(digest: bytes) -> str:
    """Abbreviate a digest, or return "null" for the null request."""
    return "null" if digest == NULL_DIGEST else digest.hex()[:SHORT]


def describe_frame(frame: bytes, names: Names) -> Line:
    """Return the run file fields for a frame. A malformed one gets the type GARBAGE."""
    size = {"size": len(frame)} if len(frame) > LARGE else {}
    try:
        envelope = decode_envelope(frame)
        return describe_message(decode(envelope.payload), envelope.attachments, names) | size
    except MalformedMessage:
        return {"m": "GARBAGE"} | size


def describe_message(message: Message, attachments: Sequence[bytes], names: Names) -> Line:
    """Return the run file fields for a message: its name in the paper, and what the diagram needs."""
    line: Line = {"m": PAPER_NAMES.get(type(message), type(message).__name__)}
    for key, field in (("v", "view"), ("n", "sequence_number")):
        if (value := getattr(message, field, None)) is not None:
            line[key] = value
    if isinstance(digest := getattr(message, "digest", None), bytes):
        line["d"] = short(digest)
    if (replica := getattr(message, "replica", None)) is not None:
        line["as"] = replica
    match message:
        case Request(client, session, timestamp, operations):
            line["r"] = [names.request(client, session, timestamp)]
            if not operations or session == 0:
                line["opens"] = True
            else:
                line["text"] = [names.operation(operation) for operation in operations[:LISTED]]
        case PrePrepare():
            line |= _describe_batch(attachments, names)
        case Reply(client=client, session=session, timestamp=timestamp, results=results):
            line["r"] = [names.request(client, session, timestamp)]
            is_digest = isinstance(results, bytes)
            line["d"] = short(results if isinstance(results, bytes) else reply_digest(message.outcome, results))
            if message.is_tentative:
                line["tentative"] = True
            if not is_digest and session:
                line["text"] = [names.result(result) for result in results[:LISTED] if not isinstance(result, int)]
        case ReadReply(nonce=nonce, answers=answers):
            said = _encode.encode([answer and answer.result for answer in answers])
            line |= {"nonce": str(nonce), "d": short(sha256(said).digest())}
        case ViewChange():
            line["prepared"] = [[claim.sequence_number, short(claim.digest)] for claim in message.prepared]
            line["checkpoints"] = [[claim.sequence_number, short(claim.digest)] for claim in message.checkpoints]
        case Decided():
            line["decided"] = [[entry.sequence_number, short(entry.digest)] for entry in message.entries]
        case NewView():
            line["chosen"] = [[chosen.sequence_number, short(chosen.digest)] for chosen in message.chosen]
            line["checkpoints"] = [[message.checkpoint.sequence_number, short(message.checkpoint.digest)]]
    return line


def _describe_batch(attachments: Sequence[bytes], names: Names) -> Line:
    """Return the run file fields for a PRE-PREPARE's batch: its time, and its requests as `r` (None if malformed)."""
    try:
        batch = decode_batch(attachments[0])
        requests = [_request_in(frame, names) for frame in batch.requests]
    except (IndexError, MalformedMessage):
        return {"r": None}
    more = {"more": len(requests) - LISTED} if len(requests) > LISTED else {}
    return {"r": requests[:LISTED], **more, "time": batch.time}


def _request_in(frame: bytes, names: Names) -> str:
    if len(frame) == DIGEST_BYTES:  # a large request, sent separately
        return short(frame)
    request = decode(decode_envelope(frame).payload)
    if not isinstance(request, Request):
        raise MalformedMessage("a batch holds something that is no request")
    return names.request(request.client, request.session, request.timestamp)


def describe_step(event: str, details: Mapping[str, object], names: Names) -> Line:
    """Return the run file fields for a replica's trace event, with short digests."""
    line: Line = {"e": event}
    for key, value in details.items():
        if key == "requests" and isinstance(value, list | tuple):
            done = [request for request in value if request[3] == 0]
            line["r"] = [names.request(*request[:3]) for request in done[:LISTED]]
            if len(done) > LISTED:
                line["more"] = len(done) - LISTED
        elif key == "sender" and isinstance(value, str) and value:
            line[key] = names.known(value)
        elif isinstance(value, bytes):
            line[key] = short(value)
        elif isinstance(value, int | str):
            line[key] = value
    return line
