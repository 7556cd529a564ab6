"""Large keys outlast an upgrade, a replica that is killed, a restart and a backup."""

from __future__ import annotations

import pytest

from legacy.releases import format_2
from quorate.local.addresses import free_ports
from support.old_formats import move_to_free_ports, quorate

pytestmark = [pytest.mark.processes, pytest.mark.long]

COUNT = 3000
KEYS = [f"large {kind}" for kind in ("list", "hash", "set", "zset", "stream", "bitmap")]


def fill(client):
    names = {f"element {number}": number for number in range(COUNT)}
    pipeline = client.pipeline(transaction=False)
    pipeline.rpush("large list", *names).hset("large hash", mapping=names).sadd("large set", *names)
    pipeline.zadd("large zset", names).setbit("large bitmap", 100 * COUNT, 1)
    for name, number in names.items():
        pipeline.xadd("large stream", {"name": name}, id=f"1-{number}")
    pipeline.xgroup_create("large stream", "g", "0").xreadgroup("g", "c", {"large stream": ">"}).execute()


def change(client, numbers):
    """Each number is a batch of its own, so that checkpoints come in between."""
    for number in numbers:
        name = f"element {number}"
        pipeline = client.pipeline(transaction=number % 2 == 0)
        pipeline.lrem("large list", 1, name).hdel("large hash", name).srem("large set", name).zrem("large zset", name)
        pipeline.xack("large stream", "g", f"1-{number}").setbit("large bitmap", 1000 * number, 1)
        assert pipeline.execute() == [1, 1, 1, 1, 1, 0]


def dumps(client):
    return [client.dump(key) for key in KEYS]


def test_large_keys_of_format_2(start_cluster, helpers, tmp_path):
    format_2.unpack(tmp_path)
    folder = tmp_path / "redis"
    move_to_free_ports(folder)
    cluster = start_cluster(directory=folder).wait_until_up()
    with cluster.redis() as client:
        fill(client)
        change(client, range(20))
        change(client, range(20, 60))
        cluster.kill_replica(cluster.status()["view"] % 4)
        change(client, range(60, 150))
        held = dumps(client)
    assert cluster.end() == 0

    quorate(helpers, "backup", folder / "replica-1", folder / "replica-2", folder / "replica-3", tmp_path / "backup")
    restored = tmp_path / "restored"
    port = str(free_ports(1)[0])
    quorate(helpers, "restore", tmp_path / "backup", restored, "--replicas", "1", "--port-base", port, "--keys", folder)
    for place in (folder, restored):
        cluster = start_cluster(directory=place).wait_until_up()
        with cluster.redis() as client:
            assert dumps(client) == held
            change(client, range(150, 190))
            assert client.llen("large list") == client.xpending("large stream", "g")["pending"] == COUNT - 190
        helpers.eventually(lambda cluster=cluster: not cluster.status()["problems"], "all replicas agree", 60.0)
        assert cluster.end() == 0
