"""The compiled mailbox hands over what Python's authenticator would, and holds back only what decides nothing."""

from __future__ import annotations

import socket
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate import native
from quorate.auth.authenticator import ClientAuthenticator, ReplicaAuthenticator
from quorate.client.audit import Audit
from quorate.client.operation_queue import queue_of
from quorate.client.reads import Certificates
from quorate.client.votes import Ballot, Votes
from quorate.client.waiting import ClientLimits, Waiting
from quorate.config import Settings
from quorate.core.quorum import designated_of, quorums_of
from quorate.errors import QuorateError
from quorate.messages.digests import reply_digest
from quorate.messages.protocol import SEPARATE_BYTES, Outcome, Reply, Request
from quorate.messages.reads import Answer, Read, ReadReply
from support.needs import NO_NATIVE
from support.net.members import members_of

if not native.is_used:
    pytest.skip(NO_NATIVE, allow_module_level=True)

from quorate_native import Switchboard

MEMBERS = members_of(settings=Settings(request_authentication="mac"))
REPLICAS = [ReplicaAuthenticator(replica, MEMBERS.keys[replica], MEMBERS.configuration) for replica in range(4)]
CLIENT = MEMBERS.keys[4].public_key
SESSION, TIMESTAMP = 7, 1000
QUORUMS = quorums_of(4)


def mailbox_of(authenticator: ClientAuthenticator, needed: int = QUORUMS.quorum, quorum: int = QUORUMS.quorum) -> Any:
    mailbox = authenticator.mailbox(needed, quorum, SEPARATE_BYTES)
    assert mailbox is not None
    mailbox.expect(SESSION, TIMESTAMP)
    return mailbox


@pytest.fixture
def mailbox() -> Any:
    return mailbox_of(ClientAuthenticator(MEMBERS.keys[4], MEMBERS.configuration))


def reply(replica: int, timestamp: int = TIMESTAMP, results: Any = (b"+OK\r\n",), **fields: Any) -> Reply:
    values = {"view": 0, "client": CLIENT, "session": SESSION, "outcome": Outcome.EXECUTED, "is_tentative": True}
    return Reply(timestamp=timestamp, results=results, replica=replica, **(values | fields))


def sealed(*replies: Reply) -> list[bytes]:
    return [REPLICAS[one.replica].seal(one) for one in replies]


def carried_by(*operations: bytes, futures: list[Future[bytes]] | None = None) -> Any:
    """The operations of a message, and who gets their results."""
    queue = queue_of(MEMBERS.configuration, ClientLimits())
    for operation, future in zip(operations, futures or [Future[bytes]() for _ in operations], strict=True):
        queue.append(Waiting(operation, future, None))
    return queue.take()


def taken(
    answered: Any = (), lacking: Any = (), decisions: Any = (), replies: Any = (), disputed: Any = (), rest: Any = ()
) -> Any:
    for_requests = ([*answered], [*lacking], [*decisions], [*replies], [*disputed])
    return for_requests if any(for_requests) else None, None, [*rest]


def decision(*voters: int, results: Any = (b"+OK\r\n",), views: tuple[int, ...] = (0, 0, 0, 0)) -> Any:
    whole = [(voter, views[voter], True) for voter in voters]
    return (SESSION, TIMESTAMP, Outcome.EXECUTED, results, whole)


def test_a_quorum_that_says_the_same_decides(mailbox: Any) -> None:
    frames = sealed(*map(reply, range(4)))

    assert mailbox.take(frames[:2]) == taken()
    assert mailbox.take(frames[2:]) == taken(decisions=[decision(0, 1, 2)]), "the fourth is not needed any more"


def test_fewer_decide_if_they_have_committed() -> None:
    mailbox = mailbox_of(ClientAuthenticator(MEMBERS.keys[4], MEMBERS.configuration), QUORUMS.weak)

    assert mailbox.take(sealed(reply(1), reply(3, is_tentative=False))) == taken()
    assert mailbox.take(sealed(reply(0, is_tentative=False))) == taken(decisions=[decision(1, 3, 0)])


def test_the_same_replica_again_is_no_other_replica(mailbox: Any) -> None:
    assert mailbox.take(sealed(*[reply(0)] * 5, reply(1))) == taken()
    assert mailbox.take(sealed(reply(2))) == taken(decisions=[decision(0, 1, 2)])


def test_large_results_come_from_one_replica_and_their_digest_from_the_others(mailbox: Any) -> None:
    results = (b"x" * 300, None)
    digest = reply_digest(Outcome.EXECUTED, results)
    voters = [(0, 0, False), (1, 0, False), (2, 0, True)]
    frames = sealed(reply(0, results=digest), reply(1, results=digest), reply(2, results=results))

    assert mailbox.take(frames) == taken(decisions=[(SESSION, TIMESTAMP, Outcome.EXECUTED, results, voters)])


