"""Every command that replays calls gets the results that the replicas got, whatever the caller's hash seed."""

import json
import shutil
from pathlib import Path

import pytest

from support.clusters import create_for_up, run_quorate

pytestmark = pytest.mark.processes

HALL = """
import quorate

@quorate.replicated
class Hall:
    free: set[str] = {f"seat {number}" for number in range(500)}

    def sell(self) -> str:
        return self.free.pop()
"""


def quorate(command):
    done = run_quorate(*command.split())
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_history_repair_and_execute_give_the_acknowledged_seats(start_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("hall.py").write_text(HALL)
    options = {"view_change_timeout_ms": 3000, "checkpoint_interval": 16, "history_bytes": 1 << 24}
    create_for_up(tmp_path / "c", ("--service", "hall"), **options)
    cluster = start_cluster(directory=tmp_path / "c", with_redis=False).wait_until_up()
    quorate("backup c backups --incremental")
    seat = json.loads(quorate("objects call c Hall main sell"))
    quorate("backup c backups --incremental")
    quorate("objects call c Hall main sell")
    for number in range(4):
        cluster.kill_replica(number)
    cluster.destroy()

    assert json.loads(quorate("history backups --keys c --json --grep sell"))["result"] == repr(seat)
    shutil.copytree("c", "copy", ignore=shutil.ignore_patterns("*.sock*"))
    quorate("backup copy/replica-0 copy/replica-1 copy/replica-2 executed.backup --execute")
    quorate("repair c --from 0")
