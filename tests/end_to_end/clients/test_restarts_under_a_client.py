"""A client that stays connected while all replicas of a real cluster start again."""

import asyncio

import pytest

from quorate.client import awaits
from quorate.client.from_folder import connect
from quorate.net.handshake import NO_KEY_SHARE
from quorate.redis.tools import redis_operation

pytestmark = pytest.mark.processes


async def halves(client):
    await client._replicas.until(lambda connected: len(connected) == 4)
    return {dialer.link.peer.half for dialer in client._replicas._dialers}


def test_key_5_a_replica_names_another_key_share_at_each_start(start_cluster, monkeypatch):
    """And thousands who waited before the restart are all woken after it, without asking again by themselves."""
    monkeypatch.setattr(awaits, "AWAIT_SECONDS", 3600)
    monkeypatch.setattr(awaits, "POLL_SECONDS", 3600)
    cluster = start_cluster(with_redis=False).wait_until_up()
    questions = [redis_operation([b"EXISTS", b"k", b"%d" % number]) for number in range(3000)]

    async def scenario():
        async with asyncio.timeout(120), connect(cluster.directory) as client:
            before = await halves(client)
            known = await client.query(questions[0])
            waiting = [asyncio.ensure_future(client.until_changed(question, known)) for question in questions]
            while len(client._awaits._awaited) < len(waiting):  # until all AWAITs are sent
                await client.query(questions[0])
            await asyncio.to_thread(cluster.end)
            await asyncio.to_thread(start_cluster(with_redis=False, directory=cluster.directory).wait_until_up)
            after = await halves(client)
            assert len((before | after) - {NO_KEY_SHARE}) == 8
            assert not any(one.done() for one in waiting)
            await client.invoke(redis_operation([b"SET", b"k", b"v"]))
            await asyncio.gather(*waiting)

    asyncio.run(scenario())
