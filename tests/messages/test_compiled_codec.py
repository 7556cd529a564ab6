"""The compiled decoder and seals beside Python's, with real messages. The fuzzer gives both any bytes."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from fuzz.reading import decoders
from quorate.auth.authenticator import _mac
from quorate.messages.codec import Envelope, encode, encode_batch, encode_envelope
from quorate.messages.protocol import Batch, Message, Request
from support.messages import batches, messages, texts
from support.needs import needs_native

pytestmark = needs_native
envelopes = st.builds(Envelope, texts, texts, st.lists(texts, max_size=4).map(tuple))
keys = st.lists(st.just(b"") | st.binary(min_size=32, max_size=32), max_size=7)


@settings(deadline=None)
@given(messages, batches, envelopes)
def test_both_read_the_same(message: Message, batch: Batch, envelope: Envelope) -> None:
    """Whatever correct members send."""
    for data in (encode(message), encode_batch(batch), encode_envelope(envelope)):
        decoders(data)


@settings(deadline=None)
@given(messages, st.sampled_from([1, 2, 4, 8]))
def test_longer_forms_are_left_to_python(message: Message, size: int) -> None:
    """The first number of a message, written longer than it has to be, is the same number."""
    payload = encode(message)
    head = {1: b"\xcc", 2: b"\xcd", 4: b"\xce", 8: b"\xcf"}[size]
    decoders(payload[:1] + head + payload[1:2].rjust(size, b"\0") + payload[2:])


@pytest.mark.parametrize("size", [0, 15, 16, 255, 256, 65535, 65536])
def test_sizes_at_which_the_form_changes(size: int) -> None:
    """Lengths of bytes and of lists."""
    for operations in ((b"x" * size,), (b"x",) * min(size, 4096)):
        payload = encode(Request(b"c" * 32, size, 2**32 + size, operations))
        decoders(payload)
        decoders(encode_envelope(Envelope(payload, b"a" * min(size, 2048), operations)))
        decoders(encode_batch(Batch(size, operations[:1024])))


@settings(deadline=None)
@given(texts, keys, st.lists(texts, max_size=3).map(tuple))
@example(b"x" * 1000, [b"k" * 32, b"", b"l" * 32, b"m" * 32, b"n" * 32], ())
def test_seals_are_the_same(payload: bytes, keys: list[bytes], attachments: tuple[bytes, ...]) -> None:
    """A MAC for each key, zeros for an empty one; and each MAC holds under its own key alone."""
    import quorate_native

    macs = [_mac(key, payload) if key else bytes(16) for key in keys]
    assert quorate_native.seal(payload, keys, attachments) == msgspec.msgpack.encode(
        Envelope(payload, b"".join(macs), attachments)
    )
    for key, mac in zip(keys, macs, strict=True):
        assert quorate_native.is_authentic(key, payload, mac) == bool(key)
        assert not quorate_native.is_authentic(key, payload, mac[:-1])
        assert not quorate_native.is_authentic(key, payload + b"x", mac)
        assert not key or quorate_native.seal_for_one(payload, key) == encode_envelope(Envelope(payload, mac))
