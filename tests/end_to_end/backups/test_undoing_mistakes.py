"""For each service, a mistake is found with `history` and undone as docs/operations/history.md says."""

import json
import os
import re
import shlex
import sqlite3
import subprocess
import sys
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest

from support.clusters import create_for_up, eventually, run_quorate
from support.deadlines import scaled
from support.files.rig import need_fuse, unmount
from support.needs import unavailable

pytestmark = [pytest.mark.processes, pytest.mark.slow]

BANK = """
import quorate

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        print("noise")
        self.balance += amount  # first version
        return self.balance

    def close(self) -> None:
        self.balance = 0
"""
USERS_FOLDERS = """
mkdir -p photos/ann photos/team; cd photos
echo dear > ann/diary; echo jpeg > team/pic; echo tool > team/tool; mkfifo ann/pipe
ln team/pic team/best; ln ann/diary ../outside; ln -s ../team/pic ann/favourite
echo end | dd of=team/sparse bs=1M seek=3 status=none
chown -hR 1001:1001 ann; chown -R 1002:77 team; chmod 700 ann; chmod 2775 team; chmod 4755 team/tool
"""
GUIDE = Path(__file__).parents[3] / "docs/operations/history.md"


def described(top):
    """All that programs can see of each name, but inode numbers and ctimes. `first` tells which names are one file."""
    found, first = {}, {}
    for path in sorted(top.rglob("*")):
        name, one = path.relative_to(top), path.lstat()
        data = os.readlink(path) if path.is_symlink() else path.is_file() and (path.read_bytes(), one.st_blocks)
        xattrs = {key: os.getxattr(path, key) for key in os.listxattr(path, follow_symlinks=False)}
        links, times = (one.st_nlink, first.setdefault(one.st_ino, name)), (one.st_atime_ns, one.st_mtime_ns)
        found[name] = one.st_mode, one.st_uid, one.st_gid, links, times, xattrs, data
    return found