def test_the_rules_in_python_see_to_it_that_missing_results_come(mailbox: Any) -> None:
    replies = [reply(replica, results=bytes(32)) for replica in range(4)]

    assert mailbox.take(sealed(*replies)) == taken(replies=replies)


def test_nobody_gets_replies_to_a_request_that_has_its_result(mailbox: Any) -> None:
    mailbox.finish(SESSION)
    assert mailbox.take(sealed(*map(reply, range(4)))) == taken()

    mailbox.expect(SESSION, TIMESTAMP + 1)
    assert mailbox.take(sealed(*map(reply, range(4)))) == taken()


def test_an_audited_request_needs_no_python_while_its_replies_are_alike(mailbox):
    mailbox.audit(SESSION, TIMESTAMP)

    assert mailbox.take(sealed(*map(reply, range(3)))) == taken(decisions=[decision(0, 1, 2)])
    assert mailbox.take(sealed(reply(3), reply(0, is_tentative=False))) == taken()


@pytest.mark.parametrize("liar", range(4))
def test_the_audit_names_a_replica_that_lies_early_or_late(mailbox, liar):
    audit = Audit(4, 0)
    audit.begin(SESSION, TIMESTAMP, 0)
    mailbox.audit(SESSION, TIMESTAMP)
    for replica in range(4):
        if replica == 3:
            mailbox.expect(SESSION, TIMESTAMP + 1)  # the client has gone on
        for_requests, _, _ = mailbox.take(sealed(reply(replica, results=(b"lie" if replica == liar else b"truth",))))
        for one in for_requests[-1] if for_requests else ():
            audit.receive(one)

    assert audit.counts == {liar: 1}


def test_a_forged_reply_accuses_nobody(mailbox):
    mailbox.audit(SESSION, TIMESTAMP)
    mailbox.take(sealed(*map(reply, range(3))))

    assert mailbox.take([REPLICAS[0].seal(reply(3, results=(b"lie",)))]) == taken()


def test_what_waits_is_released_for_whoever_cannot_wait(mailbox: Any) -> None:
    mailbox.take(sealed(reply(0), reply(1)))

    assert mailbox.release() == [reply(0), reply(1)]
    assert mailbox.release() == []
    assert mailbox.take(sealed(reply(2))) == taken(replies=[reply(2)])


def test_a_liar_fills_no_memory(mailbox: Any) -> None:
    mailbox.take(sealed(*[reply(0, results=(b"%d" % lie,)) for lie in range(200)]))

    assert [int(one.results[0]) for one in mailbox.release()] == [196, 197, 198, 199]


@pytest.mark.parametrize("authentication", ["mac", "signature"])
def test_a_request_that_is_launched_is_the_same_and_its_callers_get_the_results(authentication: Any) -> None:
    members = members_of(settings=Settings(request_authentication=authentication))
    authenticator = ClientAuthenticator(members.keys[4], members.configuration)
    replicas = [ReplicaAuthenticator(replica, members.keys[replica], members.configuration) for replica in range(4)]
    mailbox = authenticator.mailbox(QUORUMS.quorum, QUORUMS.quorum, SEPARATE_BYTES)
    assert mailbox is not None
    links, peers = Switchboard(), []
    for replica in range(2):
        here, there = socket.socketpair()
        here.setblocking(False)
        peers.append(there)
        links.admit(here.detach(), replica, bytes(32), (1 << 20, 1 << 20, 1 << 20), (1e9, 1e9, 1.0))

    futures = [Future[bytes](), Future[bytes]()]
    carried = carried_by(b"one", b"x" * 1000, futures=futures)
    futures[1].set_result(b"its caller has given up")
    assert mailbox.launch(links, (SESSION, TIMESTAMP, 0), 0, False, carried)
    request = Request(CLIENT, SESSION, TIMESTAMP, (b"one", b"x" * 1000))
    expected = authenticator.seal(request)
    for peer in peers:  # it is large, so all get it
        assert peer.recv(1 << 16) == len(expected).to_bytes(4, "big") + expected
        peer.close()
    assert not mailbox.launch(links, (SESSION, TIMESTAMP, 0), 2, False, carried), "there is no link to that primary"

    frames = [replicas[replica].seal(reply(replica, results=(b"1", b"2"))) for replica in range(4)]
    assert mailbox.take(frames) == taken(answered=[SESSION])
    assert [future.result() for future in futures] == [b"1", b"its caller has given up"]


