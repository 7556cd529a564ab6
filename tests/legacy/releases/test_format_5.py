"""The folders, backups and increments of release 0.5.0 open whole.

Commit 9c50706 wrote `format-5.tar.xz`. The clusters `redis` and `bank` have four replicas, and keep their history. Each
counts, as `add_one` does, and `bank` with the idempotency keys `deposit-1` and so on:

1. At 10, 20 and 30, `backup --incremental` wrote into `NAME-backups`. At 20, `bank` was upgraded to a version with one
   more field. `NAME-history.jsonl` is what `quorate history --json` printed for that folder.
2. At 30, `quorate backup` wrote `NAME.backup`.
3. At 40 the replicas were killed, and `quorate backup` wrote `NAME-folders.backup` from their folders.
"""

import json
import shutil
from pathlib import Path

import pytest

from legacy.releases.archives import unpack_archive
from quorate.local.addresses import free_ports
from support.members import done
from support.old_formats import move_to_free_ports

pytestmark = [pytest.mark.processes, pytest.mark.parametrize("name", ["redis", "bank"])]


@pytest.fixture(autouse=True)
def _unpacked(tmp_path, monkeypatch):
    unpack_archive(Path(__file__).with_name("format-5.tar.xz"), tmp_path)
    monkeypatch.chdir(tmp_path)


def add_one(name, folder):
    """Returns the new count."""
    if name == "redis":
        return int(done("invoke", folder, "--timeout", "60", "--", "INCR", "count"))
    return int(done("objects", "call", folder, "Bank", "main", "deposit", "alice", "1", "--timeout", "60"))


def recorded_history(name):
    return list(map(json.loads, Path(f"{name}-history.jsonl").read_text().splitlines()))


def forget_the_classes():
    """Each backup has to bring them."""
    Path("bank.py").unlink(missing_ok=True)
    shutil.rmtree("bank.versions", ignore_errors=True)


def test_folders_restart_and_upgrade_and_their_history_goes_on(name, start_cluster, tmp_path):
    move_to_free_ports(tmp_path / name)
    cluster = start_cluster(directory=tmp_path / name, with_redis=False).wait_until_up()
    assert add_one(name, name) == 41
    done("upgrade", name, "--timeout", "60")
    assert add_one(name, name) == 42
    assert {replica["votes_lost"] for replica in cluster.status()["replicas"]} == {None}
    done("backup", name, f"{name}-backups", "--incremental")
    lines = done("history", f"{name}-backups", "--keys", name, "--json", "--grep", "INCR" if name == "redis" else "dep")
    assert [int(json.loads(line)["result"].split()[-1]) for line in lines.splitlines()] == list(range(11, 43))


def test_backups_and_increments_restore_exactly_what_was_acknowledged(name, start_cluster, tmp_path):
    (call,) = (one for one in recorded_history(name) if one["result"].split()[-1:] == ["25"])
    for number, (count, file, *options) in enumerate([
        (40, f"{name}-folders.backup"),
        (30, f"{name}.backup"),
        (30, f"{name}-backups"),
        (24, f"{name}-backups", "--live", "--before", call["position"].partition(".")[0]),
        (24, f"{name}-backups", "--live", "--before", call["time"]),
    ]):  # fmt: skip
        forget_the_classes()
        folder = tmp_path / f"restored-{number}"
        done(
            "restore",
            file,
            folder,
            "--yes",
            "--keys",
            name,
            "--replicas",
            "1",
            "--port-base",
            free_ports(1)[0],
            *options,
        )
        cluster = start_cluster(directory=folder, with_redis=False).wait_until_up()
        assert add_one(name, folder) == count + 1
        assert cluster.end() == 0


def test_increments_are_verified_and_give_the_same_history(name):
    forget_the_classes()
    verified = json.loads(done("verify", f"{name}-backups", "--keys", name, "--json"))
    assert ([len(span["files"]) for span in verified["spans"]], verified["problems"]) == ([3], [])
    lines = done("history", f"{name}-backups", "--keys", name, "--json").splitlines()
    for line, recorded in zip(lines, recorded_history(name), strict=True):
        assert json.loads(line).items() >= recorded.items()
