"""LINK-12 and RO-11 in the client, without a cluster."""

import asyncio
from types import SimpleNamespace

import pytest

from client.test_coalescing_after_a_burst import _Cluster, _configuration
from quorate.auth.authenticator import ClientAuthenticator
from quorate.auth.keys import KeyPair
from quorate.client.distance import Distance
from quorate.client.pacing import Pacing
from quorate.client.queries import Queries
from quorate.client.reads import Reads
from quorate.client.silence import Reach
from quorate.client.waiting import ClientLimits, Waiting
from quorate.messages.reads import Answer, ReadReply
from quorate.messages.report import Heard, Report
from quorate.net.alarm import microseconds_now

KEY = KeyPair(b"c" * 32)
CONFIGURATION = _configuration(KEY)


async def turns():
    for _ in range(20):
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("tcp", "pings", "spacing"),
    [
        ([0.001] * 4, [0.001] * 4, 0),
        ([0.001, 0.001, None, 9], [0.001, 0.001, None, 9], 0),  # one liar
        ([0.08] * 4, [0.001] * 4, 10_000),  # a distant client
        ([0.001] * 4, [0.08] * 4, 10_000),  # proxies
    ],
)
def test_links_are_long_if_tcp_or_f_plus_1_replicas_say_so(tcp, pings, spacing):
    async def inspect(replica):
        return Report(peers={str(peer): Heard(0, 0, 0, ping_seconds=pings[replica]) for peer in range(3)})

    async def run():
        distance = Distance(lambda: tcp, inspect, Pacing(CONFIGURATION))
        assert distance.spacing() == 0
        await turns()
        assert (distance.spacing(), distance.spacing_if_slow()) == (spacing, 0)

    asyncio.run(run())


@pytest.mark.parametrize(("connections", "sessions"), [(0, 2), (1, 10), (100, 10), (200, 5), (1024, 2)])
def test_many_connections_stay_within_the_sessions_of_their_key(connections, sessions):
    async def run():
        cluster = _Cluster(sessions=2)
        cluster.coalescer.distance = SimpleNamespace(spacing_if_slow=lambda: 1, connections=connections)
        cluster.is_answering, calls = False, []
        for _ in range(12):
            calls.append(cluster.submit(b"write"))
            await asyncio.sleep(0.002)
            held = [one for one in cluster.unanswered if one.session]
            cluster.unanswered = [one for one in cluster.unanswered if not one.session]
            cluster.answer()
            cluster.unanswered += held
        assert cluster.coalescer._concurrency() == sessions >= len(cluster.coalescer._lanes)
        for call in calls:
            call.cancel()

    asyncio.run(run())


class Reused(list):
    """A receiver that its owner uses again at once, so it is never done."""

    def done(self):
        return False

    set_result = set_exception = list.append


@pytest.mark.parametrize(("is_read_first", "result"), [(True, b"read"), (False, b"get")])
def test_ro_11_of_a_hedged_read_only_the_first_answer_counts(is_read_first, result):
    async def run():
        cluster, receiver = _Cluster(), Reused()
        await cluster.submit(b"open")
        cluster.is_answering, cluster.coalescer.spacing = False, lambda: 1
        reads = Reads(ClientAuthenticator(KEY, CONFIGURATION), CONFIGURATION, 7)
        parts = cluster.coalescer, CONFIGURATION, ClientLimits(), lambda: Reach(4, 4, 3)
        queries = Queries(reads, lambda replica, frame: True, *parts)
        queries._pause.note(1, 1, now := microseconds_now(), now)
        queries.submit([Waiting(b"get", receiver, None)])
        await turns()

        def answer_read():
            for replica in range(3):
                queries.receive(ReadReply(KEY.public_key, 7, 1, (Answer(b"read", 1),), replica))

        for answer in (answer_read, cluster.answer)[:: 1 if is_read_first else -1]:
            answer()
        assert (receiver, cluster.sizes) == ([result], [1, 1])

    asyncio.run(run())
