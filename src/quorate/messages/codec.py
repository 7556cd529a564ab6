"""Message encoding. Decoding any input yields a message or raises `MalformedMessage`, in linear time.

A *frame* is what travels and what is stored. It is an `Envelope` with the message's bytes, their authentication, and
attachments. An attachment proves itself by a digest inside the message, as a PRE-PREPARE's batch does. The
authentication covers the message's bytes as they came. Nothing is encoded again to be checked: a message can be
written in more than one way, as msgpack has longer forms of small numbers.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Final, TypeVar

import msgspec
from msgspec import Meta, Struct

from quorate.errors import MalformedMessage
from quorate.messages.protocol import WINDOW_MAX, Batch, Message, Stuck

ATTACHMENTS_MAX: Final = WINDOW_MAX


class Envelope(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An authenticated message. Its type says whether `authentication` is a signature, one MAC, or a vector of MACs."""

    payload: bytes
    authentication: Annotated[bytes, Meta(max_length=2048)]
    attachments: Annotated[tuple[bytes, ...], Meta(max_length=ATTACHMENTS_MAX)] = ()


_encoder = msgspec.msgpack.Encoder()
_message_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)
_envelope_decoder = msgspec.msgpack.Decoder(Envelope)
_batch_decoder = msgspec.msgpack.Decoder(Batch)
DECODE_ERRORS: Final = (msgspec.DecodeError, RecursionError, UnicodeDecodeError)
_Decoded = TypeVar("_Decoded")


def decode_as(decode: Callable[[bytes], _Decoded], data: bytes, what: str) -> _Decoded:
    """Decode *data*, or raise a MalformedMessage that names *what* was expected."""
    try:
        return decode(data)
    except DECODE_ERRORS as error:
        raise MalformedMessage(f"not {what}: {error}") from None


def encode(message: Message) -> bytes:
    """Encode a message. Its authentication covers these bytes."""
    if type(message) is Stuck and not message.round:  # as release 0.5 reads it
        return _encoder.encode((Stuck.__struct_config__.tag, *msgspec.structs.astuple(message)[:-1]))
    return _encoder.encode(message)


def decode(payload: bytes) -> Message:
    """Decode a message. Raises MalformedMessage."""
    return decode_as(_message_decoder.decode, payload, "a message")


def encode_envelope(envelope: Envelope) -> bytes:
    """Encode an envelope as a frame."""
    return _encoder.encode(envelope)


def decode_envelope(frame: bytes) -> Envelope:
    """Decode a frame's envelope. Raises MalformedMessage."""
    return decode_as(_envelope_decoder.decode, frame, "an envelope")


def without_attachments(frame: bytes) -> bytes:
    """Strip a frame's attachments, for use in a certificate."""
    envelope = decode_envelope(frame)
    return encode_envelope(Envelope(envelope.payload, envelope.authentication))


def encode_batch(batch: Batch) -> bytes:
    """Encode a batch, as it is attached to a PRE-PREPARE."""
    return _encoder.encode(batch)


def batch_bytes(batch: Batch) -> int:
    """The length of `encode_batch`, without copying the requests."""
    sizes = [len(frame) for frame in batch.requests]
    headers = sum([2 if size < 1 << 8 else 3 if size < 1 << 16 else 5 for size in sizes])
    return 1 + len(_encoder.encode(batch.time)) + (1 if len(sizes) < 16 else 3) + headers + sum(sizes)


def decode_batch(data: bytes) -> Batch:
    """Decode a batch. Raises MalformedMessage."""
    return decode_as(_batch_decoder.decode, data, "a batch")
