"""After a request of many operations, the next waits for the callers that come back one by one."""

from __future__ import annotations

import asyncio

import pytest

from quorate.auth.authenticator import ClientAuthenticator
from quorate.auth.keys import KeyPair
from quorate.client.coalescer import Coalescer
from quorate.client.session import Session
from quorate.client.silence import Reach
from quorate.client.waiting import ClientLimits, Waiting
from quorate.config import ClientEntry, ClusterConfiguration, Member
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import SEPARATE_BYTES, Outcome, Reply, Request
from support.deadlines import scaled

SESSION = 1024


def _configuration(client: KeyPair) -> ClusterConfiguration:
    members = tuple(Member("127.0.0.1", 7000 + i, KeyPair(bytes([i + 1]) * 32).public_key.hex()) for i in range(4))
    return ClusterConfiguration("11" * 16, "22" * 16, "counter", members, (ClientEntry("c", client.public_key.hex()),))


class _Cluster:
    """Answers every request at once, from a quorum of replicas; remembers how many operations each carried."""

    def __init__(self, sessions: int = 1) -> None:
        key_pair = KeyPair(b"c" * 32)
        configuration = _configuration(key_pair)
        authenticator = ClientAuthenticator(key_pair, configuration)
        self.sizes: list[int] = []
        self.is_answering = True
        self.unanswered: list[Request] = []
        self.coalescer = Coalescer(
            lambda: Session(authenticator, configuration, 1),
            self._send,
            configuration,
            ClientLimits(sessions=sessions),
            lambda: Reach(4, 4, 2),
        )

    def submit(self, operation: bytes) -> asyncio.Future[bytes]:
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self.coalescer.submit([Waiting(operation, future, None)])
        return future

    def _send(self, replica_id: int, frame: bytes) -> bool:
        request = decode(decode_envelope(frame).payload)
        assert isinstance(request, Request)
        if request.operations and replica_id == 0:  # now and then a request goes to all
            self.sizes.append(len(request.operations))
        self.unanswered.append(request)
        if self.is_answering:
            asyncio.get_running_loop().call_soon(self.answer)
        return True

    def answer(self) -> None:
        requests, self.unanswered = self.unanswered, []
        for request in requests:
            opening = request.session == 0
            outcome = Outcome.SESSION_OPENED if opening else Outcome.EXECUTED
            results = (SESSION.to_bytes(8, "big"),) if opening else request.operations
            for replica in range(3):
                self.coalescer.receive(
                    Reply(0, request.client, request.session, request.timestamp, outcome, results, replica)
                )


def test_callers_that_come_back_one_a_turn_share_the_next_request() -> None:
    async def run() -> list[int]:
        cluster = _Cluster()
        await asyncio.gather(*(cluster.submit(b"x") for _ in range(8)))
        futures = []
        for _ in range(8):
            futures.append(cluster.submit(b"y"))
            await asyncio.sleep(0)
        await asyncio.gather(*futures)
        return cluster.sizes

    assert asyncio.run(run()) == [8, 8]


def test_nobody_waits_for_callers_that_do_not_come_back() -> None:
    async def run() -> list[int]:
        cluster = _Cluster()
        await asyncio.gather(*(cluster.submit(b"x") for _ in range(8)))
        await cluster.submit(b"y")
        await cluster.submit(b"y")
        return cluster.sizes

    assert asyncio.run(run()) == [8, 1, 1]


async def _behind_a_request_of_eight(count: int) -> tuple[_Cluster, list[asyncio.Future[bytes]]]:
    cluster, futures = _Cluster(sessions=2), []
    await cluster.submit(b"opens the session")
    cluster.is_answering = False
    for size in (8, count):
        futures += [cluster.submit(b"x") for _ in range(size)]
        for _ in range(5):
            await asyncio.sleep(0)
    return cluster, futures


def _is_opening_a_second_session(cluster: _Cluster) -> bool:
    return any(request.session == 0 for request in cluster.unanswered)


@pytest.mark.parametrize(("count", "is_held"), [(1, True), (7, True), (8, False)])
def test_only_fewer_operations_wait_for_a_request_that_is_under_way(monkeypatch, count, is_held):
    monkeypatch.setattr("quorate.client.coalescer._HOLD_MICROSECONDS", 3_600_000_000)

    async def run():
        cluster, futures = await _behind_a_request_of_eight(count)
        assert _is_opening_a_second_session(cluster) != is_held
        if is_held:
            cluster.is_answering = True
            cluster.answer()
            await asyncio.gather(*futures)
            assert cluster.sizes == [1, 8, count]

    asyncio.run(run())


def test_they_do_not_wait_for_a_request_that_gets_no_answer():
    async def run():
        cluster, _ = await _behind_a_request_of_eight(1)
        async with asyncio.timeout(scaled(30)):
            while not _is_opening_a_second_session(cluster):
                await asyncio.sleep(0.01)

    asyncio.run(run())


@pytest.mark.parametrize(("size", "copies"), [(1, 1), (SEPARATE_BYTES, 0)])
def test_a_small_request_is_repeated_on_a_new_link_until_that_replica_has_answered(size, copies) -> None:
    async def run() -> list[int]:
        cluster = _Cluster()
        await cluster.submit(b"x")
        cluster.is_answering = False
        cluster.submit(bytes(size))
        while not cluster.unanswered:
            await asyncio.sleep(0)
        request = cluster.unanswered[0]
        cluster.coalescer.receive(Reply(0, request.client, SESSION, request.timestamp, Outcome.EXECUTED, (b"",), 1))
        repeated = []
        for replica in 1, 2:
            cluster.unanswered.clear()
            cluster.coalescer.link_opened(replica)
            repeated.append(cluster.unanswered.count(request))
        return repeated

    assert asyncio.run(run()) == [0, copies]
