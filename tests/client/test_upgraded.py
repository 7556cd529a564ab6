"""A client of a cluster that began with an older version authenticates digests once a quorum is upgraded (REQ-6)."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from quorate.client import upgraded
from quorate.client.aio import connect
from quorate.config import Settings
from quorate.folders.folder import CLUSTER_FILE, render_configuration

LARGE = b"x" * 2000


@pytest.mark.parametrize("policy", ["signature", "mac"])
def test_digests_are_used_once_a_quorum_has_the_new_format(fake_cluster, run, monkeypatch, policy):
    monkeypatch.setattr(upgraded, "ASK_SECONDS", 0.0)

    async def is_by_digest(cluster, client, formats):
        for replica, state_format in zip(cluster.replicas, formats, strict=True):
            replica.report = b'{"state_format": %d, "newest_state_format": 3}' % state_format
        for _ in range(2):
            assert await client.invoke(LARGE) == b"done " + LARGE
            await asyncio.gather(*client._upgrade._asked.values())
        return cluster.replicas[0].was_by_digest

    async def scenario():
        async with fake_cluster(settings=Settings(request_authentication=policy)) as cluster:
            older = replace(cluster.configuration, state_format=2)
            (cluster.path / CLUSTER_FILE).write_text(render_configuration(older))
            async with connect(cluster.path) as client:
                await client.invoke(b"small")
                assert not client._upgrade._asked
                assert not await is_by_digest(cluster, client, [2, 2, 2, 2])
                assert not await is_by_digest(cluster, client, [3, 3, 2, 2])
                assert await is_by_digest(cluster, client, [3, 3, 3, 2])

    run(scenario())


def test_sessions_last_once_a_quorum_has_format_4(fake_cluster, run, monkeypatch):
    monkeypatch.setattr(upgraded, "ASK_SECONDS", 0.0)
    monkeypatch.setattr("quorate.client.session.IDLE_MICROSECONDS", 0)

    async def scenario():
        async with fake_cluster() as cluster:
            older = replace(cluster.configuration, state_format=3)
            (cluster.path / CLUSTER_FILE).write_text(render_configuration(older))
            async with connect(cluster.path) as client:
                for formats, reopens in ([4, 4, 3, 3], True), ([4, 4, 4, 3], False):
                    for replica, state_format in zip(cluster.replicas, formats, strict=True):
                        replica.report = b'{"state_format": %d}' % state_format
                    sessions = []
                    for _ in range(4):
                        await client.invoke(b"small")
                        await asyncio.gather(*client._upgrade._asked.values())
                        sessions.append(client._coalescer._lanes[0].session._session)
                    assert (sessions[-1] != sessions[-2]) == reopens

    run(scenario())


def test_a_client_of_a_new_cluster_asks_nobody(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            await client.invoke(LARGE)
            assert cluster.replicas[0].was_by_digest
            assert not client._upgrade._asked

    run(scenario())
