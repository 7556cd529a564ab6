"""The deadlines of a client are kept, also for requests and READs that the native extension holds."""

from __future__ import annotations

import asyncio

import pytest

from quorate.client.from_folder import connect
from quorate.config import Settings
from quorate.errors import RequestTimeout


def test_a_read_is_ordered_though_the_alarm_was_set_for_an_earlier_one(fake_cluster, run):
    """RO-7. The alarm rings for the first READ, which has its answer, and has to be set again for the second."""

    async def scenario():
        settings = Settings(view_change_timeout_ms=1200)  # a READ is ordered after a quarter of it
        async with fake_cluster(4, settings, has_read_only_path=True) as cluster, connect(cluster.path) as client:
            await client.query(b"get a", None)
            await asyncio.sleep(0.1)
            for replica in cluster.replicas[2:]:
                replica.twist_read = lambda reply: None
            assert await client.query(b"get b", None) == b"done get b"

    run(scenario())


@pytest.mark.parametrize("method", ["invoke", "query"])
def test_a_time_limit_may_be_any_number(fake_cluster, run, method):
    async def scenario():
        async with fake_cluster(has_read_only_path=True) as cluster, connect(cluster.path) as client:
            call = getattr(client, method)
            for timeout in (1e9, 2**63 / 1e6, 1e300, float("inf")):
                assert all(await asyncio.gather(call(b"get a", timeout), call(b"get b", timeout)))
            await cluster.stop()
            for timeout in (0, -1e300):
                with pytest.raises(RequestTimeout):
                    await call(b"get a", timeout)

    run(scenario())
