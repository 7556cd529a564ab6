"""The folders, backups, increments, receipts and encrypted keys of release 0.6.0 open whole.

Commit 6f7d1de wrote `format-6.tar.xz`. Its clusters have four replicas, and keep their history:

- `redis` has TLS. Its certificates were issued for 100 years instead of two, so that these tests do not expire.
- `bank` serves `bank.py`, and so does `founded`. Four organisations founded that one, with three approvals and
  `multi_party`. The folder of oslo's administrator is called `client`. It has proposed to change a setting.
- `files` has the clients `plain` and `windows`, whose keys are encrypted with `NAME.passphrase`. The second of these
  files has a byte order mark, CRLF and an empty last line.

Each cluster got some data, for which `answers.json` has commands and their output. Then it counted, as `add_one` does:

1. The first call has the receipt `NAME.receipt.json`. Later calls of `Bank` have idempotency keys.
2. At 5, 10 and 15, `backup --incremental` wrote into `NAME-backups`. At 10, `bank` was upgraded to a version with one
   more field. `NAME-history.jsonl` is what `quorate history --json` printed for that folder.
3. At 15, `quorate backup` wrote `NAME.backup`.
4. At 20 the replicas were killed, and `quorate backup` wrote `NAME-folders.backup` from their folders.
"""

import json
import shutil
from pathlib import Path

import pytest
from msgspec.structs import replace

from legacy.releases.archives import unpack_archive
from quorate import connect_sync
from quorate.backup.refounding import first_checkpoint, read_header
from quorate.backup.verification import anchor_of
from quorate.config import Beginning
from quorate.files.client import Files
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.operations import ROOT, Lookup, Read, Write
from quorate.local.addresses import free_ports
from quorate.messages.access import STATE_FORMAT
from support.members import done
from support.old_formats import move_to_free_ports

pytestmark = pytest.mark.processes
each_cluster = pytest.mark.parametrize("name", ["redis", "bank", "files", "founded"])


@pytest.fixture(autouse=True)
def _unpacked(tmp_path, monkeypatch):
    unpack_archive(Path(__file__).with_name("format-6.tar.xz"), tmp_path)
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def start(start_cluster, tmp_path):
    def start(folder):
        move_to_free_ports(tmp_path / folder)
        return start_cluster(directory=tmp_path / folder, with_redis=False).wait_until_up()

    return start


def add_one(name, client):
    """Returns the new count."""
    if name == "redis":
        return int(done("invoke", client, "--timeout", "60", "--", "INCR", "count"))
    if name != "files":
        return int(done("objects", "call", client, "Bank", "main", "deposit", "alice", "1", "--timeout", "60"))
    with connect_sync(client, wait_seconds=60) as connected:
        files = Files(connected, Caller(uid=0), timeout=60)
        inode = files.run(Lookup(ROOT, b"count")).file.inode
        files.run(Write(inode, None, b"."))
        return files.run(Read(inode)).data.count(b".")


def assert_same_answers(name, client):
    for recorded in json.loads(Path("answers.json").read_text())[name]:
        words = [client if word == "DIR" else word for word in recorded["command"]]
        assert done(*words) == recorded["output"]


def recorded_history(name):
    return list(map(json.loads, Path(f"{name}-history.jsonl").read_text().splitlines()))


def trusting(name):
    return "--fingerprint", json.loads(Path("fingerprints.json").read_text())[name]


def forget_the_classes():
    """Each backup has to bring them."""
    Path("bank.py").unlink(missing_ok=True)
    shutil.rmtree("bank.versions", ignore_errors=True)


def raise_the_format(name):
    if name != "founded":
        done("upgrade", name, "--timeout", "60")
        return
    done("upgrade", "founded/client", "--timeout", "60", code=5)
    for organisation in ("riga", "bern"):
        done("proposal", "approve", f"founded/{organisation}-administrator", "2", "--yes", "--timeout", "60")


