"""Clients refuse a cluster whose replicas report a state format before 6."""

import asyncio

import pytest
from msgspec.structs import replace

from quorate.client.aio import connect
from quorate.errors import RequestNotSent, RequestTimeout
from quorate.folders.folder import CLUSTER_FILE, render_configuration


def begin_in_format_5(cluster):
    (cluster.path / CLUSTER_FILE).write_text(render_configuration(replace(cluster.configuration, state_format=5)))


def report(cluster, *formats):
    for replica, state_format in zip(cluster.replicas, formats, strict=True):
        replica.report = b'{"state_format": %d}' % state_format


def test_the_same_client_is_refused_until_the_upgrade(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster:
            begin_in_format_5(cluster)
            report(cluster, 7, 5, 5, 5)  # one may lie
            async with connect(cluster.path) as client:
                errors = await asyncio.gather(client.invoke(b"a"), client.query(b"b"), return_exceptions=True)
                assert [type(error) for error in errors] == [RequestNotSent] * 2
                assert all("format 5" in str(error) and "`quorate upgrade`" in str(error) for error in errors)
                report(cluster, 5, 6, 6, 6)
                assert await client.invoke(b"a") == b"done a"

    run(scenario())


def test_nothing_is_sent_without_an_agreed_answer(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster:
            begin_in_format_5(cluster)
            report(cluster, 7, 5, 5, 5)
            cluster.replicas[3].report = b"no JSON"
            async with connect(cluster.path) as client:
                with pytest.raises(RequestTimeout, match="could not be sent"):
                    await client.invoke(b"a", timeout=0.2)

    run(scenario())
