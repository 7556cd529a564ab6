"""The records of a link: fixed vectors, libsodium as a judge, and the extension against Python."""

import hmac
import random
from hashlib import sha256
from itertools import pairwise

import pytest
from nacl.bindings import crypto_aead_aes256gcm_encrypt

from quorate import native
from quorate.net.cipher import PLAIN_BYTES_MAX, RECORDS_PER_KEY, Cipher, InvalidRecord, LinkKeys, derive_keys
from quorate.net.framing import frame
from support.needs import NO_NATIVE
from support.net.interception import EDITS
from support.net.native_end import NativeEnd

KEYS = LinkKeys(bytes(range(32)), bytes(range(32, 64)))
PEERS_KEYS = LinkKeys(*reversed(KEYS))
VECTORS = {
    0: "0000001b0ebcb5d9c459eccf69dccccdcc6f5dc522c4b7857bcc13a32151da",
    1: "0000001b15d6bffb35815f6c6f5a3482721a7bde20d0a4d2f85989e52e535d",
    RECORDS_PER_KEY - 1: "0000001ba1e6af6c897bf86547f94615d0b1ba8e31747d5cdedbcb5f6b47cc",
    RECORDS_PER_KEY: "0000001bba326de5fbf8e61c42c34cf85b5fd84a4b6228b9ad2a5be4ffc0c6",
}
"""By their number, records that carry the frame `quorate` under the first of `KEYS`."""


class PythonEnd:
    """`NativeEnd` in Python."""

    def __init__(self, keys):
        self._cipher = Cipher(keys)

    def send(self, payload):
        return self._cipher.encrypt(frame(payload))

    def receive(self, data):
        return b"".join(self._cipher.decrypt(data))


@pytest.fixture(params=["python", "native"])
def make_end(request):
    if request.param == "python":
        yield PythonEnd
        return
    if not native.is_used:
        pytest.skip(NO_NATIVE)
    ends = []
    yield lambda keys: ends.append(NativeEnd(keys)) or ends[-1]
    for end in ends:
        end.close()


def test_records_equal_the_fixed_vectors_also_after_a_new_key(make_end):
    sender, receiver = make_end(KEYS), make_end(PEERS_KEYS)

    records = [sender.send(b"quorate") for _ in range(RECORDS_PER_KEY + 1)]

    assert {number: records[number].hex() for number in VECTORS} == VECTORS
    assert receiver.receive(b"".join(records)) == frame(b"quorate") * len(records)


def test_the_vectors_are_noises_transport_messages_as_libsodium_makes_them():
    def encrypt(key, nonce, data):
        return crypto_aead_aes256gcm_encrypt(data, None, bytes(4) + nonce.to_bytes(8, "big"), key)

    keys = KEYS.sending, encrypt(KEYS.sending, 2**64 - 1, bytes(32))[:32]
    for number, vector in VECTORS.items():
        assert frame(encrypt(keys[number // RECORDS_PER_KEY], number, frame(b"quorate"))).hex() == vector


def test_keys_follow_rfc_5869():
    secret, transcript = bytes(range(32)), b"both HELLOs and both PROOFs"
    extracted, info = hmac.digest(bytes(32), secret, "sha256"), b"quorate link records" + sha256(transcript).digest()
    first = hmac.digest(extracted, info + b"\x01", "sha256")

    assert derive_keys(secret, transcript) == (first, hmac.digest(extracted, first + info + b"\x02", "sha256"))


@pytest.mark.parametrize("seed", range(5))
def test_frames_of_any_size_arrive_in_any_chunks(make_end, seed):
    draw = random.Random(seed)
    sizes = [0, 1, PLAIN_BYTES_MAX - 4, PLAIN_BYTES_MAX - 3, *(draw.randrange(100_000) for _ in range(8))]
    payloads = [draw.randbytes(size) for size in sizes]
    sender, reference, receiver = make_end(KEYS), PythonEnd(KEYS), make_end(PEERS_KEYS)

    stream = b"".join(map(sender.send, payloads))
    cuts = [0, *sorted(draw.sample(range(len(stream)), 50)), len(stream)]
    received = b"".join(receiver.receive(stream[start:end]) for start, end in pairwise(cuts))

    assert stream == b"".join(map(reference.send, payloads))
    assert received == b"".join(map(frame, payloads))


@pytest.mark.parametrize("edit", EDITS)
def test_an_edited_stream_is_refused(make_end, edit):
    sender = PythonEnd(KEYS)

    with pytest.raises(InvalidRecord):
        make_end(PEERS_KEYS).receive(EDITS[edit](sender.send(b"one"), sender.send(b"two")))


def test_a_record_is_not_accepted_by_its_sender(make_end):
    end = make_end(KEYS)

    with pytest.raises(InvalidRecord):
        end.receive(end.send(b"reflected"))


@pytest.mark.parametrize("size", [0, 15])
def test_a_record_that_is_shorter_than_its_tag_is_refused(make_end, size):
    with pytest.raises(InvalidRecord):
        make_end(KEYS).receive(frame(bytes(size)))


def test_keys_are_not_shown():
    assert repr(KEYS) == "LinkKeys(…)"
