"""A change needs none of the files that a running replica can do without. A bad deployment damages them at all."""

import importlib
import shutil
import subprocess
import sys
from contextlib import ExitStack

import pytest

import quorate
from quorate.folders.folder import load_configuration
from support.clusters import eventually, is_alive
from support.members import TALLY, by_class, done
from support.needs import AS_ROOT, unavailable
from support.samples import long_except

pytestmark = [pytest.mark.processes, pytest.mark.cluster_settings(checkpoint_interval=16)]

OWN = """
import quorate

class Own(quorate.TableService):
    @classmethod
    def for_settings(cls, settings):
        return cls()

    def execute(self, operation, context):
        self.table.put(b"count", (self.table.get(b"count") or 0) + 1)
        return b"%d" % self.table.get(b"count")

    def only_reads(self, operation):
        return False
"""
LARGE = """
    notes: list[str] = []

    def large(self) -> bytes:
        self.count += 1
        return bytes(2_000_000)
"""
CASES = [
    (service, durability, damage)
    for service in ("tally", "own:Own", "redis")
    for durability, damage in (("memory", "removed"), ("sync", "garbled"))
]
IN_USE = ("lock", "executing")


@pytest.fixture(autouse=True)
def modules(tmp_path, monkeypatch):
    (tmp_path / "tally.py").write_text(TALLY + LARGE)
    (tmp_path / "own.py").write_text(OWN)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    yield
    sys.modules.pop("tally", None)


def increment(directory, service):
    if service != "tally":
        return int(done("invoke", directory / "client", "--", "INCR", "counter"))
    with by_class(directory) as call:
        return call()


@pytest.mark.parametrize("case", long_except(CASES, CASES[:1]), ids="-".join)
def test_a_change_stops_no_replica_whose_files_are_damaged(start_cluster, tmp_path, case):
    service, durability, damage = case
    cluster = start_cluster("--tls", "--service", service, "--durability", durability, with_redis=False).wait_until_up()
    client = cluster.directory / "client"
    assert increment(cluster.directory, service) == 1

    shutil.rmtree(tmp_path / "tally.versions", ignore_errors=True)
    for path in (*tmp_path.glob("*.py"), *cluster.directory.glob("replica-*/*")):
        if path.is_file() and path.name not in IN_USE:
            path.unlink() if damage == "removed" else path.write_text("= not what it was")
    done("settings", client, "operation_work_ms=700", "reply_bytes_max=1500000", "--wait", 30)

    if service == "tally":  # its service stays, and has to know the new limit
        with quorate.connect_sync(client) as connected, pytest.raises(quorate.OperationFailed):
            connected.open(importlib.import_module("tally").Tally, "one").large()
    assert increment(cluster.directory, service) == 2
    assert load_configuration(cluster.directory / "replica-0").number == 1


@pytest.mark.long
def test_a_replica_with_an_invalid_certificate_leaves_and_destroys_its_key(start_cluster):
    cluster = start_cluster("--tls", with_redis=False).wait_until_up()
    (cluster.directory / "replica-3" / "tls.pem").write_text("no certificate")
    done("member", "remove", cluster.directory / "client", 3)
    eventually(lambda: not (cluster.directory / "replica-3" / "private.key").exists(), "the end of the key")


WRITTEN = [
    (pattern, setting)
    for pattern in ("replica-*/cluster.toml", "replica-*/storage/*/conditions.log")
    for setting in ("clock_skew_ms", "operation_work_ms")
]


@pytest.mark.parametrize("case", long_except(WRITTEN, WRITTEN[:1]), ids="-".join)
def test_replicas_that_cannot_write_at_the_border_go_on_when_they_can(start_cluster, case):
    cluster = start_cluster(with_redis=False).wait_until_up()
    assert increment(cluster.directory, "redis") == 1
    paths = list(cluster.directory.glob(case[0]))
    for path in paths:  # not even root can put a file in the place of a folder
        path.unlink()
        path.mkdir()
    done("settings", cluster.directory / "client", f"{case[1]}=3000", "--wait", 0.01, code=1)
    eventually(lambda: cluster.output.count("configuration-waits") >= 2, "more than f that wait", 60)
    for path in paths:
        path.rmdir()
    assert "done: configuration 1" in done("settings", cluster.directory / "client", f"{case[1]}=3000")
    assert increment(cluster.directory, "redis") == 2
    assert all(map(is_alive, cluster.pids().values()))


def test_a_change_is_refused_if_too_many_replicas_could_not_write_it_down(start_cluster):
    directory = start_cluster(with_redis=False).wait_until_up().directory
    with ExitStack() as stack:
        for path in (directory / name / "cluster.toml" for name in ("replica-1", "replica-2")):
            if subprocess.run(["mount", "--bind", path, path], check=False, capture_output=True).returncode:
                unavailable("this user may not mount", AS_ROOT)
            stack.callback(subprocess.run, ["umount", "--lazy", path], check=True)
        assert "replica 1 cannot replace its cluster.toml" in done("status", directory)
        assert "the cluster would stop" in done("settings", directory, "clock_skew_ms=6000", code=2)
    done("settings", directory, "clock_skew_ms=6000")


def test_folders_that_end_at_a_border_do_not_pass_for_a_whole_cluster(start_cluster, tmp_path):
    cluster = start_cluster(with_redis=False).wait_until_up()
    folders = [cluster.directory / f"replica-{number}" for number in range(4)]
    assert increment(cluster.directory, "redis") == 1
    cluster.kill_replica(3)
    kept = (file := folders[2] / "cluster.toml").rename(tmp_path / "kept")
    file.mkdir()  # it signs the change, and does not enter it
    done("member", "replace", cluster.directory, 3, "--wait", 0.01, code=1)
    eventually(lambda: load_configuration(folders[0]).number, "the change", 60)
    assert increment(cluster.directory, "redis") == 2
    cluster.end()
    file.rmdir()
    kept.rename(file)
    assert "may be missing: it ends with a change" in done("backup", *folders[2:], tmp_path / "early", code=9)
    assert "WARNING" not in done("backup", *folders[1:3], tmp_path / "whole")
