"""What was acknowledged stays, whatever is edited between a stop and a start. With real processes."""

from __future__ import annotations

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorate.client.sync import connect_sync
from quorate.errors import OperationFailed, RequestTimeout
from quorate.folders.folder import load_configuration
from quorate.runtime.disk.attempts import read_notes
from support.deadlines import scaled

pytestmark = pytest.mark.processes

BANK = """
import quorate

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance
"""

BANK_WITH_FEES = """
import pathlib, quorate

FEES = [int(fee) for fee in pathlib.Path("fees.txt").read_text().split()]

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int, kind: int) -> None:
        self.balance += amount - FEES[kind]

    @quorate.reads
    def get(self) -> int:
        return self.balance
"""

TOTAL = """
import os, time
from quorate.services.counter import CounterService

class Total(CounterService):
    def execute(self, operation, context):
        while operation == b"add 100":  # it is slow also for a replica that begins late
            time.sleep(0.05)
            if os.path.exists("finish"):
                break
        return super().execute(operation, context)
"""
EDITED = TOTAL.replace("execute(operation, context)", "execute(operation.replace(b'add 7', b'add 6'), context)")


@pytest.fixture
def up(tmp_path, monkeypatch, start_cluster):
    """Starts the cluster `c` in the current folder, which is a new one."""
    monkeypatch.chdir(tmp_path)
    return lambda service: start_cluster("--service", service, with_redis=False, directory=Path("c")).wait_until_up()


def ask(*operations, timeout=30):
    with connect_sync("c", wait_seconds=30) as client:
        return [client.invoke(operation, timeout) for operation in operations][-1]


def call(*texts):
    calls = ", ".join(f"c.open(bank.Account, 'a').{text}" for text in texts)
    connect = f"quorate.connect_sync('c', wait_seconds={scaled(30)})"  # replicas restart after each dropped timer
    program = f"import quorate, bank\nwith {connect} as c, quorate.timeout({scaled(30)}): print([{calls}][-1])"
    return int(subprocess.run([sys.executable, "-c", program], stdout=subprocess.PIPE, check=True).stdout)


def troubles(helpers):
    return [text for replica in helpers.status(Path("c"))["replicas"] if (text := replica["service_trouble"])]


def test_a_class_that_is_edited_does_not_change_the_past(up, helpers) -> None:
    """Replaying the log with the edited file would change acknowledged writes."""
    Path("bank.py").write_text(BANK)
    cluster = up("bank")
    assert call("deposit(200)") == 200
    Path("bank.py").write_text(BANK.replace("+= amount", "+= amount - 10"))
    assert helpers.quorate("upgrade", "c", "bank").returncode == 0
    assert call("deposit(100)") == 290
    cluster.end()

    Path("bank.py").write_text(BANK.replace("deposit", "pay_in"))
    for path in Path("c").glob("replica-[12]/storage/*/conditions.log"):
        path.unlink()  # as if an older version of Quorate had run there
    assert helpers.quorate("backup", "c/replica-0", "c/replica-1", "file").returncode == 0
    cluster = up("bank")

    assert "bank.py has changed" in cluster.output
    assert call("pay_in(1)") == 291
    cluster.end()

    assert helpers.quorate("restore", "file", "c", "--replace").returncode == 0
    up("bank")
    assert call("pay_in(2)") == 292


def test_replicas_start_and_are_backed_up_beside_a_class_file_that_cannot_be_imported(up, helpers) -> None:
    Path("bank.py").write_text(BANK)
    cluster = up("bank")
    assert call("deposit(200)") == 200
    cluster.end()

    Path("bank.py").write_text(BANK + "def (")
    assert helpers.quorate("backup", "c/replica-0", "c/replica-1", "file").returncode == 0
    for number in range(4):
        helpers.quorate_in_background("replica", f"c/replica-{number}")
    helpers.eventually(lambda: helpers.status(Path("c"))["healthy"], "the start", 60)

    Path("bank.py").write_text(BANK)
    assert call("deposit(1)") == 201


def test_a_slow_batch_that_ends_after_skip_is_not_acknowledged_and_then_lost(up, helpers) -> None:
    def executing():
        notes = [read_notes(path, load_configuration(path).incarnation) for path in Path("c").glob("replica-*")]
        suspects = [one.suspect for one in notes if one.suspect and one.suspect.operation == b"add 100"]
        return len(suspects) >= 2 and suspects[0]  # these may block before they send their PREPAREs

    Path("total.py").write_text(TOTAL)
    cluster = up("total:Total")
    with connect_sync("c") as client, ThreadPoolExecutor() as pool:
        assert client.invoke(b"add 1") == b"1"
        slow = pool.submit(client.invoke, b"add 100", 60)
        number = helpers.eventually(executing, "the slow batch").batch.sequence_number
        assert helpers.quorate("skip", "c", str(number)).returncode == 0
        Path("finish").touch()
        assert isinstance(slow.exception(), OperationFailed)
        assert client.invoke(b"add 1") == b"2"
    cluster.end()

    up("total:Total")
    assert ask(b"get") == b"2"


