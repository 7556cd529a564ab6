"""Compiled code takes in a signed request if libsodium would, or leaves it to Python."""

from __future__ import annotations

from hashlib import sha512
from itertools import accumulate, count

import pytest
from msgspec.structs import replace
from nacl.bindings import crypto_core_ed25519_add as add
from nacl.bindings import crypto_scalarmult_ed25519_base_noclamp as times_base

from quorate.auth.authenticator import ClientAuthenticator, ReplicaAuthenticator
from quorate.auth.keys import PublicKey
from quorate.config import ClientEntry
from quorate.core.replica import Replica
from quorate.messages.codec import Envelope, decode_envelope, encode, encode_envelope
from quorate.messages.protocol import Request
from quorate.services.counter import CounterService
from support.core.group import configuration_of, drawn, key_pair
from support.needs import needs_native

pytestmark = needs_native
CLIENT = key_pair(200)
BASE_POINT = b"\x58" + b"\x66" * 31
"""The signature of somebody whose key is the neutral element, for every message: R is the base point, and S is 1."""
ONE = (1).to_bytes(32, "little")
P = 2**255 - 19
ORDER = 2**252 + 27742317777372353535851937790883648493
OF_ORDER_8 = bytes.fromhex("c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a")
SMALL = list(accumulate([ONE] + [OF_ORDER_8] * 7, add))
"""All points of small order: that of order 8 times 0 to 7."""
UNUSUAL = [(y | sign << 255).to_bytes(32, "little") for y in (P, P + 1, 1, P - 1) for sign in (1, 0) if y >= P or sign]
"""The other ways to write some of them."""
BUSY, VERIFIED_MAX, PRECOMPUTED_MAX = 16, 4096, 128
"""As in `signatures.rs`."""


def replica_with(*clients: bytes) -> Replica:
    """A replica that these clients may use."""
    from quorate.native.replica import replica_for

    configuration = configuration_of(4)
    entries = tuple(ClientEntry(f"odd-{place}", key.hex()) for place, key in enumerate(clients))
    configuration = replace(configuration, clients=(*configuration.clients, *entries))
    authenticator = ReplicaAuthenticator(0, key_pair(1), configuration)
    return replica_for(configuration, authenticator, replica_id=0, service=CounterService(), entropy=drawn())


def is_taken(replica: Replica, client: bytes, frame: bytes) -> bool:
    return replica.take(frame, None, client, 1_000_000, 1_000_000)


def request_of(client: bytes, timestamp: int = 1) -> Request:
    return Request(client, 5, timestamp, (b"add 1",))


def test_a_signed_request_is_taken_in():
    frame = ClientAuthenticator(CLIENT, configuration_of(4)).seal(request_of(CLIENT.public_key))
    assert is_taken(replica_with(), CLIENT.public_key, frame)


def test_whoever_changes_a_byte_is_not_believed():
    frame = ClientAuthenticator(CLIENT, configuration_of(4)).seal(request_of(CLIENT.public_key))
    envelope = decode_envelope(frame)
    payload, signature = envelope.payload, envelope.authentication
    replica = replica_with()
    for place in range(len(signature)):
        changed = bytearray(signature)
        changed[place] ^= 1
        assert not is_taken(replica, CLIENT.public_key, encode_envelope(Envelope(payload, bytes(changed))))
    longer = payload[:-1] + bytes([payload[-1] ^ 1])
    assert not is_taken(replica, CLIENT.public_key, encode_envelope(Envelope(longer, signature)))
    assert not is_taken(replica, CLIENT.public_key, encode_envelope(Envelope(payload, signature[:-1])))


@pytest.mark.parametrize("key", [1, P + 1, P - 1, 0, P, 1 << 255 | 1], ids=hex)
def test_nobody_signs_with_a_key_that_everybody_has(key):
    """Keys of small order, some of them written in an unusual way: for the first two this signature fits everything."""
    client = key.to_bytes(32, "little")
    payload = encode(request_of(client))
    domain = ReplicaAuthenticator(0, key_pair(1), configuration_of(4)).domain
    assert not PublicKey(client).verify(domain + payload, BASE_POINT + ONE)
    assert not is_taken(replica_with(client), client, encode_envelope(Envelope(payload, BASE_POINT + ONE)))


def scalar(number: int) -> bytes:
    return number.to_bytes(32, "little")


def odd_signatures(secret: int, twist: int, client: bytes, message: bytes):
    """What the owner of the key `secret * B + SMALL[twist]` can make, each with whether it is strictly valid."""
    nonce = int.from_bytes(sha512(message).digest(), "little") % ORDER
    honest = times_base(scalar(nonce))
    choices = [(add(honest, small), nonce, place) for place, small in enumerate(SMALL)]
    for point, own_nonce, place in choices + [(small, 0, None) for small in SMALL + UNUSUAL]:
        k = int.from_bytes(sha512(point + client + message).digest(), "little") % ORDER
        s = (own_nonce + k * secret) % ORDER
        holds = place is not None and (place + k * twist) % 8 == 0
        yield point + scalar(s), holds
        if holds:
            yield from ((point + scalar(other), False) for other in (s + ORDER, s + 8 * ORDER, s | 1 << 255, s ^ 1))


@pytest.mark.parametrize("twist", range(8))
def test_nothing_is_taken_that_libsodium_refuses(twist):
    """First as for any key, and then with the multiples of a busy one."""
    secret = 3**150 + twist
    client = add(times_base(scalar(secret)), SMALL[twist])
    replica, judge = replica_with(client), PublicKey(client)
    domain = ReplicaAuthenticator(0, key_pair(1), configuration_of(4)).domain
    taken, timestamps = 0, count(1)
    while taken < 3 * BUSY:
        payload = encode(request_of(client, next(timestamps)))
        for signature, holds in odd_signatures(secret, twist, client, domain + payload):
            assert is_taken(replica, client, encode_envelope(Envelope(payload, signature))) == holds
            assert not holds or judge.verify(domain + payload, signature)
            taken += holds


def test_busy_clients_come_and_go_and_none_passes_for_another():
    pairs = [key_pair(number) for number in range(10, 10 + PRECOMPUTED_MAX + 10)]
    replica = replica_with(*(pair.public_key for pair in pairs))
    domain = ReplicaAuthenticator(0, key_pair(1), configuration_of(4)).domain
    for timestamp, pair in enumerate(pairs * (BUSY + 1) + pairs[-3:] * (VERIFIED_MAX // 2) + pairs, start=1):
        payload, client = encode(request_of(pair.public_key, timestamp)), pair.public_key
        if timestamp % 7 == 0:
            assert not is_taken(replica, client, encode_envelope(Envelope(payload, CLIENT.sign(domain + payload))))
        assert is_taken(replica, client, encode_envelope(Envelope(payload, pair.sign(domain + payload))))
