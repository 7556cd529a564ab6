"""The folders, backups, receipts and evidence of release 0.4.0 open whole.

Commit 5455620 wrote `format-4.tar.xz`, without its native extension. The clusters `redis`, `bank` and `files` have four
replicas and a small `operation_work_ms`. Each counts, as `add_one` does:

1. It counted to 1, with the receipt `NAME.receipt.json`, and on to 20. `quorate backup` wrote `NAME.backup`.
2. `bank` was upgraded to a version with one more field.
3. 200 concurrent calls counted to 220. The work budget split their requests, all after the last checkpoint.
4. The replicas were killed, and `quorate backup` wrote `NAME-folders.backup`. 0.4.0 cannot restore that correctly.

In the cluster `lab`, replica 3 signed a wrong NEW-VIEW. `quorate evidence export` wrote the folder `evidence`.
"""

import json
import shutil
from pathlib import Path

import pytest

from legacy.releases.archives import unpack_archive
from quorate import connect_sync
from quorate.files.client import Files
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.operations import ROOT, Lookup, Write
from quorate.local.addresses import free_ports
from support.members import done
from support.old_formats import move_to_free_ports

pytestmark = pytest.mark.processes
each_service = pytest.mark.parametrize("name", ["redis", "bank", "files"])


@pytest.fixture(autouse=True)
def _unpacked(tmp_path, monkeypatch):
    unpack_archive(Path(__file__).with_name("format-4.tar.xz"), tmp_path)
    monkeypatch.chdir(tmp_path)


def add_one(name, folder):
    """Returns the new count."""
    if name == "redis":
        return int(done("invoke", folder, "--timeout", "60", "--", "INCR", "count"))
    if name == "bank":
        return int(done("objects", "call", folder, "Bank", "main", "deposit", "alice", "1", "--timeout", "60"))
    with connect_sync(folder, wait_seconds=60) as client:
        files = Files(client, Caller(uid=0), timeout=60)
        return files.run(Write(files.run(Lookup(ROOT, b"count")).file.inode, None, b".")).offset + 1


def trusting(name):
    return "--fingerprint", json.loads(Path("fingerprints.json").read_text())[name]


@each_service
def test_folders_with_split_requests_restart_and_upgrade(name, start_cluster, tmp_path):
    move_to_free_ports(tmp_path / name)
    cluster = start_cluster(directory=tmp_path / name, with_redis=False).wait_until_up()
    assert add_one(name, name) == 221
    done("upgrade", name, "--timeout", "60")
    assert add_one(name, name) == 222
    assert {replica["votes_lost"] for replica in cluster.status()["replicas"]} == {None}


@each_service
def test_folders_and_backups_restore_exactly_what_was_acknowledged(name, start_cluster, tmp_path):
    done("backup", f"{name}/replica-0", f"{name}/replica-3", "new.backup")
    for file, count in (("new.backup", 220), (f"{name}-folders.backup", 220), (f"{name}.backup", 20)):
        Path("bank.py").unlink(missing_ok=True)  # each backup has to bring its classes
        shutil.rmtree("bank.versions", ignore_errors=True)
        folder = tmp_path / f"from-{file}"
        done("restore", file, folder, "--yes", *trusting(name), "--replicas", "1", "--port-base", str(free_ports(1)[0]))
        cluster = start_cluster(directory=folder, with_redis=False).wait_until_up()
        assert add_one(name, folder) == count + 1
        assert cluster.end() == 0


@pytest.mark.parametrize(("name", "call"), [("redis", "INCR count"), ("bank", "deposit"), ("files", "count")])
def test_receipts_are_valid(name, call):
    for trust in (("--keys", name), trusting(name)):
        assert call in json.loads(done("receipt", "verify", f"{name}.receipt.json", *trust, "--json"))["call"]


def test_evidence_is_valid_and_found_in_the_folders():
    move_to_free_ports(Path("lab"))
    [found] = json.loads(done("evidence", "list", "lab", "--timeout", "0.1", "--json", code=3))["evidence"]
    assert found["replica"] == 3
    assert found["key"] in done("evidence", "verify", *Path("evidence").iterdir(), "--keys", "lab")
