"""Real replicas with little memory are filled, read, emptied and written again."""

import errno
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import count, takewhile

import pytest

import quorate
from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.local.parent import environment_of_child
from quorate.redis.engine import Pipeline, encode_operation
from support.clusters import Helpers, eventually
from support.deadlines import scaled
from support.redis.subjects import command

pytestmark = [pytest.mark.processes, pytest.mark.real_starts, pytest.mark.slow]
LIMIT = 500 << 20
DATA, ADDRESS_SPACE = "-d", "-v"
VALUE = os.urandom(500_000)


def redis(client, *words):
    reply = client.invoke(encode_operation(Pipeline(protocol=2, database=0, commands=command(*words))))
    if reply.startswith(b"-OOM"):
        raise OSError(errno.ENOSPC, reply.decode())
    return reply


def strings(client):
    run = partial(redis, client)
    return lambda key: run("SET", key, VALUE), lambda key: VALUE in run("GET", key), partial(run, "DEL")


def sets(client):
    """Their members take twenty times as much memory as disk."""
    run = partial(redis, client)
    return lambda key: run("SADD", key, *range(5000)), lambda key: b"5000" in run("SCARD", key), partial(run, "DEL")


def entries(client):
    stored = client.open(quorate.Dict[int, bytes], "entries")
    return lambda key: stored.set(key, VALUE), lambda key: stored.get(key) == VALUE, stored.delete


def is_stored(put, key):
    try:
        put(key)
    except OSError as error:
        if error.errno != errno.ENOSPC or "memory" not in error.strerror:
            raise
        return False
    return True


@pytest.mark.parametrize(
    ("service", "calls", "replicas", "durability", "rlimit"),
    [
        ("redis", sets, 1, "sync", DATA),
        ("objects", entries, 1, "sync", ADDRESS_SPACE),
        ("redis", strings, 1, "memory", DATA),
        pytest.param("redis", strings, 4, "sync", DATA, marks=pytest.mark.long),
    ],
)
def test_full_memory_refuses_growth_until_data_are_deleted(tmp_path, service, calls, replicas, durability, rlimit):
    directory, addresses = tmp_path / "cluster", [(LOOPBACK, port) for port in free_ports(replicas)]
    create_cluster(directory, addresses, service, new_settings(durability=durability))
    with ExitStack() as stack:
        for number in range(replicas):
            words = [sys.executable, "-m", "quorate", "replica", directory / f"replica-{number}"]
            words = ["sh", "-c", f'ulimit {rlimit} {LIMIT >> 10} && exec "$@"', "sh", *words]
            process = stack.enter_context(subprocess.Popen(words, env=environment_of_child()))
            stack.callback(process.kill)
        put, is_there, delete = calls(stack.enter_context(quorate.connect_sync(directory, wait_seconds=scaled(30))))
        keys, numbers = [], count()

        def is_full():
            keys.extend(takewhile(partial(is_stored, put), numbers))  # the headroom may end it early
            report = Helpers.status(directory)
            return "the memory is nearly full" in str(report["problems"]) and len(keys) > 100

        eventually(is_full, "the alarm", 120)
        assert is_there(keys[0])
        with ThreadPoolExecutor(8) as deleters:
            list(deleters.map(delete, keys))
        eventually(lambda: is_stored(put, -1), "writing resumes", 60)
        told = Helpers.status(directory)["replicas"]
        limits = [one["memory"]["limit_bytes"] for one in told]
        assert limits == [LIMIT] * replicas if rlimit == DATA else LIMIT // 2 < limits[0] < LIMIT
