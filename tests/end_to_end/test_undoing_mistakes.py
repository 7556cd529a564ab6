"""For each service, a mistake is found with `history` and undone as docs/operations/history.md says."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from support.clusters import create_for_up, eventually, run_quorate
from support.deadlines import scaled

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
    for change in ("member replace shop 2", "settings shop checkpoint_interval=24 reply_bytes_max=20000000"):
        eventually(lambda: helpers.status(Path("shop"))["healthy"], "a healthy cluster", 60)
        quorate(change)


def start_copy_before(text, helpers, field="position"):
    quorate("backup shop backups --incremental")
    mistake = found(text)[0]
    assert mistake["client"] == "client"
    quorate(f"restore backups past --keys shop --before {mistake[field]}")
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
    quorate("files get past /photos rescued")
    quorate("files put shop rescued /photos")
    quorate("files get shop /photos/cat.jpg cat.jpg")
    assert Path("cat.jpg").read_bytes() == content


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
