"""The guide's service on a store, on real processes: kills, damage, a full disk, a recovery, backup and restore."""

import re
import resource
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorate import connect_sync
from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_replica
from quorate.local.addresses import free_ports
from quorate.runtime.disk.durability import storage_of
from support.crashes import kill

pytestmark = pytest.mark.processes

EXAMPLES = Path(__file__).parents[3] / "examples"
SETTINGS = new_settings(checkpoint_interval=8, scrub_interval_ms=100)


class Archive:
    """A cluster, and what it has acknowledged."""

    def __init__(self, helpers, directory):
        self.helpers, self.directory, self.documents, self.processes = helpers, directory, {}, {}

    def start(self, *replicas):
        for replica in replicas:
            command = [sys.executable, "-m", "quorate", "replica", str(self.directory / f"replica-{replica}")]
            with (self.directory.parent / f"{replica}.log").open("ab") as log:
                self.processes[replica] = subprocess.Popen(command, stdout=log, stderr=log)
            self.helpers.background.append(self.processes[replica])

    def kill(self, *replicas):
        kill(*(self.processes[replica] for replica in replicas))

    def file(self, replica):
        return storage_of(load_replica(self.directory / f"replica-{replica}")) / "store.mdb"

    def fill(self, count=20, at_once=1):
        def put(number):
            name, contents = b"%d" % number, b"<document %d>" % number * 2000
            assert client.invoke(b"put " + name + b" " + contents, timeout=30) == b"ok"
            self.documents[name] = contents

        with connect_sync(self.directory / "client", wait_seconds=30) as client, ThreadPoolExecutor(at_once) as pool:
            list(pool.map(put, range(len(self.documents), len(self.documents) + count)))

    def check(self):
        with connect_sync(self.directory / "client", wait_seconds=30) as client:
            for name, contents in self.documents.items():
                assert client.query(b"get " + name, timeout=30) == contents

    def rows(self):
        return self.helpers.status(self.directory)["replicas"]

    def await_whole(self, *logged):
        """Until the logs say these things, and all replicas are well and equal."""

        def is_whole():
            if not all(text in (self.directory.parent / f"{replica}.log").read_text() for replica, text in logged):
                return False
            rows = self.rows()
            is_well = all(row["status"] in ("normal", "view-change") and not row["needs_state"] for row in rows)
            return is_well and len({(row["last_executed"], row["state_digest"]) for row in rows}) == 1

        self.helpers.eventually(is_whole, "four equal replicas", 30.0)


@pytest.fixture
def archive(helpers, tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(EXAMPLES), prepend=":")
    addresses = [("127.0.0.1", port) for port in free_ports(4)]
    archive = Archive(helpers, create_cluster(tmp_path / "cluster", addresses, "archive:Archive", SETTINGS).path)
    archive.start(0, 1, 2, 3)
    archive.fill()
    archive.await_whole()
    return archive


def test_disk_8_everything_survives_kills_and_other_damage_at_each_replica(archive):
    archive.kill(0, 1, 2, 3)
    for replica in (0, 1):
        file = archive.file(replica)
        file.write_bytes(file.read_bytes().replace(b"<document %d>" % replica, b"<DOCUMENT %d>" % replica))
    archive.file(2).write_bytes(b"no database" * 1000)
    archive.file(3).unlink()
    archive.start(0, 1, 2, 3)
    archive.await_whole(*((replica, "state-fetched") for replica in range(4)))
    archive.check()
    assert archive.file(2).with_suffix(".damaged").exists()
    archive.fill()
    archive.await_whole()


@pytest.mark.long
def test_a_full_disk_and_a_recovery(archive):
    pid = archive.processes[1].pid
    _, hard = resource.prlimit(pid, resource.RLIMIT_FSIZE)
    archive.fill(450, at_once=8)  # so that the store is the largest file
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (archive.file(1).stat().st_size, hard))
    archive.fill(120, at_once=4)
    trouble = archive.helpers.eventually(lambda: archive.rows()[1]["storage_trouble"], "the full disk", 30.0)
    assert trouble.startswith(f"{archive.file(1).parent} cannot be written")
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (hard, hard))
    archive.fill()
    archive.await_whole()
    archive.kill(3)
    assert archive.helpers.quorate("recover", str(archive.directory / "replica-3")).returncode == 0
    archive.start(3)
    archive.await_whole((3, "recovered"))
    archive.check()


def test_disk_7_changed_code_that_stores_something_else_stops_the_replay(archive, tmp_path, monkeypatch):
    if archive.rows()[0]["last_executed"] % SETTINGS.checkpoint_interval == 0:
        archive.fill(1)  # something has to be left to replay
    archive.kill(0, 1, 2, 3)
    changed = (EXAMPLES / "archive.py").read_text().replace("int(block), contents)", "int(block), contents.upper())")
    (tmp_path / "archive.py").write_text(changed)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    archive.start(0, 1, 2, 3)
    archive.helpers.eventually(
        lambda: all("has other results now" in (row.get("service_trouble") or "") for row in archive.rows()),
        "four replicas that say why they stopped",
        30.0,
    )


@pytest.mark.long
def test_st_7_a_replica_that_is_killed_while_it_fetches_goes_on_where_it_was(archive):
    archive.kill(3)
    file = archive.file(3)
    file.unlink()
    archive.fill(3000, at_once=32)
    archive.start(3)
    archive.helpers.eventually(lambda: file.exists() and file.stat().st_size > 40 << 20, "a part of the state", 30.0)
    archive.kill(3)
    archive.start(3)
    archive.await_whole((3, "state-fetched"))
    fetched = re.findall(r"fetched_bytes\W+(\d+)", (archive.directory.parent / "3.log").read_text())
    assert sum(map(int, fetched)) < sum(map(len, archive.documents.values())) - (20 << 20)


@pytest.mark.parametrize("is_live", [True, False], ids=["running", "stopped"])
def test_backup_and_restore(archive, tmp_path, is_live):
    file, old = str(tmp_path / "backup"), archive.directory
    if not is_live:
        archive.kill(0, 1, 2, 3)
    folders = [old] if is_live else old.glob("replica-?")
    made = archive.helpers.quorate("backup", *map(str, folders), file)
    assert made.returncode == 0, made.stderr
    if is_live:
        archive.kill(0, 1, 2, 3)
        archive.directory = tmp_path / "new"
    options = ("--keys", str(old)) if is_live else ("--replace",)
    restored = archive.helpers.quorate("restore", file, str(archive.directory), *options)
    assert restored.returncode == 0, restored.stderr
    assert not list(tmp_path.rglob(".restoring-*"))
    archive.start(0, 1, 2, 3)
    archive.fill(10)
    archive.check()