@pytest.mark.parametrize(
    "fields", [{"view": 1}, {"results": (None,)}, {"results": ()}, {"outcome": Outcome.SESSION_CLOSED}]
)
def test_callers_hear_from_the_rules_what_is_no_ordinary_answer(mailbox: Any, fields: dict[str, Any]) -> None:
    future = Future[bytes]()
    mailbox.launch(Switchboard(), (SESSION, TIMESTAMP, 0), 0, False, carried_by(b"x", futures=[future]))
    frames = sealed(*[reply(replica, **fields) for replica in range(3)])

    (answered, lacking, decisions, replies, _), *nothing = mailbox.take(frames)
    assert (answered, lacking, len(decisions), replies, nothing) == ([], [], 1, [], [None, []])
    assert not future.done()


def test_callers_wait_for_the_replica_that_sends_the_results_if_it_has_not_answered(mailbox: Any) -> None:
    results = (b"x" * 300,)
    designated = designated_of(CLIENT, SESSION, TIMESTAMP, 4)
    whole = reply(designated, results=results)
    digests = [reply(replica, results=reply_digest(Outcome.EXECUTED, results)) for replica in range(4)]
    first = [one for one in digests if one.replica != designated]
    future = Future[bytes]()
    mailbox.launch(Switchboard(), (SESSION, TIMESTAMP, 0), 0, False, carried_by(b"x", futures=[future]))

    assert mailbox.take(sealed(*first)) == taken(lacking=[SESSION])
    assert mailbox.take(sealed(whole)) == taken(answered=[SESSION])
    assert future.result() == results[0]

    mailbox.launch(Switchboard(), (SESSION, TIMESTAMP, 0), 0, False, carried_by(b"x"))
    assert mailbox.take(sealed(digests[designated], *first)) == taken(replies=[digests[designated], *first]), (
        "it has answered, and does not send them"
    )


@pytest.mark.parametrize(
    "change",
    [
        lambda frame: frame[:-3] + bytes([frame[-3] ^ 1]) + frame[-2:],
        lambda frame: b"\x92" + frame[1:],
        lambda frame: frame[:-1],
        lambda frame: sealed(reply(0, client=MEMBERS.keys[5].public_key))[0],
        lambda frame: sealed(reply(0, session=8))[0],
        lambda frame: sealed(reply(0, timestamp=TIMESTAMP + 1))[0],
    ],
)
def test_what_is_not_authentic_or_not_expected_is_left_to_python(
    mailbox: Any, change: Callable[[bytes], bytes]
) -> None:
    frame = change(sealed(reply(0))[0])

    assert mailbox.take([frame]) == taken(rest=[frame])


def test_new_keys_of_a_replica_replace_the_old_ones() -> None:
    authenticator = ClientAuthenticator(MEMBERS.keys[4], MEMBERS.configuration)
    mailbox = mailbox_of(authenticator)
    renewed = ReplicaAuthenticator(0, MEMBERS.keys[0], MEMBERS.configuration)
    authenticator.learn(0, renewed.greet_clients(b"k" * 32))
    old, new = sealed(reply(0))[0], renewed.seal(reply(0))

    assert mailbox.take([old, new]) == taken(rest=[old])
    assert mailbox.release() == [reply(0)]


replies = st.builds(
    reply,
    st.integers(0, 3),
    st.integers(TIMESTAMP - 1, TIMESTAMP + 1),
    st.binary(min_size=32, max_size=32) | st.lists(st.none() | st.binary(max_size=40), max_size=20).map(tuple),
    view=st.integers(0, 2**63 - 1),
    outcome=st.integers(0, 15),
    is_tentative=st.booleans(),
)


@given(st.lists(replies, max_size=4), st.lists(st.tuples(st.integers(0), st.integers(0, 255)), max_size=2))
def test_it_opens_what_python_opens_and_nothing_else(sent: list[Reply], damages: list[tuple[int, int]]) -> None:
    authenticator = ClientAuthenticator(MEMBERS.keys[4], MEMBERS.configuration)
    mailbox = mailbox_of(authenticator, 5, 5)  # nothing is decided, and four replies of each replica are kept
    frames = sealed(*sent)
    for place, value in damages:
        if frames:
            damaged = bytearray(frames[place % len(frames)])
            damaged[place % len(damaged)] = value
            frames[place % len(frames)] = bytes(damaged)

    _, _, rest = mailbox.take(frames)
    opened = mailbox.release()

    def opens(frame: bytes) -> Any:
        try:
            return authenticator.open(frame)
        except QuorateError:
            return None

    expected = [message for message in map(opens, frames) if message and message.timestamp == TIMESTAMP]
    assert opened == expected
    assert all((message := opens(frame)) is None or message.timestamp > TIMESTAMP for frame in rest)


LARGE = (b"x" * 300,)
alike = st.builds(
    reply,
    st.integers(0, 3),
    results=st.sampled_from([(b"a",), (b"b",), LARGE, reply_digest(Outcome.EXECUTED, LARGE)]),
    view=st.integers(0, 1),
    is_tentative=st.booleans(),
)