def quorate(command):
    done = run_quorate(*shlex.split(command), seconds=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def found(text):
    return [json.loads(line) for line in quorate(f"history backups --keys shop --json --grep {text}").splitlines()]


@pytest.fixture
def begin(start_cluster, tmp_path, monkeypatch):
    """Starts a cluster with history, and makes the first backup."""
    monkeypatch.chdir(tmp_path)

    def begin(service):
        create_for_up(
            tmp_path / "shop",
            ("--service", service),
            view_change_timeout_ms=3000,
            checkpoint_interval=16,
            history_bytes=1 << 24,
        )
        start_cluster(directory=tmp_path / "shop", with_redis=False).wait_until_up()
        quorate("backup shop backups --incremental")

    return begin


def reconfigure(helpers):
    for change in ("member replace shop 2 --yes", "settings shop checkpoint_interval=24 reply_bytes_max=20000000"):
        eventually(lambda: helpers.status(Path("shop"))["healthy"], "a healthy cluster", 60)
        quorate(change)


def start_copy_before(text, helpers, field="position"):
    quorate("backup shop backups --incremental")
    mistake = found(text)[0]
    assert mistake["client"] == "client"
    beginning = re.search(r"restore before batch (\d+)", mistake["operation"]) if field == "operation" else None
    quorate(f"restore backups past --keys shop --before {beginning[1] if beginning else mistake[field]}")
    helpers.quorate_in_background("replica", "past/replica-0")
    eventually(lambda: helpers.status(Path("past"))["replicas"][0]["last_executed"], "the copy", 60)


def test_a_flushall_is_undone_and_nothing_expires_in_the_copy(begin, helpers):
    begin("redis")
    quorate("invoke shop SET early 1")
    reconfigure(helpers)
    quorate("invoke shop SET late 2 EX 3600")
    quorate("invoke shop FLUSHALL")
    quorate("invoke shop SET afterwards 3")
    start_copy_before("FLUSHALL", helpers, "time")
    assert "'checkpoint_interval': 24, " in found("reply_bytes_max")[0]["operation"]
    left = int(quorate("invoke past PTTL late"))
    quorate("invoke past SET unrelated 4")
    assert left - int(quorate("invoke past PTTL late")) in (0, 1)  # a batch takes one microsecond
    quorate("redis export lost.rdb past")
    quorate("redis import lost.rdb shop --replace")
    assert quorate("invoke shop MGET early late afterwards").split() == ["1", "2", "3"]


def test_a_removed_tree_is_copied_back(begin, helpers):
    begin("files")
    Path("photos").mkdir()
    Path("photos/cat.jpg").write_bytes(content := bytes(range(256)) * 6000)
    quorate("files put shop photos /")
    reconfigure(helpers)
    quorate("files rm shop /photos -r")
    start_copy_before("Unlink", helpers)
    assert "Unlink default:/photos/cat.jpg" in found("Unlink")[0]["operation"]
    quorate("files copy past shop /photos")
    quorate("files get shop /photos/cat.jpg cat.jpg")
    assert Path("cat.jpg").read_bytes() == content


@contextmanager
def mounted(cluster, folder, helpers):
    helpers.quorate_in_background("mount", f"{cluster}/client", folder)
    try:
        eventually(Path(folder).is_mount, "the mount", 60)
        yield Path(folder)
    finally:
        unmount(Path(folder), is_lazy=True)


def test_the_folders_of_several_users_and_a_database_in_use_come_back_as_they_were(begin, helpers):
    need_fuse(Path("probe"))
    if os.geteuid():
        unavailable("only root can give files to other users", "run the tests as root")
    begin("files")
    with mounted("shop", "live", helpers) as live:
        since = datetime.now(UTC).isoformat()
        subprocess.run(["sh", "-ec", USERS_FOLDERS], cwd=live, check=True)
        os.setxattr(live / "photos/team/pic", "user.rating", b"5")
        os.setxattr(live / "photos/ann", "trusted.note", b"private")
        with closing(sqlite3.connect(live / "photos/index.db")) as database:
            database.executescript("create table t(a); insert into t values (1), (2), (3)")
            for number in range(3):  # each commit unlinks a journal
                (live / f"photos/ann/{number}.jpg").write_text("jpeg")
                database.executescript("insert into t values (4)")
            before = described(live)
            with closing(database.execute("select * from t")):  # it holds a lock
                subprocess.run(["rm", "-r", live / "photos"], check=True)
        search = re.search(r"--grep ('.*default:/photos.*')", GUIDE.read_text())[1]
        start_copy_before(f"{search} --since {since}", helpers, "operation")
        with mounted("past", "old", helpers) as old:
            assert described(old) == before
        row = re.search(r"(?m)^\| files \|.*", GUIDE.read_text())[0]
        for command in re.findall(r"`quorate ([^`]+)`", row):
            quorate(command)
        eventually(lambda: (live / "outside").stat().st_nlink == 2, "attributes that the kernel keeps for a second")
        assert described(live) == before
    quorate("files rm past /photos/index.db")


def test_a_call_is_undone_and_debugged_across_an_upgrade(begin, helpers):
    Path("bank.py").write_text(BANK)
    begin("bank")
    quorate("objects call shop Account alice deposit 70")
    reconfigure(helpers)
    Path("bank.py").write_text(BANK.replace("amount  # first version", "2 * amount"))
    quorate("upgrade shop bank")
    quorate("objects call shop Account alice deposit 15")
    quorate("objects call shop Account alice close")
    start_copy_before(".close(", helpers)
    assert "100" in quorate("objects show past Account alice --field balance")
    assert quorate("objects call shop Account alice deposit 50").strip() == "100"

    assert found("upgrade_classes(")
    deposits = found("deposit")
    assert [one["result"] for one in deposits] == ["70", "100"]
    Path("elsewhere").mkdir()
    command = f"-m quorate history ../backups --keys ../shop --debug {deposits[0]['position']}".split()
    typed = {"input": "p amount + 1\nlist\nquit\ny\n", "text": True, "capture_output": True, "timeout": scaled(60)}
    done = subprocess.run([sys.executable, *command], cwd="elsewhere", check=True, **typed)
    assert "runs the archived classes" in done.stderr
    assert "(Pdb) 71" in done.stdout
    assert "# first version" in done.stdout
    assert not any(Path("elsewhere").iterdir())
