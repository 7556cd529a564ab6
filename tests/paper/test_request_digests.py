"""REQ-6: a large request is authenticated by its digest, once all replicas can check that."""

from __future__ import annotations

from hashlib import sha256
from itertools import product

import pytest
from msgspec.structs import replace

from quorate.auth.authenticator import VERIFIED_MAX, ClientAuthenticator, ReplicaAuthenticator
from quorate.auth.keys import PublicKey
from quorate.config import Settings
from quorate.core.replica import Replica
from quorate.errors import AuthenticationFailed
from quorate.messages import digests
from quorate.messages.access import RaiseStateFormat, encode_access
from quorate.messages.codec import Envelope, decode_envelope, encode, encode_batch, encode_envelope
from quorate.messages.protocol import Batch, Commit, Prepare, PrePrepare, Request
from quorate.messages.reads import Read
from quorate.native.replica import CompiledReplica
from support.core import group as groups
from support.core.compiled import BOTH_RULES
from support.core.group import Group, configuration_of, key_pair, total_of

LARGE = (b"add 1", b"?" * 2000)
POLICIES = pytest.mark.parametrize("policy", ["signature", "mac"])


def sealed(group: Group, session: int, timestamp: int, by_digest: bool, is_signed: bool = False) -> bytes:
    """Replicas also accept a large request that is authenticated directly, as stored batches may hold one."""
    with pytest.MonkeyPatch.context() as patch:
        if not by_digest:
            patch.setattr("quorate.auth.authenticator.DIRECT_BYTES_MAX", 1 << 30)
        return group.request(LARGE, session, timestamp, is_signed=is_signed)


def totals(group: Group) -> list[int]:
    return [total_of(service) for service in group.services]


def is_authentic(authenticator: ReplicaAuthenticator, frame: bytes) -> bool:
    try:
        authenticator.open(frame)
    except AuthenticationFailed:
        return False
    return True


def raise_format(group: Group) -> None:
    group.submit(group.request((encode_access(RaiseStateFormat(3)),), 0, 2))


@pytest.fixture
def older(monkeypatch: pytest.MonkeyPatch) -> None:
    """Groups begin with format 2 of the state, so replicas of an older version may be among them."""
    monkeypatch.setattr(groups, "configuration_of", lambda *args: replace(configuration_of(*args), state_format=2))


def test_req_6_the_signature_is_of_the_domain_a_byte_and_the_digest() -> None:
    configuration, client = configuration_of(4), key_pair(200)
    request = Request(client.public_key, 1, 1, LARGE)
    authentication = decode_envelope(ClientAuthenticator(client, configuration).seal(request)).authentication
    signed = configuration.domain() + b"\xc1" + sha256(b"quorate request" + encode(request)).digest()
    assert authentication == client.sign(signed) + b"\x02"


def test_req_6_small_requests_keep_the_signature_of_the_bytes() -> None:
    configuration, client, operations = configuration_of(4), key_pair(200), (b"add 1",)
    request = Request(client.public_key, 1, 1, operations)
    authentication = decode_envelope(ClientAuthenticator(client, configuration).seal(request)).authentication
    assert authentication == client.sign(configuration.domain() + encode(request))


@BOTH_RULES
@POLICIES
@pytest.mark.parametrize("replicas", [4, 7])
@pytest.mark.parametrize("is_separate", [True, False])
def test_req_6_every_form_is_executed(rules, policy, replicas, is_separate) -> None:
    group = Group(replicas, Settings(request_authentication=policy, separate_requests=is_separate), rules=rules)
    session = group.open_session()
    for timestamp, (by_digest, is_signed) in enumerate(product([False, True], repeat=2), 1):
        frame = sealed(group, session, timestamp, by_digest, is_signed)
        assert group.authenticators[1].open(frame).is_by_digest == by_digest
        assert group.authenticators[1].is_signed_request(frame) == (is_signed or policy == "signature")
        group.submit(frame, *(() if is_separate else (0,)))
    assert totals(group) == [4] * replicas


