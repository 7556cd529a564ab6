"""Accounts and the throttle, with a replica whose work takes simulated time."""

from __future__ import annotations

from collections import Counter
from types import SimpleNamespace

import pytest

from quorate.core.meter import AWAIT, READ, REQUEST, Meter
from quorate.messages.codec import Envelope, encode, encode_envelope
from quorate.messages.digests import request_digest
from quorate.messages.proofs import Attest, FetchEvidence
from quorate.messages.protocol import Inspect, Request
from quorate.messages.reads import Await, Read
from quorate.runtime import accounts, throttle
from quorate.runtime.accounts import WINDOW, Accounts
from quorate.runtime.throttle import Throttle

A, B = b"a" * 32, b"b" * 32
SECOND = 1_000_000
A_REQUEST = Request(A, 1, 1, (b"write",))


def frame_of(message):
    return encode_envelope(Envelope(encode(message), b""))


class Caller:
    """A link whose messages have ten operations and take *work*. It pauses after each answer."""

    def __init__(self, key, work, pause=0, in_flight=1):
        self.peer, self.round_trip = SimpleNamespace(public_key=key), None
        self.work, self.pause, self.due = work, pause, [0] * in_flight
        self.advice = []
        self.send = self.advice.append


class Replica:
    def __init__(self):
        self.now, self.proposed, self.meter = SECOND, [], Meter()
        self.throttle = Throttle(self.meter, lambda key, _, link: link, lambda: self.proposed, lambda key, limit: limit)

    def serve(self, key, link, work, kind=READ):
        self.now += work
        self.meter.charges.append((key, kind, link, 10, work - 10 * throttle.OPERATION_OVERHEAD))
        self.throttle.settle(self.now)

    def run(self, *callers):
        """By caller its share of the next two seconds."""
        began, used, frame = self.now, Counter(), frame_of(A_REQUEST)
        while self.now < began + 2 * SECOND:
            arrived = []
            for caller in callers:
                while caller.due and caller.due[0] <= self.now:
                    caller.due.pop(0)
                    arrived.append((caller, frame))
            for caller, _ in self.throttle.admit(arrived, self.now):
                self.serve(caller.peer.public_key, caller, caller.work)
                used[caller] += caller.work
                caller.due.append(self.now + caller.pause)
            due = [caller.due[0] for caller in callers if caller.due]
            self.now = max(self.now, min([*due, self.throttle.next_release(self.now) or self.now + SECOND]))
        return {caller: used[caller] / (self.now - began) for caller in callers}

    def shares(self, *callers):
        self.run(*callers)
        return self.run(*callers)


def light(key=B):
    return Caller(key, 50, pause=10_000)


def in_debt():
    """A replica, and a link of key A that has to wait."""
    replica, heavy = Replica(), Caller(A, 0)
    for _ in range(3):
        replica.serve(B, None, 50)
        replica.serve(A, heavy, 50_000)
    return replica, heavy


def test_a_client_alone_gets_everything():
    replica, heavy = Replica(), Caller(A, 2000)
    assert replica.shares(heavy) == {heavy: 1}
    assert (heavy.advice, replica.throttle.held_messages) == ([], 0)


@pytest.mark.parametrize("key", [A, B], ids=["same key", "other key"])
@pytest.mark.parametrize("in_flight", [1, throttle.FLOOD_FRAMES])
def test_a_heavy_connection_gets_a_third_until_it_is_alone_again(key, in_flight):
    replica, heavy, other = Replica(), Caller(A, 3000, in_flight=in_flight), light(key)
    shares = replica.shares(heavy, other)
    assert shares[heavy] == pytest.approx(1 / 3, abs=0.02)
    assert shares[other] > 50 / 13_100, "it waits for one message at most"
    assert (heavy.advice[-1], other.advice) == (round(throttle.QUANTUM / 300), [])
    assert replica.throttle.held_messages > 100
    assert replica.throttle.accounts.busiest(1)[0][0] == A
    assert replica.run(heavy)[heavy] > 0.95
    assert not replica.meter.throttled


@pytest.mark.parametrize("work", [60_000, 200_000, 500_000])
def test_calls_that_outlast_the_activity_of_others_get_a_third_too(work):
    replica, heavy, other = Replica(), Caller(A, work), light()
    shares = [replica.run(heavy, other)[heavy] for _ in range(20)]
    assert sum(shares[2:]) / 18 == pytest.approx(1 / 3, abs=0.05)
    assert replica.shares(heavy)[heavy] > 0.95


