"""Targets: what makes messages of bytes. Any bytes give a message, or one of two errors."""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import suppress
from importlib.util import find_spec, module_from_spec
from typing import Any
from unittest.mock import patch

import msgspec

from fuzz.source import Source
from quorate import native
from quorate.config import Settings
from quorate.core.log import open_batch
from quorate.core.ports import Opened
from quorate.errors import AuthenticationFailed, MalformedMessage, QuorateError
from quorate.messages.codec import (
    Envelope,
    decode,
    decode_batch,
    decode_envelope,
    encode,
    encode_batch,
    encode_envelope,
    without_attachments,
)
from quorate.messages.protocol import Batch, Commit, Prepare, PrePrepare, Reply, Request
from quorate.messages.reads import ReadReply
from quorate.net.framing import FrameBuffer, FrameTooLarge, frame
from quorate.net.handshake import EPHEMERAL_BYTES, HELLO_BYTES, PROOF_BYTES, Handshake, HandshakeRefused, Role
from support.core.group import Group

GROUPS = [Group(4, Settings()), Group(4, Settings(replica_authentication="signature"))]
FRAME_BYTES_MAX = 64
BOTH_READ = (Envelope, Batch, Request, PrePrepare, Prepare, Commit, Reply, ReadReply)


def python_buffer() -> type[FrameBuffer]:
    """The `FrameBuffer` of a process without compiled parts."""
    spec = find_spec("quorate.net.framing")
    assert spec is not None
    assert spec.loader is not None
    module = module_from_spec(spec)
    with patch("quorate.native.is_used", False):
        spec.loader.exec_module(module)
    buffer: type[FrameBuffer] = module.FrameBuffer
    return buffer


BUFFERS = {FrameBuffer, python_buffer()}
"""One, or two with the compiled parts."""


def codec(data: bytes) -> None:
    """Messages, envelopes, batches: what decodes encodes to what decodes to the same."""
    with suppress(MalformedMessage):
        message = decode(data)
        assert decode(encode(message)) == message
    with suppress(MalformedMessage):
        envelope = decode_envelope(data)
        assert decode_envelope(encode_envelope(envelope)) == envelope
        assert decode_envelope(without_attachments(data)).attachments == ()
    with suppress(MalformedMessage):
        batch = decode_batch(data)
        assert decode_batch(encode_batch(batch)) == batch
    with suppress(MalformedMessage):
        opened = open_batch(data)
        assert len(opened.requests) == len(opened.digests)
    decoders(data)


def decoders(data: bytes) -> None:
    """The compiled decoder takes what is written in its shortest form, and reads the same as Python's. The rest it
    leaves to Python."""
    if not native.is_used:
        return
    import quorate_native

    compare(quorate_native.read_envelope(data), data, decode_envelope, encode_envelope)
    compare(quorate_native.read_batch(data), data, decode_batch, encode_batch)
    compare(quorate_native.read_message(data), data, decode, encode, with_tag=True)


def compare(
    read: tuple[object, ...] | None,
    data: bytes,
    decoder: Callable[[bytes], Any],
    encoder: Callable[[Any], bytes],
    with_tag: bool = False,
) -> None:
    """What the compiled decoder read of *data*, beside what Python's does."""
    try:
        expected = decoder(data)
    except MalformedMessage:
        assert read is None
        return
    is_shortest = encoder(expected) == data
    kind = type(expected)
    if read is not None:
        assert is_shortest
        assert read == ((kind.__struct_config__.tag,) if with_tag else ()) + plain(expected)
    elif is_shortest:
        assert kind not in BOTH_READ, "Python need not read this"


def plain(value: Any) -> Any:
    """The fields of a message, without the classes of what is inside."""
    if isinstance(value, msgspec.Struct):
        value = msgspec.structs.astuple(value)
    return tuple(map(plain, value)) if isinstance(value, tuple) else value


def authentication(data: bytes) -> None:
    """Frames: nothing is authentic that nobody sealed, whether the envelope is made of the bytes or is the bytes."""
    source = Source(data)
    group = source.choose(GROUPS)
    authentication = source.piece(80)
    payload = source.take(1 << 16)
    for attachments in ((), (payload,)):
        for received in (encode_envelope(Envelope(payload, authentication, attachments)), data):
            for authenticator in (*group.authenticators, *group.clients):
                with suppress(MalformedMessage, AuthenticationFailed):
                    raise AssertionError(f"authentic: {authenticator.open(received)}")