@given(st.lists(alike, max_size=8), st.booleans())
def test_it_decides_as_the_rules_do_or_leaves_the_replies_to_them(sent: list[Reply], has_read_only_path: bool) -> None:
    votes = Votes(QUORUMS, has_read_only_path)
    mailbox = mailbox_of(ClientAuthenticator(MEMBERS.keys[4], MEMBERS.configuration), votes.replies_needed())
    for one in sent:
        votes.take(one)
        for_requests, _, rest = mailbox.take(sealed(one))
        answered, lacking, decisions, handed_over, _ = for_requests or ([], [], [], [], [])
        assert (answered, lacking, rest) == ([], [], [])
        if decisions:
            [(_, _, outcome, results, _)] = decisions
            assert votes.agreed() in (Ballot(outcome, results), reply_digest(outcome, results))
            return
        assert votes.certified() is None
        assert bool(handed_over) == (votes.agreed() is not None)
        if handed_over:
            return


NONCE, QUESTIONS = 99, 2
answers = st.none() | st.builds(Answer, st.sampled_from([b"a", b"b"]), st.integers(0, 3))
read_replies = st.builds(
    lambda replica, number, said: ReadReply(CLIENT, NONCE, number, said, replica),
    st.integers(0, 3),
    st.integers(0, 4),
    st.tuples(answers, answers) | st.tuples(answers),
)


@given(st.lists(read_replies, max_size=6))
def test_reads_have_the_results_that_the_rules_find_or_are_left_to_them(sent: list[ReadReply]) -> None:
    authenticator = ClientAuthenticator(MEMBERS.keys[4], MEMBERS.configuration)
    mailbox = mailbox_of(authenticator)
    futures = [Future[bytes]() for _ in range(QUESTIONS)]
    mailbox.ask(Switchboard(), NONCE, carried_by(b"?", b"?", futures=futures))
    certificates = Certificates(QUORUMS)
    for one in sent:
        certificates.take(one)
        for_requests, for_reads, rest = mailbox.take([REPLICAS[one.replica].seal(one)])
        assert (for_requests, rest) == (None, [])
        certified = [certificates.certified(place) for place in range(QUESTIONS)]
        if for_reads is None:
            assert None in certified
            assert len(certificates) < QUORUMS.quorum
            assert len(certificates) < 2 or not any(map(certificates.is_hopeless, range(QUESTIONS)))
            continue
        answered, left = for_reads
        if answered:
            assert (answered, left) == ([NONCE], [])
            assert [future.result() for future in futures] == certified
            assert mailbox.take([REPLICAS[3].seal(one)]) == taken(), "nobody needs further answers"
        else:
            assert {reply.replica: reply for reply in left} == certificates._replies
            assert None in certified
        return


def test_a_read_is_the_same_and_its_answers_are_released() -> None:
    authenticator = ClientAuthenticator(MEMBERS.keys[4], MEMBERS.configuration)
    mailbox = mailbox_of(authenticator)
    here, there = socket.socketpair()
    here.setblocking(False)
    links = Switchboard()
    links.admit(here.detach(), 1, bytes(32), (1 << 20, 1 << 20, 1 << 20), (1e9, 1e9, 1.0))
    mailbox.ask(links, NONCE, carried_by(b"?"))
    expected = authenticator.seal_read(Read(CLIENT, NONCE, (b"?",)))
    assert there.recv(1 << 16) == len(expected).to_bytes(4, "big") + expected
    there.close()

    one = ReadReply(CLIENT, NONCE, 5, (Answer(b"!", 4),), 2)
    frame = REPLICAS[2].seal(one)
    assert mailbox.take([frame[:-1] + b"\x00", frame]) == taken(rest=[frame[:-1] + b"\x00"])
    assert mailbox.release_reads() == [one]
    assert mailbox.take([frame]) == taken(rest=[frame])


def test_python_is_called_only_when_something_is_decided(mailbox: Any) -> None:
    here, there = socket.socketpair()
    here.setblocking(False)
    links = Switchboard()
    links.admit(here.detach(), 1, bytes(32), (1 << 20, 1 << 20, 1 << 20), (1e9, 1e9, 1.0))
    calls: list[Any] = []
    for frame in sealed(*map(reply, range(4))):
        there.sendall(len(frame).to_bytes(4, "big") + frame)
        mailbox.wake(links, 256, lambda *came: calls.append(came))
    assert calls == [taken(decisions=[decision(0, 1, 2)])]

    there.close()
    mailbox.wake(links, 256, lambda *came: calls.append(came))
    assert calls[1:] == [taken()], "the link has ended"