def test_a_flood_gets_a_ninth_until_it_is_alone_again():
    replica, flood = Replica(), Caller(A, 3000, in_flight=30)
    assert replica.shares(flood, light())[flood] == pytest.approx(1 / 9, abs=0.02)
    assert replica.shares(flood)[flood] > 0.95


def test_heavy_connections_share_their_third_by_work():
    small, large = Caller(A, 1000), Caller(A, 8000)
    shares = Replica().shares(small, large, light())
    assert [shares[small], shares[large]] == pytest.approx([1 / 6, 1 / 6], abs=0.03)


def test_a_moderate_connection_does_not_wait_with_a_heavy_one():
    replica, heavy, moderate = Replica(), Caller(A, 2000), Caller(B, 300, pause=2500)
    assert replica.shares(heavy, moderate, light())[moderate] > accounts.HEAVY_CONNECTION
    assert list(replica.throttle.accounts.heavy_connections) == [heavy]


def test_many_connections_gain_a_key_nothing():
    crowd = [Caller(A, 1000) for _ in range(50)]
    shares = Replica().shares(*crowd, light())
    assert sum(shares[caller] for caller in crowd) == pytest.approx(1 / 3, abs=0.03)


def test_reconnecting_gains_a_key_nothing():
    replica = Replica()
    for _ in range(10):
        replica.serve(B, None, 50)
        replica.serve(A, link := Caller(A, 0), 40_000)
        replica.throttle.discard(link)
    assert replica.throttle.accounts.is_heavy(A, Caller(A, 0))


@pytest.mark.parametrize("keys", [[A] * 200, [A, A], [A, B]], ids=["200 of one key", "two of one key", "two keys"])
def test_equals_never_wait(keys):
    replica = Replica()
    assert sum(replica.shares(*(Caller(key, 500) for key in keys)).values()) == pytest.approx(1)
    assert replica.throttle.held_messages == 0


@pytest.mark.parametrize(("key", "kind"), [(A, READ), (B, AWAIT)], ids=["its own work", "a watch"])
def test_what_is_no_company(key, kind):
    replica, heavy = Replica(), Caller(A, 0)
    for _ in range(10):
        replica.serve(key, None, 50, kind)
        replica.serve(A, heavy, 50_000)
    assert not replica.meter.throttled


def test_a_distant_client_may_send_longer_messages():
    heavy = Caller(A, 1000)
    heavy.round_trip = 0.1
    Replica().run(heavy, light())
    assert heavy.advice[-1] == 500


def test_a_request_that_a_proposal_needs_is_released_at_once():
    replica, heavy = in_debt()
    frames = [(heavy, b"garbage"), (heavy, frame_of(Request(A, 2, 1, (b"other",)))), (heavy, frame_of(A_REQUEST))]
    assert replica.throttle.admit(frames, replica.now) == []
    replica.proposed = [request_digest(encode(A_REQUEST))] * 2
    assert replica.throttle.next_release(replica.now) == replica.now
    assert replica.throttle.admit([], replica.now) == frames[2:]
    assert replica.throttle.next_release(replica.now) > replica.now


def test_status_questions_and_forwarded_requests_never_wait():
    replica, heavy = in_debt()
    frames = [(heavy, frame_of(Inspect(A, 1))), (Caller(b"r" * 32, 0), frame_of(A_REQUEST))]
    assert replica.throttle.admit(frames, replica.now) == frames


def test_an_old_read_is_dropped_and_an_old_request_is_not():
    replica, heavy = in_debt()
    frames = [(heavy, frame_of(Read(A, 1, (b"read",)))), (heavy, frame_of(A_REQUEST))]
    assert replica.throttle.admit(frames, replica.now) == []
    assert replica.throttle.admit([], replica.now + throttle.READ_AGE_MAX) == frames[1:]


def test_held_frames_are_bounded_and_end_with_their_link(monkeypatch):
    monkeypatch.setattr(throttle, "BYTES_PER_KEY_MAX", 3 * throttle.FRAME_OVERHEAD)
    replica, heavy = in_debt()
    replica.throttle.admit([(heavy, b"")] * 10, replica.now)
    assert sum(len(replica.throttle.admit([], replica.now + n * SECOND)) for n in range(1, 11)) == 3
    replica.throttle.admit([(heavy, b"")], replica.now)
    replica.throttle.discard(heavy)
    assert replica.throttle.next_release(replica.now) is None


