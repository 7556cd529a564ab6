"""`quorate volume` with a real replica."""

import json
import os
import pty
import re
import shlex
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate import connect_sync
from quorate.cli.main import cli
from quorate.files.client import Files
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, encode_call
from support.files.rig import SECONDS, Rig

pytestmark = pytest.mark.processes


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    with closing(Rig(tmp_path_factory.mktemp("volumes"), replicas=1)) as rig:
        rig.start_replicas()
        volume(rig.client, "add taken --size 1m")
        yield rig


def volume(client, line, code=0):
    result = CliRunner().invoke(cli, ["volume", *shlex.split(line), f"--dir={client}", f"--timeout={SECONDS}"])
    assert result.exit_code == code, (result.output, result.exception)
    return json.loads(result.stdout) if "--json" in line else result.output


def test_the_commands_of_the_guide(rig):
    guide = (Path(__file__).parents[2] / "docs/guide/files.md").read_text()
    *_, table = (volume(rig.client, a + b) for a, b in re.findall(r"\$ quorate volume (\w+) \S+([^#\n]*)", guide))

    assert re.search(r"photos +0 B +200.0 GiB +1 +4,194,304", table)
    assert volume(rig.client, "resize photos --files 5 --json")["bytes_max"] == 200 << 30
    quota = volume(rig.client, "quota photos 1000 --json")
    assert (quota["bytes_max"], quota["files_max"]) == (10 << 30, 5)
    assert volume(rig.client, "quota photos 1000 --size none --files 0 --json")["files_max"] == 0
    assert "above the limit" in volume(rig.client, "resize photos --files 0")
    assert volume(rig.client, "remove photos --yes --json")["files_used"] == 1
    assert "photos" not in volume(rig.client, "list")


def test_a_quota_keeps_the_limit_that_is_not_given(rig):
    def quota(options=""):
        space = volume(rig.client, f"quota home 7 {options} --json")
        return space["bytes_max"], space["files_max"]

    volume(rig.client, "add home --size 2G --files 100")
    assert quota("--size 1.5G") == (3 << 29, 100)
    volume(rig.client, "resize home --files 200")
    assert quota() == (3 << 29, 200), "the volume's limit has not become the user's"
    assert quota("--files 200") == (3 << 29, 200)
    assert quota("--size none") == (2 << 30, 200)
    volume(rig.client, "resize home --files 300")
    assert quota("--size 0") == (0, 200), "a limit that equalled the volume's is still the user's"


@pytest.mark.parametrize("size", ["1.5G", "1536mb", "'1.5 GiB'", "1610612736"])
def test_a_size_is_taken_as_people_and_the_table_write_it(rig, size):
    assert volume(rig.client, f"resize taken --size {size} --json")["bytes_max"] == 3 << 29


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("add taken --size 1G", "exists already"),
        ("add a/b --size 1G", "letters, digits"),
        ("add new --size 1.5", "not a number"),
        ("add new --size 9999999T", "not a number"),
        ("resize missing --size 1G", "no such volume"),
        ("resize taken", "--size, --files or both"),
        ("quota missing 7 --size 1G", "no such volume"),
        ("remove missing --yes", "no such volume"),
        ("remove default --yes", "cannot be removed"),
    ],
)
def test_bad_input_changes_nothing(rig, line, complaint):
    before = volume(rig.client, "list")
    assert complaint in volume(rig.client, line, code=2)
    assert volume(rig.client, "list") == before


def test_an_ordinary_client_only_sees_its_volumes(rig, tmp_path):
    client = tmp_path / "camera"
    CliRunner().invoke(cli, ["client", "add", str(rig.client), "camera", f"--out={client}", "--prefix=taken"])
    assert [row["volume"] for row in volume(client, "list --json")] == ["taken"]
    for line in (
        "add taken-2 --size 1G",
        "resize taken --size 1G",
        "remove taken --yes",
        "holders",
        "delegations taken --off",
    ):
        assert "administrator" in volume(client, line, code=1)


def test_holders_are_shown_and_removal_asks_first(rig):
    volume(rig.client, "add busy --size 1M")
    with connect_sync(rig.client) as client:
        files = Files(client)
        lease = files.run(op.BeginLease(600)).number
        inode = files.run(op.Create(op.FOUND, b"file"), after=[op.GetRoot(b"busy")]).file.inode
        files.run(op.SetLock(inode, op.LockRange(1, op.LockKind.EXCLUSIVE, first=5, pid=42)), lease=lease)

    [holder] = volume(rig.client, "holders --json")
    assert (holder["client"], holder["open_files"]) == ("client", {"busy": 1})
    assert re.search(rf"{lease} +client +busy +{inode} +fcntl +exclusive +5 +end +42", volume(rig.client, "holders"))

    keyboard, terminal = pty.openpty()
    command = [sys.executable, "-m", "quorate", "volume", "remove", rig.client, "busy", f"--timeout={SECONDS}"]
    for answer, code in ((b"\n", 1), (b"y\n", 0)):
        os.write(keyboard, answer)
        done = subprocess.run(command, stdin=terminal, capture_output=True, text=True, check=False)
        assert "in use by 1 mount" in done.stderr
        assert (done.returncode, "busy" in volume(rig.client, "list")) == (code, bool(code))
    os.close(keyboard)
    os.close(terminal)


def test_delegations_are_switched_and_their_holders_shown(rig):
    unused = {"volume": "taken", "enabled": True, "paused_until": None, "leases": []}
    assert volume(rig.client, "delegations taken --json") == unused
    assert "are off" in volume(rig.client, "delegations taken --off")
    assert "are on" in volume(rig.client, "delegations taken --on")
    with connect_sync(rig.client) as client:
        files = Files(client)
        lease = files.run(op.BeginLease(600)).number
        files.run(op.Delegate(op.FOUND), after=[op.GetRoot(b"taken")], lease=lease)
        assert volume(rig.client, "delegations taken --json")["leases"] == [lease]
        assert re.search(rf"{lease} +client .* taken", volume(rig.client, "holders"))
        files.run(op.EndLease(), lease=lease)


def test_a_pause_of_delegations_is_shown_with_its_remedy(rig):
    volume(rig.client, "add paused")
    change = Call(op.Create(op.FOUND, b"file"), after=(op.GetRoot(b"paused"),))
    with connect_sync(rig.client) as client:
        client.invoke(encode_call(change, can_wait=False))  # as a client of 0.3 sends it
    until = volume(rig.client, "delegations paused --json")["paused_until"]
    assert re.search(rf"paused until {re.escape(until)}.*--on", volume(rig.client, "delegations paused"))
    assert volume(rig.client, "delegations paused --on --json")["paused_until"] is None
