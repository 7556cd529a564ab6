"""The folders and backups of earlier versions open whole (`format_2` and `format_3` say what they hold)."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from legacy.releases import format_1, format_2, format_3
from quorate import connect_sync
from quorate.files.client import Files
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.operations import ROOT, Lookup, Write
from quorate.local.addresses import free_ports
from support.old_formats import move_to_free_ports, quorate

pytestmark = pytest.mark.processes

USE = """
import sys, bank, quorate
with quorate.connect_sync(sys.argv[1]) as cluster:
    print(cluster.open(bank.Account, "a").deposit(100), cluster.open(quorate.Lock, "job").acquire(0).token)
"""


@pytest.fixture(autouse=True, params=[2, pytest.param(3, marks=pytest.mark.quick)])
def unpacked(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    {2: format_2, 3: format_3}[request.param].unpack(tmp_path)
    monkeypatch.chdir(tmp_path)


def restore(helpers: Any, file: str, *options: str) -> Path:
    """A cluster of one replica, which starts soonest."""
    place = Path(f"restored-{len(list(Path().glob('restored-*')))}").absolute()
    quorate(helpers, "restore", file, place, "--yes", "--replicas", "1", "--port-base", str(free_ports(1)[0]), *options)
    return place


def fingerprint_of(cluster: str) -> str:
    return str(json.loads(Path("fingerprints.json").read_text())[cluster])


def deposit_and_lock(start_cluster: Any, folder: Path) -> tuple[int, int]:
    """The balance after a deposit of 100, and the next token."""
    cluster = start_cluster(directory=folder, with_redis=False).wait_until_up()
    used = subprocess.run([sys.executable, "-B", "-c", USE, folder], capture_output=True, text=True, check=False)
    assert used.returncode == 0, used.stderr
    assert cluster.end() == 0
    balance, token = map(int, used.stdout.split())
    return balance, token


def test_redis(start_cluster: Any, helpers: Any, tmp_path: Path) -> None:
    """Its backup, a backup of two of its folders, and the cluster itself."""
    quorate(helpers, "backup", "redis/replica-0", "redis/replica-3", "folders.backup")
    move_to_free_ports(tmp_path / "redis")
    for folder, held in (
        (restore(helpers, "redis.backup", "--fingerprint", fingerprint_of("redis")), format_1.IN_THE_BACKUP),
        (restore(helpers, "folders.backup", "--keys", "redis"), format_1.IN_THE_CLUSTER),
        (tmp_path / "redis", format_1.IN_THE_CLUSTER),
    ):
        cluster = start_cluster(directory=folder).wait_until_up()
        with cluster.redis() as client:
            assert format_1.contents(client) == held
            assert [client.incr("written since") for _ in range(40)][-1] == 40  # two more checkpoints
        rows = json.loads(quorate(helpers, "client", "list", folder, "--json"))
        assert {("reader", False), ("gone", True)} < {(row["name"], bool(row["revoked_at"])) for row in rows}
        if folder.name == "redis":
            assert quorate(helpers, "invoke", folder / "reader", "--", "GET", "last") == "word\n"
        status = cluster.status()
        assert (status["problems"], {replica["votes_lost"] for replica in status["replicas"]}) == ([], {None})
        assert cluster.end() == 0


def test_classes_whose_version_changed_after_the_last_checkpoint(
    start_cluster: Any, helpers: Any, tmp_path: Path
) -> None:
    """The cluster itself, and a backup of two of its folders on a machine without the source."""
    quorate(helpers, "backup", "bank/replica-1", "bank/replica-2", "folders.backup")
    move_to_free_ports(tmp_path / "bank")
    balance = format_2.BALANCE_IN_THE_CLUSTER + 99
    assert deposit_and_lock(start_cluster, tmp_path / "bank") == (balance, format_2.LAST_TOKEN + 1)

    source = Path("bank.py").read_text()
    Path("bank.py").unlink()
    shutil.rmtree("bank.versions")
    restored = restore(helpers, "folders.backup", "--keys", "bank")
    assert Path("bank.py").read_text() == source
    assert deposit_and_lock(start_cluster, restored)[0] == balance


@pytest.mark.parametrize("unpacked", [2], indirect=True)
def test_a_backup_without_the_source_of_its_classes(start_cluster: Any, helpers: Any) -> None:
    """It is refused until its version is found, or the present file is adopted."""
    keys = ("--fingerprint", fingerprint_of("bank"))
    verified = helpers.quorate("verify", "bank.backup", *keys)
    assert (verified.returncode, "intact" in verified.stdout, "lacks version" in verified.stderr) == (1, True, True)
    restore(helpers, "bank.backup", *keys)
    shutil.rmtree("bank.versions")
    refused = helpers.quorate("restore", "bank.backup", "new", *keys)
    assert (refused.returncode, "give --adopt" in refused.stderr, Path("new").exists()) == (2, True, False)

    balance, token = deposit_and_lock(start_cluster, restore(helpers, "bank.backup", *keys, "--adopt"))
    assert balance == format_2.BALANCE_IN_THE_BACKUP + 99
    assert token > format_2.LAST_TOKEN, "also above the one that was given out after the backup"


@pytest.mark.parametrize("unpacked", [3], indirect=True)
@pytest.mark.quick
def test_a_backup_with_the_source_of_its_classes(start_cluster: Any, helpers: Any) -> None:
    Path("bank.py").unlink()
    shutil.rmtree("bank.versions")
    restored = restore(helpers, "bank.backup", "--fingerprint", fingerprint_of("bank"))
    balance, token = deposit_and_lock(start_cluster, restored)
    assert balance == format_2.BALANCE_IN_THE_BACKUP + 100, "the first version keeps no fee"
    assert token > format_2.LAST_TOKEN


@pytest.mark.parametrize("unpacked", [3], indirect=True)
@pytest.mark.quick
def test_files(start_cluster: Any, helpers: Any, tmp_path: Path) -> None:
    """Its backup, a backup of two of its folders, and the cluster itself."""
    quorate(helpers, "backup", "files/replica-0", "files/replica-3", "folders.backup")
    move_to_free_ports(tmp_path / "files")
    for folder, held in (
        (restore(helpers, "files.backup", "--fingerprint", fingerprint_of("files")), format_3.FILES_IN_THE_BACKUP),
        (restore(helpers, "folders.backup", "--keys", "files"), format_3.FILES_IN_THE_CLUSTER),
        (tmp_path / "files", format_3.FILES_IN_THE_CLUSTER),
    ):
        cluster = start_cluster(directory=folder, with_redis=False).wait_until_up()
        with connect_sync(folder) as client:
            files = Files(client, Caller(uid=0), timeout=60)  # root owns the files
            todo = files.run(Lookup(ROOT, b"todo")).file.inode
            for _ in range(40):  # two more checkpoints
                files.run(Write(todo, None, b"."))
        copy = tmp_path / f"copy-of-{folder.name}"
        quorate(helpers, "files", "get", folder / "client", "/", copy)
        assert (copy / "link").readlink() == Path("todo")
        (copy / "link").unlink()
        found = {str(path.relative_to(copy)): path.read_bytes() for path in copy.rglob("*") if path.is_file()}
        assert found == {**held, "todo": held["todo"] + b"." * 40}
        status = cluster.status()
        assert (status["problems"], {replica["votes_lost"] for replica in status["replicas"]}) == ([], {None})
        assert cluster.end() == 0
