"""Which key of a replica a client accepts (KEY-5)."""

import asyncio

import pytest

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.client.from_folder import connect
from quorate.errors import RequestTimeout
from quorate.net.links import Identity, listen


@pytest.mark.parametrize("was_connected", [True, False], ids=["of the last link", "long-term"])
def test_a_stolen_key_is_of_no_use_while_its_replica_cannot_be_reached(fake_cluster, run, was_connected):
    """Replica 0 is the only one that answers. It does so in the name of replica 1 too."""

    async def scenario():
        async with fake_cluster() as cluster:
            liar, victim, *others = cluster.replicas
            if not was_connected:
                await victim.stop()
                victim.know(cluster.configuration)
            async with connect(cluster.path) as client:
                assert await client.invoke(b"one") == b"done one"
                await victim.stop()
                while client.connected != [0, 2, 3]:
                    await asyncio.sleep(0.002)
                victim.links = liar.links
                for replica in others:
                    replica.twist = lambda reply: None
                with pytest.raises(RequestTimeout):
                    await client.invoke(b"two", 0.3)

    run(scenario())


def test_a_replica_may_go_back_to_a_version_that_names_no_key_share(fake_cluster, run):
    async def scenario():
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            assert await client.invoke(b"one") == b"done one"
            for replica in cluster.replicas:
                await replica.stop()
                replica.sealer = ReplicaAuthenticator(replica.replica_id, replica._key_pair, cluster.configuration)
                identity = Identity(replica._key_pair, cluster.configuration)
                replica.listener = await listen("127.0.0.1", cluster.port(replica.replica_id), identity, replica)
            assert await client.invoke(b"two") == b"done two"

    run(scenario())