@BOTH_RULES
@POLICIES
@pytest.mark.parametrize("replicas", [4, 7])
def test_req_6_no_form_passes_for_another_nor_for_another_request(rules, policy, replicas) -> None:
    """Also at a replica that remembers the true ones."""
    group = Group(replicas, Settings(request_authentication=policy), rules=rules)
    session, client = group.open_session(), group.clients[0].client_id
    other = encode(Request(client, session, 1, (b"add 2", LARGE[1])))
    for by_digest, is_signed in product([False, True], repeat=2):
        frame = sealed(group, session, 1, by_digest, is_signed)
        payload, true = decode_envelope(frame).payload, decode_envelope(frame).authentication
        assert is_authentic(group.authenticators[1], frame)
        is_native = group.replicas[1].take(frame, None, client, group.now, group.wall)
        assert is_native or rules is Replica
        proof = true[: len(true) // 16 * 16]
        # An unmarked vector of MACs may have anything behind it.
        marks = [b"\x02", b"\x03"] if policy == "mac" and true == proof else [b"", b"\x01", b"\x02", b"\x03"]
        forged = [Envelope(payload, proof + mark) for mark in marks if proof + mark != true]
        for envelope in (*forged, Envelope(other, true)):
            assert not is_authentic(group.authenticators[1], encode_envelope(envelope))
            assert not group.replicas[1].take(encode_envelope(envelope), None, client, group.now, group.wall)


@BOTH_RULES
def test_req_6_macs_of_a_digest_do_not_count_where_requests_are_signed(rules) -> None:
    group, with_macs = Group(rules=rules), Group(settings=Settings(request_authentication="mac"))
    frame = sealed(with_macs, group.open_session(), 1, by_digest=True)
    assert not is_authentic(group.authenticators[1], frame)
    assert not group.replicas[1].take(frame, None, group.clients[0].client_id, group.now, group.wall)


def test_req_6_only_requests_are_authenticated_by_their_digest() -> None:
    group = Group(settings=Settings(request_authentication="mac"))
    payload = encode(Read(group.clients[0].client_id, 1, LARGE))
    for is_signed in (False, True):
        envelope = Envelope(payload, group.clients[0].forms.authenticate(payload, is_signed))
        assert not is_authentic(group.authenticators[1], encode_envelope(envelope))


@BOTH_RULES
@POLICIES
@pytest.mark.usefixtures("older")
def test_req_6_before_the_upgrade_a_digest_starts_no_timer_and_afterwards_it_counts(rules, policy) -> None:
    group = Group(settings=Settings(request_authentication=policy), rules=rules)
    session = group.open_session()
    frame = sealed(group, session, 1, by_digest=True)
    group.submit(frame)
    assert [len(group.core(number).waiting) for number in range(4)] == [0] * 4
    assert totals(group) == [0] * 4
    raise_format(group)
    group.submit(frame)
    group.submit(sealed(group, session, 2, by_digest=False))
    assert totals(group) == [2] * 4


@BOTH_RULES
@pytest.mark.usefixtures("older")
def test_req_6_before_the_upgrade_no_backup_votes_for_a_digest(rules) -> None:
    group = Group(rules=rules)
    frame = sealed(group, group.open_session(), 1, by_digest=True)
    digest = digests.batch_digest(group.wall, [group.authenticators[0].open(frame).digest])
    group.say(0, PrePrepare(0, 2, digest, 0), attachments=(encode_batch(Batch(group.wall, (frame,))),))
    assert not [message for _, message in group.sent if isinstance(message, Prepare) and message.digest == digest]
    assert group.core(1).parked == {2}


@BOTH_RULES
@pytest.mark.usefixtures("older")
def test_req_6_backups_that_execute_the_upgrade_late_catch_up_in_the_same_view(rules) -> None:
    group = Group(rules=rules)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: receiver == 0 or not isinstance(message, Commit)
    raise_format(group)
    assert [group.core(number).tables.state_format for number in range(4)] == [3, 2, 2, 2]
    group.submit(sealed(group, session, 1, by_digest=True))
    group.reaches = lambda sender, receiver, message: True
    group.advance(3000)
    assert totals(group) == [1] * 4
    assert [group.core(number).view for number in range(4)] == [0] * 4


@BOTH_RULES
def test_req_6_a_new_cluster_takes_digests_also_with_the_state_of_an_old_backup(rules) -> None:
    group = Group(rules=rules)
    for number in range(4):
        group.core(number).tables.state_format = 2
    group.submit(sealed(group, group.open_session(), 1, by_digest=True))
    assert totals(group) == [1] * 4


@BOTH_RULES
@pytest.mark.parametrize("is_separate", [True, False])
def test_python_hashes_and_verifies_once_at_each_replica(rules, is_separate, monkeypatch) -> None:
    group = Group(settings=Settings(separate_requests=is_separate), rules=rules)
    frame = sealed(group, group.open_session(), 1, by_digest=True)
    hashed, verified, verify = [], [], PublicKey.verify
    monkeypatch.setattr(digests, "sha256", lambda data: hashed.append(data) or sha256(data))
    monkeypatch.setattr(PublicKey, "verify", lambda *args: verified.append(args) or verify(*args))
    group.submit(frame, *(() if is_separate else (0,)))
    assert totals(group) == [1] * 4
    # The group opens what a client sends. The native core does the rest by itself.
    expected = 1 if issubclass(rules, CompiledReplica) and not is_separate else 4
    assert (hashed.count(b"quorate request"), len(verified)) == (expected, expected)
    for authenticator in group.authenticators[:expected]:
        authenticator.open(frame)
    assert len(verified) == expected


def test_the_signatures_that_are_remembered_are_bounded(monkeypatch) -> None:
    group = Group()
    monkeypatch.setattr(PublicKey, "verify", lambda *args: True)
    for timestamp in range(VERIFIED_MAX + 1):
        payload = encode(Request(group.clients[0].client_id, 1, timestamp, (b"",)))
        group.authenticators[0].open(encode_envelope(Envelope(payload, bytes(64))))
    assert 0 < len(group.authenticators[0]._verified) <= VERIFIED_MAX
