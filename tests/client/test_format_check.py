"""Clients refuse a cluster whose replicas report a state format before 6, and clear links from format 7 on."""

import asyncio

import pytest
from msgspec.structs import replace

from quorate.client.from_folder import connect
from quorate.errors import RequestNotSent, RequestTimeout
from quorate.folders.folder import CLUSTER_FILE, render_configuration
from quorate.net import handshake
from support.net.interception import without_offer


def begin_in_format(cluster, state_format):
    configuration = replace(cluster.configuration, state_format=state_format)
    (cluster.path / CLUSTER_FILE).write_text(render_configuration(configuration))


def report(cluster, *formats):
    for replica, state_format in zip(cluster.replicas, formats, strict=True):
        replica.report = b'{"state_format": %d}' % state_format


def test_the_same_client_is_refused_until_the_upgrade(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster:
            begin_in_format(cluster, 5)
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
            begin_in_format(cluster, 5)
            report(cluster, 7, 5, 5, 5)
            cluster.replicas[3].report = b"no JSON"
            async with connect(cluster.path) as client:
                with pytest.raises(RequestTimeout, match="could not be sent"):
                    await client.invoke(b"a", timeout=0.2)

    run(scenario())


@pytest.mark.parametrize(("state_format", "is_refused"), [(6, False), (7, True)])
def test_a_replica_that_returns_as_0_6_after_the_upgrade(fake_cluster, run, monkeypatch, state_format, is_refused):
    """The other links stay open, so no handshake tells the client of the upgrade."""
    begin = handshake.Handshake.__init__

    def listen_as_0_6(self, identity, role, *arguments, **options):
        begin(self, identity, role, *arguments, **options)
        if role is handshake.Role.LISTENER:
            self.hello = without_offer(self.hello)

    async def scenario():
        async with fake_cluster() as cluster:
            begin_in_format(cluster, 6)
            liar = cluster.replicas[0]
            for replica in cluster.replicas:
                replica.listener._opener.identity.refuses_outdated = False
            async with connect(cluster.path) as client:
                await client._replicas.until(lambda connected: len(connected) == 4)
                report(cluster, 6, *[state_format] * 3)
                monkeypatch.setattr(handshake.Handshake, "__init__", listen_as_0_6)
                first = liar.links[0]
                first.abort("restart")
                while not (
                    "install Quorate 0.7" in client._replicas.remedy(0)
                    if is_refused
                    else liar.links and liar.links != [first] and 0 in client.connected
                ):
                    await asyncio.sleep(0.01)
                await client.format_check.start()
                assert (0 not in client.connected) is is_refused

    run(scenario())
