"""Each way to limit a call or a watch, in both clients."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

import quorate
from quorate import Counter, RequestTimeout
from quorate.client.timeouts import INVOKE_SECONDS, Default, seconds_left

SHORT = 0.02


def test_which_timeout_holds():
    assert (seconds_left(INVOKE_SECONDS), seconds_left(None), seconds_left(2)) == (30, None, 2)
    with quorate.timeout(9000):
        assert 30 < seconds_left(INVOKE_SECONDS) <= 9000
        assert 30 < seconds_left(Default(2)) <= 9000
        assert seconds_left(2) == 2
        with quorate.timeout(None), quorate.timeout(1e6):
            assert seconds_left(None) <= 9000
        with ThreadPoolExecutor(1) as pool:
            assert pool.submit(seconds_left, None).result() is None
    with quorate.timeout(None):
        assert seconds_left(INVOKE_SECONDS) is None
    with pytest.raises(TypeError, match="a number of seconds"), quorate.timeout("2"):
        pass


def test_a_task_is_limited_only_while_the_block_lasts(run):
    async def ask():
        return seconds_left(None)

    async def scenario():
        with quorate.timeout(0):
            assert await asyncio.create_task(ask()) == 0
            later = asyncio.create_task(ask())
        assert await later is None

    run(scenario())


def calls_with_a_timeout(client, invoke):
    """Each takes for ever, or 30 seconds, if its timeout is lost."""
    patient, hasty = client.open(Counter, "a", timeout=None), client.open(Counter, "b", timeout=SHORT)
    return [
        invoke(hasty.add),
        invoke(hasty.value),
        lambda: client.delete(hasty),
        lambda: client.together(quorate.call(patient.add), quorate.call(hasty.add)),
        lambda: client.together(quorate.call(patient.add), timeout=SHORT),
        lambda: client.delete(patient, timeout=SHORT),
        lambda: client.names(Counter, timeout=SHORT),
    ], [
        invoke(patient.add),
        invoke(patient.value),
        lambda: client.names(Counter, timeout=None),
        lambda: client.invoke(b"a", None),
        lambda: client.query(b"a", None),
    ]


def test_every_call_times_out(fake_cluster, run):
    def blocking(path):
        with quorate.connect_sync(path) as client:
            limited, unlimited = calls_with_a_timeout(client, lambda method: method)
            for call in limited:
                with pytest.raises(RequestTimeout):
                    call()
            for call in [*unlimited, lambda: next(client.watch(client.open(Counter, "a")))]:
                with pytest.raises(RequestTimeout), quorate.timeout(SHORT):
                    call()
            with pytest.raises(RequestTimeout, match="it was not sent"), quorate.timeout(0):
                client.invoke(b"late")

    async def scenario():
        async with fake_cluster() as cluster, quorate.connect(cluster.path) as client:
            for replica in cluster.replicas:
                replica.twist = replica.twist_read = lambda reply: None
            limited, unlimited = calls_with_a_timeout(client, quorate.aio)
            for call in limited:
                with pytest.raises(RequestTimeout):
                    await call()
            for call in [*unlimited, lambda: anext(client.watch(client.open(Counter, "a")))]:
                with pytest.raises(RequestTimeout), quorate.timeout(SHORT):
                    await call()
            await asyncio.to_thread(blocking, cluster.path)

    run(scenario())
