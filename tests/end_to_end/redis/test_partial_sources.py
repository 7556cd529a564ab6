"""`redis import` brings everything, or refuses."""

import json
import subprocess
from contextlib import ExitStack, suppress

import pytest
import redis

from quorate.local.addresses import LOOPBACK, free_ports
from quorate.redis import rdb
from quorate.redis.rdb.objects import STREAM, write_value
from support.clusters import eventually
from support.members import done
from support.needs import need_program

pytestmark = pytest.mark.processes


@pytest.fixture
def target(start_cluster):
    return start_cluster("--replicas", "1").wait_until_up()


@pytest.fixture
def start_server(tmp_path):
    def start(*options):
        (port,) = free_ports(1)
        (folder := tmp_path / str(port)).mkdir()
        (folder / "redis.conf").write_text(f'bind {LOOPBACK}\nport {port}\nsave ""\nrepl-diskless-sync-delay 0\n')
        words = [need_program("redis-server", "redis-server"), "redis.conf", *map(str, options)]
        stack.callback(stack.enter_context(subprocess.Popen(words, cwd=folder, stdout=subprocess.DEVNULL)).kill)
        client = stack.enter_context(redis.Redis(LOOPBACK, port, protocol=2, retry=None))
        eventually(lambda: answers(client), "redis-server")
        return port, client

    with ExitStack() as stack:
        yield start


def answers(client):
    with suppress(redis.ConnectionError):
        return client.ping()


def test_a_server_that_may_lack_keys_needs_the_flag(target, start_server):
    def import_from(port, *options, code=0):
        return done("redis", "import", f"redis://{LOOPBACK}:{port}", target.directory, "--replace", *options, code=code)

    shard_port, shard = start_server("--cluster-enabled", "yes", "--cluster-port", *free_ports(1))
    shard.execute_command("CLUSTER ADDSLOTSRANGE", 0, 16383)
    master_port, master = start_server()
    master.set("early", 1)
    port, replica = start_server("--replicaof", LOOPBACK, master_port)
    eventually(lambda: replica.info()["master_link_status"] == "up", "the link")
    assert "1 key copied" in import_from(port)

    master.set("late", 1)
    eventually(lambda: replica.exists("late"), "the second key")
    master.shutdown(nosave=True)
    eventually(lambda: replica.info()["master_link_status"] == "down", "the end of the link")
    assert "link to its master is down" in import_from(port, code=1)
    assert "has the mode sentinel" in import_from(start_server("--sentinel")[0], code=1)
    assert "node of a Redis Cluster" in import_from(shard_port, code=1)
    assert target.redis().keys() == [b"early"]

    assert "2 keys copied" in import_from(port, "--this-server-only")
    eventually(lambda: shard.cluster("INFO")["cluster_state"] == "ok", "the slots")
    shard.set("sharded", 1)
    assert "1 key copied" in import_from(shard_port, "--this-server-only")


def test_the_file_of_one_node_needs_the_same_flag(target, tmp_path):
    (file := tmp_path / "node.rdb").write_bytes(b"REDIS0012\xf4|\x87\1\0\0\1a\1b\xff" + bytes(8))
    for options in ((), ("--skip-unsupported",)):
        assert "--this-server-only" in done("redis", "import", file, target.directory, *options, code=1)
    assert "1 key copied" in done("redis", "import", file, target.directory, "--this-server-only")


def test_a_damaged_stream_is_named_and_may_be_skipped(target, start_server, tmp_path):
    parts = list(write_value(rdb.Stream([((1, 1), [b"f", b"v"])], (1, 1), (0, 0), 1, [])))
    parts[3] = b"\2"  # the number of entries
    file = tmp_path / "damaged.rdb"
    file.write_bytes(b"REDIS0010" + bytes([STREAM]) + b"\4jobs" + b"".join(parts) + b"\0\5after\1x\xff" + bytes(8))
    port, _ = start_server("--dir", tmp_path, "--dbfilename", file.name)
    for source in (file, f"redis://{LOOPBACK}:{port}"):
        target.redis().flushall()
        assert "'jobs' of database 0: damaged" in done("redis", "import", source, target.directory, code=1)
        assert target.redis().keys() == []
        report = json.loads(done("redis", "import", source, target.directory, "--skip-unsupported", "--json"))
        assert ([each["key"] for each in report["skipped_items"]], target.redis().keys()) == (["jobs"], [b"after"])
