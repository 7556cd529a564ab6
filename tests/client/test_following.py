"""When a client goes on in a later configuration (MEMBER-7)."""

import asyncio

import pytest

from quorate.client.from_folder import connect
from quorate.errors import RequestTimeout
from support.chains import successor_of


def test_a_former_quorum_that_keeps_its_links_open_is_not_believed(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            assert await client.invoke(b"one") == b"done one"
            informed = cluster.replicas[3]
            await informed.stop()
            informed.know(successor_of(cluster.configuration, [replica._key_pair for replica in cluster.replicas]))
            await informed.start(cluster.port(3))
            while not client.configuration.number:
                await asyncio.sleep(0.002)
            with pytest.raises(RequestTimeout):
                await client.invoke(b"two", 0.3)

    run(scenario())
