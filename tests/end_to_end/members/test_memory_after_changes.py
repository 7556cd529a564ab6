"""A configuration that has ended leaves nothing in the process. All replicas would run out of memory together."""

import os
import re
from pathlib import Path

import pytest

import quorate
from quorate.batteries import Dict
from support.clusters import eventually
from support.members import done

pytestmark = [pytest.mark.processes, pytest.mark.cluster_settings(checkpoint_interval=16), pytest.mark.real_starts]

VALUE, KEYS = b"x" * 100_000, 400
STATE_BYTES = KEYS * len(VALUE)


def fill_redis(cluster):
    for key in range(KEYS):
        cluster.redis().set(key, VALUE)
    return lambda: cluster.redis().get(0)


def fill_objects(cluster):
    def read():
        with quorate.connect_sync(cluster.directory) as connected:
            return connected.open(Dict, "large")["0"]

    with quorate.connect_sync(cluster.directory) as connected:
        for key in range(KEYS):
            connected.open(Dict, "large")[str(key)] = VALUE
    return read


def fill_files(cluster):
    def read():
        done("files", "get", cluster.directory, "/large", file)
        return file.read_bytes()[-len(VALUE) :]

    file = cluster.directory.parent / "large"
    file.write_bytes(VALUE * KEYS)
    done("files", "put", cluster.directory, file, "/large")
    file.unlink()
    return read


FILLERS = {"redis": fill_redis, "objects": fill_objects, "files": fill_files}


def memory_of(pid):
    return 1024 * int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1])


def open_files(pid):
    return len(os.listdir(f"/proc/{pid}/fd"))


@pytest.mark.parametrize(
    ("service", "durability"),
    [
        pytest.param(service, durability, marks=() if (service, durability) == ("redis", "sync") else pytest.mark.long)
        for service in FILLERS
        for durability in ("sync", "memory")
    ],
)
def test_memory_and_open_files_do_not_grow_with_changes(start_cluster, service, durability):
    """Each reconfiguration replaces the core, and some settings the whole state. The old ones must be freed."""
    options = "--service", service, "--durability", durability
    cluster = start_cluster(*options, with_redis=service == "redis").wait_until_up()
    read, pid = FILLERS[service](cluster), cluster.pids()[1]
    # The writes were acknowledged by a quorum, which this replica may not be in.
    eventually(lambda: len({one["last_executed"] for one in cluster.status()["replicas"]}) == 1, "the data everywhere")
    memory, files = memory_of(pid), open_files(pid)
    for number in range(3):
        done("settings", cluster.directory, f"clock_skew_ms={6000 + number}")  # the service is handed on
        done("settings", cluster.directory, f"operation_work_ms={700 + number}")  # Redis reads its state again
    assert read() == VALUE
    eventually(lambda: memory_of(pid) < memory + STATE_BYTES // 2, "the memory of before")
    if service == "redis":  # the others leave a few to the garbage collector
        eventually(lambda: open_files(pid) <= files + 2, "as few open files as before")
