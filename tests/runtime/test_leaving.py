"""MEMBER-12 over sockets: which answers let a replica that has left destroy its key."""

import asyncio
from contextlib import AsyncExitStack, suppress

import pytest

from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_replica
from quorate.folders.member_folders import enter
from quorate.local.addresses import free_ports
from quorate.net.links import Identity, listen
from quorate.runtime.leaving import leave
from support.chains import successor_of
from support.net.members import Recorder


class Removal:
    """The last of five replicas has left."""

    def __init__(self, path):
        cluster = create_cluster(path, [("127.0.0.1", port) for port in free_ports(5)], "counter", Settings())
        *members, leaver = map(load_replica, cluster.replicas())
        self.keys = [member.key_pair for member in members]
        self.configuration = successor_of(cluster.configuration, self.keys, leaving=[4])
        self.folder = enter(leaver, self.configuration)

    def check(self, identities, destroys_key):
        """The identities answer at the addresses of the first members."""

        async def run():
            async with AsyncExitStack() as stack:
                for member, identity in zip(self.configuration.replicas, identities, strict=False):
                    listener = await listen(member.host, member.port, identity, recorder)
                    stack.push_async_callback(listener.wait_closed)
                    stack.callback(listener.close)
                with suppress(TimeoutError):
                    await asyncio.wait_for(leave(self.folder, None), 60 if destroys_key else 0.5)
                for _ in range(10):  # asyncio leaks a connection that it is still accepting when its server closes
                    await asyncio.sleep(0)

        recorder = Recorder()
        asyncio.run(run())
        assert (self.folder.path / "private.key").exists() is not destroys_key
        assert recorder.links == []


@pytest.fixture
def removal(tmp_path):
    return Removal(tmp_path / "cluster")


@pytest.mark.parametrize(("members", "is_enough"), [((0, 1, 2), True), ((0, 1), False), ((0, 0, 0), False)])
def test_a_quorum_has_to_answer(removal, members, is_enough):
    removal.check([Identity(removal.keys[at], removal.configuration) for at in members], is_enough)


@pytest.mark.parametrize("signers", [1, 3])
def test_a_later_configuration_counts_only_with_its_transition(removal, signers):
    """Otherwise one unverified HELLO could make a former member exit with the only copy of a transition."""
    later = successor_of(removal.configuration, removal.keys[:signers])
    removal.check([Identity(removal.keys[0], later)], destroys_key=signers == 3)


def test_answers_without_a_proof_do_not_count(removal):
    identities = [Identity(key, removal.configuration) for key in removal.keys]
    for identity in identities:
        identity.former_peers.clear()
    removal.check(identities, destroys_key=False)
