"""SQLite in WAL mode, through two real mounts."""

import shutil
import sqlite3
import subprocess
import sys
import threading
from contextlib import closing, suppress

import pytest

from support.clusters import eventually
from support.files.rig import SECONDS, Rig, kill, need_fuse

pytestmark = pytest.mark.processes

COMMIT_AND_WAIT = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.executescript("pragma synchronous=off; insert into orders values (1)")
print(flush=True)
input()
"""


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    home = tmp_path_factory.mktemp("wal")
    need_fuse(home / "probe")
    with closing(Rig(home, replicas=1)) as rig:
        rig.start_replicas()
        timer = threading.Timer(4 * SECONDS, rig.kill_mounts)  # pytest-timeout does not end a wait in a mount
        timer.start()
        rig.mount("a"), rig.mount("b")
        yield rig
        timer.cancel()
        assert "request-failed" not in rig.log("a") + rig.log("b")


@pytest.fixture
def paths(rig, request):
    """Those of one new database in both mounts."""
    paths = [rig.home / mount / f"{request.node.name}.db" for mount in "ab"]
    with connect(paths[0]) as db:
        db.executescript("pragma journal_mode=wal; create table orders(n)")
    return paths


def connect(path, mode="rwc"):
    return closing(sqlite3.connect(f"file:{path}?mode={mode}", isolation_level=None, uri=True))


def orders_once_free(db):
    def rows():
        with suppress(sqlite3.OperationalError):
            return [db.execute("select count(*) from orders").fetchone()[0]]

    return eventually(rows, "the other mount's release", SECONDS)[0]


@pytest.mark.parametrize("mode", ["rw", "ro"])
def test_a_second_mount_is_refused_until_the_last_connection_of_the_first_is_closed(rig, paths, mode):
    here, there = paths
    with connect(there, mode) as stranger:
        with connect(here) as last:
            with connect(here) as first:
                for db in (first, last):
                    db.execute("insert into orders values (1)")
            for statement in ("insert into orders values (2)", "select * from orders"):
                with pytest.raises(sqlite3.OperationalError, match="unable to open database file"):
                    stranger.execute(statement)
            last.execute("insert into orders values (3)")
        assert orders_once_free(stranger) == 3
    assert "database-in-use" in rig.log("b")


def test_the_commits_of_a_killed_program_reach_the_next_mount(paths):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    for commits, (path, other) in enumerate((paths, reversed(paths)), start=1):
        with subprocess.Popen([sys.executable, "-c", COMMIT_AND_WAIT, path], **pipes) as program:
            assert program.stdout.readline()
            kill(program)
        with connect(other) as db:
            assert orders_once_free(db) == commits


def test_mounts_that_compete_keep_every_commit(paths):
    def insert(path):
        for _ in range(10):
            eventually(lambda: try_to_insert(path), "a commit", SECONDS)

    def try_to_insert(path):
        with connect(path) as db:
            try:
                db.executescript("pragma synchronous=off; insert into orders values (zeroblob(3000))")
            except sqlite3.OperationalError:
                return False
            db.execute("pragma wal_checkpoint(truncate)")
            return True

    rival = threading.Thread(target=insert, args=(paths[1],))
    rival.start()
    insert(paths[0])
    rival.join()
    with connect(paths[0]) as db:
        assert orders_once_free(db) == 20
        assert db.execute("pragma integrity_check").fetchall() == [("ok",)]


def test_a_program_that_only_copies_the_log_is_not_refused(paths, tmp_path):
    with connect(paths[0]) as db:
        db.execute("insert into orders values (1)")
        assert shutil.copy(f"{paths[1]}-wal", tmp_path / "copy").stat().st_size