def test_a_poison_timer_is_dropped_and_runs_once_its_class_is_corrected(up, helpers) -> None:
    later = """
    def later(self, size: int) -> int:
        return max(quorate.call_later(number / 1000, self._grow, size) for number in range(250))

    def _grow(self, size: int) -> None:
        self.balance += len("x" * size)
"""
    Path("bank.py").write_text(BANK + later)
    cluster = up("bank")
    call("later(10**15)")
    helpers.eventually(lambda: "operation-dropped" in cluster.output, "the drop", 90)
    assert call("deposit(1)") == 1
    cluster.end()

    Path("bank.py").write_text(BANK + later.replace('"x" * size', "str(size)"))
    up("bank")
    helpers.eventually(lambda: call("deposit(0)") == 1 + 250 * 16, "the corrected timer", 90)


def test_disk_7_a_service_whose_code_is_edited_answers_nothing_until_it_is_put_back(up, helpers) -> None:
    Path("total.py").write_text(TOTAL)
    cluster = up("total:Total")
    assert ask(b"add 1", b"add 7") == b"8"
    for number in range(4):
        cluster.kill_replica(number)
    cluster.destroy()

    Path("total.py").write_text(EDITED)
    cluster = up("total:Total")
    helpers.eventually(lambda: len(troubles(helpers)) == 4, "the alarm")
    cause = r"batch \d+ has other results .* Changed since then: the source of total.py \(was"
    assert re.search(cause, troubles(helpers)[0])
    helpers.eventually(lambda: "has other results" in cluster.output, "the alarm in the log")
    with pytest.raises(RequestTimeout), connect_sync("c") as client:
        client.query(b"get", 1.5)
    cluster.end()

    Path("total.py").write_text(TOTAL)
    cluster = up("total:Total")
    assert ask(b"get") == b"8"

    def has_fetched():
        replica = helpers.status(Path("c"))["replicas"][2]
        return replica["status"] == "normal" and replica["epoch"] and not replica["service_trouble"]

    cluster.kill_replica(2)
    Path("total.py").write_text(EDITED)
    helpers.quorate_in_background("replica", "c/replica-2")
    helpers.eventually(has_fetched, "the recovery of the replica that differs alone", 60)
    cluster.kill_replica(3)
    assert ask(b"get") == b"8"


def test_disk_7_a_class_that_returns_the_same_and_stores_something_else_is_noticed(up, helpers) -> None:
    """No version covers a data file. The second deposit is one that the native core executes and notes."""
    Path("bank.py").write_text(BANK_WITH_FEES)
    Path("fees.txt").write_text("0 0")
    cluster = up("bank")
    assert call("deposit(100, 0)", "deposit(100, 1)", "get()") == 200
    for number in range(4):
        cluster.kill_replica(number)
    cluster.destroy()

    Path("fees.txt").write_text("0 2")
    assert helpers.quorate("backup", "c/replica-0", "c/replica-1", "file").returncode == 0
    assert "other results" in helpers.quorate("restore", "file", "c", "--replace").stderr
    cluster = up("bank")
    helpers.eventually(lambda: len(troubles(helpers)) == 4, "the alarm")
    cluster.end()

    Path("fees.txt").write_text("0 0")
    up("bank")
    assert call("get()") == 200


def test_disk_6_a_fixed_setting_is_refused_and_can_be_changed_as_the_refusal_says(up, helpers) -> None:
    cluster = up("counter")
    assert ask(b"add 1") == b"1"
    assert helpers.quorate("backup", "c", "file").returncode == 0
    cluster.end()
    for path in Path("c").glob("*/cluster.toml"):
        path.write_text(path.read_text().replace("checkpoint_interval = 128", "checkpoint_interval = 1000"))

    for command in (("replica", "c/replica-0"), ("up", "--dir", "c")):
        refused = helpers.quorate(*command)
        assert refused.returncode == 2
        assert "checkpoint_interval is 1000, but this replica's storage was written with 128" in refused.stderr
    restored = helpers.quorate("restore", "file", "c", "--replace")
    assert restored.returncode == 0, restored.stderr

    up("counter").kill_replica(0)
    assert ask(b"add 1") == b"2"
