"""Each way in which an AWAIT can be lost, and what the client does about it (RO-9)."""

import asyncio

import pytest

from quorate.client import awaits
from quorate.client.from_folder import connect
from quorate.messages.reads import ReadReply


@pytest.fixture(autouse=True)
def _no_second_chance(monkeypatch):
    """Asking again after a while would hide a loss."""
    monkeypatch.setattr(awaits, "AWAIT_SECONDS", 3600)
    monkeypatch.setattr(awaits, "POLL_SECONDS", 0.01)


async def until(condition):
    while not condition():
        await asyncio.sleep(0.002)


async def begin_to_wait(cluster, client):
    await until(lambda: len(client.connected) == 4)
    count = len(cluster.replicas[0].awaits)
    waiting = asyncio.ensure_future(client.until_changed(b"get", b"0"))
    await until(lambda: all(len(replica.awaits) > count for replica in cluster.replicas))
    return waiting


def tell(replica, answers=()):
    last = replica.awaits[-1]
    for link in replica.links:
        link.send(replica.sealer.seal(ReadReply(last.client, last.nonce, 1, answers, replica.replica_id)))


def test_replicas_that_start_again_get_it_again(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            waiting = await begin_to_wait(cluster, client)
            await cluster.let_in(cluster.configuration.clients)
            await until(lambda: all(len(replica.awaits) == 2 for replica in cluster.replicas))
            assert not waiting.done()
            for replica in cluster.replicas[:2]:
                tell(replica)
            await waiting

    run(scenario())


def test_the_client_polls_if_replicas_have_no_room_or_too_few_got_it(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            waiting = await begin_to_wait(cluster, client)
            for replica in cluster.replicas[:2]:
                tell(replica, (None,))
            await waiting
            await cluster.stop_some(0, 1)
            await until(lambda: len(client.connected) == 2)
            await client.until_changed(b"get", b"0")

    run(scenario())


def test_one_replica_that_cannot_tell_delays_nobody(fake_cluster, run, monkeypatch):
    monkeypatch.setattr(awaits, "POLL_SECONDS", 3600)

    async def scenario():
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            waiting = await begin_to_wait(cluster, client)
            for replica, answers in zip(cluster.replicas, [(None,), (), ()], strict=False):
                tell(replica, answers)
            await waiting

    run(scenario())


def test_callers_who_give_up_crowd_out_nobody(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            for _ in range(5):
                waiting = await begin_to_wait(cluster, client)
                waiting.cancel()
                await asyncio.wait([waiting])
            assert len({message.nonce for message in cluster.replicas[0].awaits}) == 1

    run(scenario())


def test_equal_watches_share_an_await_that_outlives_its_first_caller(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            first = await begin_to_wait(cluster, client)
            others = asyncio.gather(*(client.until_changed(b"get", b"0") for _ in range(200)))
            await asyncio.sleep(0)
            first.cancel()
            await asyncio.wait([first])
            assert not others.done()
            for replica in cluster.replicas[:2]:
                tell(replica)
            await others
            later = await begin_to_wait(cluster, client)
            assert len(cluster.replicas[0].awaits) == 2
        await later

    run(scenario())