def sealed(data: bytes) -> None:
    """Any payload under real keys: it is authentic, in its sender's name, exactly if it is a message of that sender."""
    source = Source(data)
    group, sender = source.choose(GROUPS), source.below(4)
    payload = source.take(1 << 16)
    try:
        message = decode(payload)
    except MalformedMessage:
        return
    if getattr(message, "replica", None) == sender:
        opened = seal_and_open(group, sender, payload)
        assert opened is None or (opened.message, opened.envelope.payload) == (message, payload)


def seal_and_open(group: Group, sender: int, payload: bytes) -> Opened | None:
    """What replica (sender + 1) % 4 makes of a payload that the sender signed."""
    pair = group.authenticators[sender]._keys
    envelope = Envelope(payload, pair.key_pair.sign(pair.domain + payload))
    with suppress(AuthenticationFailed):
        return group.authenticators[(sender + 1) % 4].open(encode_envelope(envelope))
    return None


def framing(data: bytes) -> None:
    """The frames of a stream do not depend on how it was cut; no more is held than one of them."""
    pieces = pieces_of(Source(data))
    whole, one_by_one = unframed([b"".join(pieces)]), unframed(pieces)
    if whole[1]:
        assert one_by_one[1]
        assert whole[0] == one_by_one[0][: len(whole[0])]  # what one read completed before an error is lost with it
    else:
        assert whole == one_by_one
    assert unframed([b"".join(map(frame, one_by_one[0]))]) == (one_by_one[0], False)


def pieces_of(source: Source) -> list[bytes]:
    """A stream that is cut in some places."""
    cuts = [source.below(40) for _ in range(source.below(12))]
    return [*(source.take(cut) for cut in cuts), source.take(1 << 16)]


def unframed(pieces: list[bytes]) -> tuple[list[bytes], bool]:
    """The frames of a stream, and whether it ends with one that is too large."""
    one, *others = [unframed_by(kind(FRAME_BYTES_MAX), pieces) for kind in BUFFERS]
    assert all(other == one for other in others)
    return one


def unframed_by(buffer: FrameBuffer, pieces: list[bytes]) -> tuple[list[bytes], bool]:
    """The same, for one kind of buffer."""
    frames: list[bytes] = []
    for piece in pieces:
        try:
            frames += buffer.feed(piece)
        except QuorateError:
            return frames, True
        assert buffer.pending_bytes < FRAME_BYTES_MAX + 4
    return frames, False


def links(data: bytes) -> None:
    """The compiled links read the same frames from a socket, up to one that is too large."""
    if not native.is_used:
        return
    from quorate_native import Switchboard

    pieces = pieces_of(Source(data))
    board, (here, there) = Switchboard(), socket.socketpair()
    here.setblocking(False)
    limits, plenty = (FRAME_BYTES_MAX, FRAME_BYTES_MAX, FRAME_BYTES_MAX), (1e12, 1e12, 1e12)
    link = board.admit(here.detach(), None, bytes(32), limits, plenty)
    received: list[bytes] = []
    with there:
        for piece in filter(None, pieces):
            with suppress(BrokenPipeError, ConnectionResetError):
                there.sendall(piece)
            received += [frame for _, frames in board.receive(1 << 16) for frame in frames]
        news = board.take_news()
    frames, is_too_large = unframed([bytes([byte]) for byte in b"".join(pieces)])
    assert received == frames
    assert [(number, type(error)) for number, _, error in news] == [(link, FrameTooLarge)] * is_too_large


def handshake(data: bytes) -> None:
    """Whoever holds no member's key is refused or waits for ever, also with a member's HELLO before the bytes."""
    from support.net.members import members_of

    members = members_of()
    source = Source(data)
    role, member, other = source.choose(list(Role)), source.below(5), source.below(6)
    ours = Handshake(members.identity(member), role, bytes(EPHEMERAL_BYTES))
    stream = source.take(1 << 12)
    if other != member and source.below(4):
        theirs = Handshake(members.identity(other), Role(1 - role), bytes(EPHEMERAL_BYTES)).hello
        kept = source.below(HELLO_BYTES + 1)
        stream = theirs[:kept] + stream
    cut = source.below(len(stream) + 1)
    with suppress(HandshakeRefused):
        for piece in (stream[:cut], stream[cut:]):
            assert len(ours.feed(piece)) in (0, PROOF_BYTES, PROOF_BYTES - EPHEMERAL_BYTES)
    assert ours.peer is None