def test_no_wait_is_longer_than_the_largest_debt():
    replica, heavy = in_debt()
    replica.serve(A, heavy, 60 * SECOND)
    replica.serve(B, None, 50)
    replica.serve(B, None, accounts.REVIEW_INTERVAL)
    replica.throttle.accounts.charge(A, heavy, 60 * SECOND, replica.now)
    replica.throttle.admit([(heavy, b"")] * 2, replica.now)
    assert replica.throttle.admit([], replica.now + accounts.DEBT_MAX)
    assert replica.throttle.admit([], replica.now + 2 * accounts.DEBT_MAX)


MESSAGES = {
    Request: (A_REQUEST, REQUEST),
    Read: (Read(A, 1, (b"read",)), READ),
    Await: (Await(A, 1, b"read", bytes(32)), AWAIT),
    Attest: (Attest(A, 1, 1, 1), None),
    FetchEvidence: (FetchEvidence(A, 1, "name", 0), None),
}
"""With the kind under which the core charges it. The others are only charged for their reception."""


@pytest.mark.parametrize("is_contended", [True, False])
@pytest.mark.parametrize("message_type", [*throttle.CHARGED, None])
def test_a_backlog_drains_in_proportion_to_its_work(message_type, is_contended):
    message, kind = MESSAGES[message_type] if message_type else (None, None)
    frame, request = frame_of(message) if message else b"garbage", frame_of(A_REQUEST)
    (replica, heavy), work = in_debt(), 0
    replica.meter.clock = lambda: replica.now
    began = replica.now = replica.now + 2 * accounts.ACTIVE
    arrived, due = [(heavy, one) for one in ([frame] * 99 + [request]) * 20], began
    while due is not None:
        replica.now = max(replica.now, due)
        if is_contended:
            replica.serve(B, None, 30)
        for _, one in replica.throttle.admit(arrived, replica.now):
            replica.now += 100
            replica.throttle.charge_reception(heavy, replica.now - 100, replica.now)
            work += 100
            if one is request or kind is not None:
                replica.serve(A, heavy, 100, REQUEST if one is request else kind)
                work += 100
        arrived, due = [], replica.throttle.next_release(replica.now)
    slowdown = (replica.now - began) / work
    if is_contended:
        flood = throttle.FLOOD_FACTOR if kind in (REQUEST, READ) else 1
        assert 0.9 * accounts.SLOWDOWN < slowdown < 1.1 * accounts.SLOWDOWN * flood
    else:
        assert slowdown == 1


def test_watches_wait_only_while_somebody_contends():
    replica, heavy = in_debt()
    replica.meter.clock = lambda: replica.now
    replica.meter.charge(A, AWAIT, heavy, 1, replica.now - 40_000)
    assert not replica.meter.may_watch(A)
    for _ in range(4):
        replica.serve(A, heavy, accounts.ACTIVE // 2 - 1)
    assert A in replica.meter.throttled
    assert replica.meter.may_watch(A)


@pytest.mark.parametrize("work", [60_000, SECOND, 30 * SECOND])
def test_watches_that_outlast_the_activity_of_others_get_a_sixth_too(work):
    replica, used = Replica(), 0
    replica.meter.clock = lambda: replica.now
    began = replica.now
    while replica.now < began + 60 * work:
        if replica.meter.may_watch(A):
            replica.now, used = replica.now + work, used + work
            replica.meter.charge(A, AWAIT, None, 1, replica.now - work)
            replica.throttle.settle(replica.now)
        replica.now += work // 20
        replica.serve(B, None, 50)
        assert replica.meter.may_watch(B)
    assert used / (replica.now - began) == pytest.approx(1 / 6, abs=0.02)


def test_light_clients_are_reviewed_seldom_and_a_heavy_one_at_once():
    accounts, reviews = Accounts(), 0
    for now in range(1000, 3_000_000, 1000):
        key = b"%d" % (now // 1000 % 1000)
        reviews += accounts.review(now)
        accounts.charge(key, key, 50, now)
        accounts.note_activity(key, key, now)
    assert reviews <= 3_000_000 // WINDOW

    for now in range(3_000_000, 3_100_000, 1000):
        accounts.review(now)
        accounts.charge(b"heavy", b"heavy", 900, now)
    assert accounts.throttled == {b"heavy"}
