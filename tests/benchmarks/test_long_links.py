"""LINK-12 and RO-11 with real processes. A relay makes the links long, so TCP's round trips do not show that."""

import asyncio

import pytest
from benchmarks.parts import sites

pytestmark = pytest.mark.processes


def test_on_long_links_requests_overlap_and_pipelines_grow():
    async def run():
        async with sites.running(sites.four_sites()) as cluster:
            async with asyncio.timeout(60):
                while not cluster.client.has_long_links:
                    await cluster.write()
            await asyncio.gather(*(sites.timed(cluster.write, 15, 0.013) for _ in range(16)))
            assert len(cluster.client._coalescer._lanes) > 2
            assert await sites.batches_of_a_pipeline(cluster) <= 8

    asyncio.run(run())


@pytest.mark.long
def test_a_cluster_in_one_site_is_never_far_however_slow_its_answers_are():
    async def run():
        async with sites.running(None) as cluster:
            for _ in range(4):
                cluster.client._pacing.answered(0, 100, 500_000)
            for _ in range(30):
                assert not cluster.client._coalescer.spacing()
                await asyncio.sleep(0.05)
            assert len(cluster.client._distance._by_replica) == 4

    asyncio.run(run())
