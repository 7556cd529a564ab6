"""Real mounts that hold delegations. Each test has a new volume, as a recall suspends them for a while."""

import fcntl
import os
import signal
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from quorate import connect_sync
from quorate.files.client import Files, result_of
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, encode_call
from support.clusters import Helpers, eventually
from support.files.rig import SECONDS, Rig, need_fuse

pytestmark = [pytest.mark.processes, pytest.mark.slow]


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    home = tmp_path_factory.mktemp("recalls")
    need_fuse(home / "probe")
    with closing(Rig(home)) as rig:
        rig.start_replicas()
        yield rig


class Volume:
    def __init__(self, rig, client):
        self.rig, self.client, self.files, self.name = rig, client, Files(client), f"v{len(rig.mounts)}"
        self.files.run(op.SetVolume(self.name.encode(), 1 << 26, 100))
        self.root = self.files.run(op.GetRoot(self.name.encode())).inode

    def mount(self):
        return self.rig.mount(f"mount-{len(self.rig.mounts)}", "--volume", self.name, "--lease", "600")

    def delegate_to(self, folder):
        def is_delegated():
            self.files.run(op.SetDelegations(self.root, True))  # ends the pause after a recall
            os.listdir(folder)
            return [one.is_recalled for one in self.files.run(op.GetDelegations(self.root)).holders] == [False]

        eventually(is_delegated, "a delegation", SECONDS)


@pytest.fixture
def volume(rig):
    timer = threading.Timer(4 * SECONDS, rig.kill_mounts)  # the alarm of pytest-timeout does not end a wait in a mount
    timer.start()
    with connect_sync(rig.client, wait_seconds=SECONDS) as client:
        yield Volume(rig, client)
    timer.cancel()
    rig.kill_mounts()
    assert not [folder for folder in rig.mounts if "Traceback" in rig.log(folder.name)]


def contents(folder):
    return {path.name: path.read_text() for path in folder.iterdir()}


@pytest.mark.parametrize("is_frozen", [True, False])
def test_a_holder_shows_what_another_mount_has_changed(rig, volume, is_frozen):
    holder, other = volume.mount(), volume.mount()
    before = dict.fromkeys(("rewritten", "moved", "removed", "locked"), "old")
    for name in before:
        (holder / name).write_text("old")
    volume.delegate_to(holder)
    with (holder / "removed").open() as removed, (holder / "locked").open("r+") as locked, ThreadPoolExecutor() as pool:
        assert (contents(holder), (holder / "made").exists()) == (before, False)
        fcntl.lockf(locked, fcntl.LOCK_EX, 1)
        if is_frozen:
            rig.mounts[holder].send_signal(signal.SIGSTOP)
        try:
            (other / "rewritten").write_text("new")
            (other / "made").write_text("new")
            (other / "moved").rename(other / "aside")
            (other / "removed").unlink()
            early = pool.map(lambda name: (holder / name).read_text(), ("rewritten", "made"))
            with (other / "locked").open("r+") as rival, pytest.raises(BlockingIOError):
                fcntl.lockf(rival, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)
        finally:
            rig.mounts[holder].send_signal(signal.SIGCONT)
        (holder / "moved").write_text("new")
        assert list(early) == ["new", "new"]

        def is_returned():
            return not any(one.is_recalled for one in volume.files.run(op.GetDelegations(volume.root)).holders)

        eventually(is_returned, "the return", SECONDS)
        with (other / "locked").open("r+") as rival:
            fcntl.lockf(rival, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 1)
            with pytest.raises(BlockingIOError):
                fcntl.lockf(rival, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)
        assert removed.read() == "old"
    after = {"rewritten": "new", "made": "new", "moved": "new", "aside": "old", "locked": "old"}
    assert contents(holder) == contents(other) == after


def test_sqlite_loses_no_commit_when_a_second_mount_joins(volume):
    def count_up(folder):
        with closing(sqlite3.connect(folder / "db", timeout=3 * SECONDS, isolation_level=None)) as db:
            for _ in range(6):
                db.execute("update counter set value = value + 1")
            return db.execute("select value from counter").fetchone()[0]

    holder, other = volume.mount(), volume.mount()
    volume.delegate_to(holder)
    with closing(sqlite3.connect(holder / "db", isolation_level=None)) as db, ThreadPoolExecutor() as pool:
        db.execute("create table counter as select 0 as value")
        assert max(pool.map(count_up, (holder, other))) == 12


def test_other_clients_write_beside_a_holder(rig, volume, tmp_path):
    holder = volume.mount()
    (tmp_path / "copied").write_text("text")
    volume.delegate_to(holder)
    done = Helpers.quorate("files", "put", str(rig.client), str(tmp_path / "copied"), "/", "--volume", volume.name)
    assert done.returncode == 0, done.stderr
    assert contents(holder) == {"copied": "text"}

    volume.delegate_to(holder)
    with (holder / "copied").open() as file:
        result_of(volume.client.invoke(encode_call(Call(op.Unlink(volume.root, b"copied"))), None))  # as 0.3 sends it
        eventually(lambda: not os.listdir(holder), "the recall", SECONDS)
        assert file.read() == "text"
