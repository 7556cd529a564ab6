"""All processes die at the border of a change of members, when only some have written the next configuration down.
`quorate up` has to make sense of the folders afterwards."""

import fcntl
import os
import shutil
import signal
from contextlib import ExitStack, suppress
from itertools import product
from pathlib import Path

import pytest

from quorate.folders.folder import CLUSTER_FILE, KEY_FILE, LEFT_FILE, load_configuration
from quorate.local.addresses import free_ports
from support.clusters import eventually, is_alive
from support.members import done, names
from support.samples import long_except

pytestmark = [
    pytest.mark.processes,
    pytest.mark.cluster_settings(checkpoint_interval=16, early_proposals=True),
    pytest.mark.real_starts,
]

CHANGES = {
    "two to one": (2, "remove", ["replica-0"]),
    "one of two is replaced": (2, "replace", ["replica-0", "replica-2"]),
    "one of four is replaced, one is down": (4, "replace", ["replica-0", "replica-4", "replica-2", "replica-3"]),
}
"""In each the old quorum needs the one that leaves, which is replica 1."""
CASES = [f"{change}: {written}" for change, written in product(CHANGES, ("nobody", "the leaver", "the others"))]
SHORT = ["one of four is replaced, one is down: nobody"]


def hold_back(folder, locks):
    """Whoever is about to replace the `cluster.toml` of this folder waits."""
    descriptor = os.open(folder, os.O_RDONLY)
    locks.callback(os.close, descriptor)
    fcntl.flock(descriptor, fcntl.LOCK_EX)


def cut_power(cluster, *commands):
    up = cluster.process.pid
    children = Path(f"/proc/{up}/task/{up}/children").read_text().split()
    pids = [*(command.pid for command in commands), up, *map(int, children)]
    for number, pid in product((signal.SIGSTOP, signal.SIGKILL), pids):
        with suppress(ProcessLookupError):
            os.kill(pid, number)
    eventually(lambda: not any(map(is_alive, pids)), "the end of all processes")


@pytest.mark.parametrize("case", long_except(CASES, SHORT))
def test_up_completes_the_change(start_cluster, helpers, case):
    """After a crash at the border, the old quorum may need a replica that has already recorded its departure."""
    change, written = case.split(": ")
    count, verb, expected = CHANGES[change]
    cluster = start_cluster("--replicas", str(count)).wait_until_up()
    directory, leaver = cluster.directory, cluster.directory / "replica-1"
    if count == 2:  # the other cases have the first change of their cluster
        done("settings", directory, "clock_skew_ms=6000")
        cluster.line("^configuration 1:")  # `up` must save it before the folders are locked
    number = load_configuration(directory / "client").number + 1
    cluster.redis().set("key", "kept")
    writers = {"nobody": [], "the leaver": [leaver.name], "the others": expected}[written]
    with ExitStack() as locks:
        for folder in (directory / name for name in {"client", leaver.name, *expected} - {*writers}):
            if folder.exists():
                hold_back(folder, locks)
        command = helpers.quorate_in_background("member", verb, str(directory), "1", "--yes")
        if verb == "replace":
            cluster.line(r"^replica-\d is started")
            if (newcomer := f"replica-{count}") not in writers:
                hold_back(directory / newcomer, locks)
        if count == 4:
            cluster.kill_replica(3)
        eventually((leaver / LEFT_FILE).exists, "the border", 60)
        if writers:
            eventually(lambda: load_configuration(directory / writers[0]).number == number, "the next configuration")
        cut_power(cluster, command)
    if count == 4:
        (directory / "replica-3").rename(directory.parent / "away")
    again = start_cluster(directory=directory).wait_until_up()
    assert again.redis().get("key") == b"kept"
    assert again.redis().set("key", "changed")
    assert names(directory) == expected
    eventually(lambda: not (leaver / KEY_FILE).exists(), "the end of the leaver's key")
    done("member", verb, directory, 1)
    assert names(directory) == expected


@pytest.mark.parametrize("has_marked", long_except([False, True], [False]))
def test_up_does_not_take_a_leaver_for_its_namesake(start_cluster, helpers, tmp_path, has_marked):
    cluster = start_cluster().wait_until_up()
    directory, successor = cluster.directory, tmp_path / "elsewhere" / "replica-1"
    leaver, address = directory / successor.name, f"127.0.0.1:{free_ports(1)[0]}"
    cluster.redis().set("key", "kept")
    done("member", "prepare", successor, "--address", address, "--cluster", directory / "client")
    process = helpers.quorate_in_background("replica", str(successor))
    with ExitStack() as locks:
        hold_back(leaver, locks)
        if not has_marked:
            cluster.kill_replica(1)
        done("member", "replace", directory / "client", 1, successor / "member.toml", "--timeout", 3)
        eventually(lambda: (leaver / LEFT_FILE).exists() == has_marked, "the border")
        cut_power(cluster)
    again = start_cluster(directory=directory).wait_until_up()
    assert again.redis().get("key") == b"kept"
    again.line("^replica-1 has left the cluster: its key is destroyed")
    assert not (leaver / KEY_FILE).exists()
    again.end()
    process.kill()
    process.wait()
    shutil.rmtree(leaver / "storage")
    shutil.copytree(successor, leaver, dirs_exist_ok=True)  # beside its predecessor's `left`
    last = start_cluster(directory=directory).wait_until_up()
    last.kill_replica(3)  # so that the quorum needs the successor
    assert last.redis(socket_timeout=100).set("key", "changed")
    assert not (leaver / LEFT_FILE).exists()


@pytest.mark.long
def test_up_goes_on_without_a_dead_disk_and_names_a_folder_that_differs(start_cluster, tmp_path):
    directory = tmp_path / "cluster"
    start_cluster(directory=directory).wait_until_up().end()
    shutil.rmtree(directory / "replica-3" / "storage")
    (directory / "replica-3" / "storage").symlink_to(tmp_path / "dead disk")
    three = start_cluster(directory=directory).wait_until_up()
    three.line("^replica 3 exited .*; 3 of 4 run")
    assert three.redis().set("key", "value")
    three.end()
    (directory / "replica-3").rename(tmp_path / "away")
    cluster = start_cluster(directory=directory).wait_until_up()
    before = (directory / "client" / CLUSTER_FILE).read_text()
    done("member", "replace", directory, 3)
    cluster.end()
    (directory / "client" / CLUSTER_FILE).write_text(before)
    damaged = directory / "replica-0" / CLUSTER_FILE
    damaged.write_text(damaged.read_text().replace("clock_skew_ms = ", "clock_skew_ms = 1"))
    assert f"{damaged} differ" in done("up", "--dir", directory, "--no-gateway", code=2)