@each_cluster
def test_folders_restart_and_upgrade_and_their_history_goes_on(name, start):
    cluster, client = start(name), f"{name}/client"
    assert add_one(name, client) == 21
    raise_the_format(name)
    assert add_one(name, client) == 22
    assert_same_answers(name, client)
    status = cluster.status()
    assert status["state_format"] == STATE_FORMAT
    assert {replica["votes_lost"] for replica in status["replicas"]} == {None}
    done("backup", client, f"{name}-backups", "--incremental")
    verified = json.loads(done("verify", f"{name}-backups", "--keys", client, "--json"))
    assert ([len(span["files"]) for span in verified["spans"]], verified["problems"]) == ([5], [])
    assert verified["spans"][0]["files"][-1].endswith(".backup")  # the batches lead up to it
    assert json.loads(done("backup", client, f"{name}-backups", "--incremental", "--json"))["has_batches"]


def test_a_key_loses_volumes_only_after_a_yes(start):
    cluster = start("files")
    for name, prefix in (("one", "user"), ("several", "user-")):
        done("client", "add", "files", name, "--out", name, "--prefix", prefix, "--timeout", "60")
    done("backup", "files", "keys.backup", "--timeout", "60")
    restore = "restore", "keys.backup", "restored", "--keys", "files", "--port-base", free_ports(4)[0]
    for command in (restore, ("upgrade", "files", "--timeout", "60")):
        refusal = done(*command, code=1)
        assert "the prefix user of the key one" in refusal
        assert "several" not in refusal
    backup, folder = Path("keys.backup"), Path("files")
    anchor = anchor_of(read_header(backup, ""), folder, None)
    old, beginning = anchor.configuration, Beginning(0, "0" * 64, 1, "0" * 64)
    joint = replace(old, clients=old.clients[:1], state_format=STATE_FORMAT, beginning=beginning)
    with first_checkpoint(backup, anchor, joint, folder, lambda *_: None) as first:
        assert "the prefix user of the key one" in first.lost_by_format[0]
    assert cluster.status()["state_format"] == 6
    done("upgrade", "files", "--yes", "--timeout", "60")
    assert cluster.status()["state_format"] == STATE_FORMAT


@each_cluster
def test_backups_and_increments_restore_exactly_what_was_acknowledged(name, start):
    counting = [one for one in recorded_history(name) if any(map(one["operation"].count, ("count", "deposit")))]
    for number, (count, file, *options) in enumerate([
        (20, f"{name}-folders.backup"),
        (15, f"{name}.backup"),
        (14, f"{name}-backups", "--live", "--before", counting[-1]["position"].partition(".")[0]),
    ]):  # fmt: skip
        forget_the_classes()
        folder = f"restored-{number}"
        done(
            "restore",
            file,
            folder,
            "--yes",
            *trusting(name),
            "--replicas",
            "1",
            "--port-base",
            free_ports(1)[0],
            *options,
        )
        cluster = start(folder)
        assert add_one(name, folder) == count + 1
        if count == 20:
            assert_same_answers(name, folder)
        assert cluster.end() == 0


@each_cluster
def test_increments_give_the_same_history_and_receipts_are_valid(name):
    forget_the_classes()
    lines = done("history", f"{name}-backups", *trusting(name), "--json").splitlines()
    for line, recorded in zip(lines, recorded_history(name), strict=True):
        assert json.loads(line).items() >= recorded.items()
    call = {"redis": "INCR count", "files": "Write"}.get(name, "deposit")
    for trust in (("--keys", f"{name}/client"), trusting(name)):
        assert call in json.loads(done("receipt", "verify", f"{name}.receipt.json", *trust, "--json"))["call"]


def test_encrypted_keys_open_with_their_passphrase_files(start):
    start("files")
    for client in ("plain", "windows"):
        Path(f"{client}.passphrase").chmod(0o600)
        assert "todo" in done("files", "ls", f"files/{client}", "/docs", "--passphrase-file", f"{client}.passphrase")


def test_the_authority_renews_the_certificates(start):
    done("init", "redis", "--renew-certificates")
    start("redis")
    assert add_one("redis", "redis") == 21
