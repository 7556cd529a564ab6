"""Indexes, cursors and failed timers on real replicas: through a kill of all, an empty disk and a restore."""

import json
import os
import runpy
import signal
from pathlib import Path

import pytest

import quorate
from support.clusters import eventually, is_alive, run_quorate
from support.members import done

pytestmark = pytest.mark.processes

SOURCE = """
from dataclasses import dataclass
import quorate

@dataclass
class Payment:
    reference: int

@quorate.replicated
class Bank:
    payments: quorate.Map[int, Payment] = quorate.Map()
    # an index
    events: quorate.Log[int] = quorate.Log()

    def pay(self, first: int, count: int, reference: int | None = None) -> None:
        for number in range(first, first + count):
            self.payments[number] = Payment(number if reference is None else reference)

    def begin(self) -> None:
        quorate.call_later(0, self._settle)

    def _settle(self) -> None:
        self.events.append(len(self.payments) // 0)

    @quorate.reads
    def last(self) -> list[int]:
        return [key for key, _ in self.by_reference.find(limit=2, reverse=True)]

    @quorate.reads
    def since(self, cursor: quorate.Cursor | None) -> tuple[list[int], quorate.Cursor]:
        return self.events.since(cursor)
"""
MENDED = SOURCE.replace("// 0", "").replace(
    "# an index", "by_reference = quorate.Index(payments, 'reference', unique=True)"
)


def call(*words, code=0):
    return done("objects", "call", "shop", "Bank", "b", *words, code=code)


def says(command, text):
    return lambda: text in run_quorate(command, "shop").stdout


def test_they_hold_through_a_kill_of_all_a_state_transfer_and_a_restore(start_cluster, tmp_path, monkeypatch):
    def start():
        return start_cluster("--service", "clearing", directory=tmp_path / "shop", with_redis=False).wait_until_up()

    monkeypatch.chdir(tmp_path)
    Path("clearing.py").write_text(SOURCE)
    bank_class, cluster = runpy.run_path("clearing.py", run_name="clearing")["Bank"], start()
    call("pay", 0, 5000)
    call("pay", 5000, 1, 7)
    call("begin")
    for command in ("status", "doctor"):
        eventually(says(command, "a timer of `Bank._settle` has failed with ZeroDivisionError"), command)
    assert "by zero" in done("objects", "failures", "shop")
    done("client", "add", "shop", "app", "--out", "app")
    assert "PermissionError" in done("objects", "failures", "app", code=1)

    Path("clearing.py").write_text(MENDED)
    done("upgrade", "shop", "clearing")
    for pid in (pids := cluster.pids().values()):
        os.kill(pid, signal.SIGKILL)
    cluster.destroy()
    eventually(lambda: not any(map(is_alive, pids)), "the end of all replicas")
    cluster = start()
    eventually(says("status", "the index `Bank.by_reference` cannot be unique"), "the build")
    failures = json.loads(done("objects", "failures", "shop", "--json"))
    assert (failures["timers"], [one["keys"] for one in failures["indexes"]]) == ([], [[[7, 5000]]])
    assert "IndexNotReady" in call("last", code=1)
    call("pay", 5000, 1)
    assert "DuplicateKey" in call("pay", 6000, 1, 7, code=1)
    with quorate.connect_sync("app") as client:
        events, cursor = next(client.tail(client.open(bank_class, "b").since, None))
    assert events == [5001]

    done("backup", "shop", "shop.backup")
    cluster.end()
    done("recover", "shop/replica-3", "--clean")
    cluster = start()
    eventually(lambda: cluster.status()["faults_left"] == 1, "the state transfer", 60)
    cluster.kill_replica(2)  # so that each result needs the replica that has fetched the state
    assert call("last").strip() == "[5000, 4999]"
    assert json.loads(call("since", cursor, "--json"))["result"] == [[], cursor]
    cluster.end()
    done("restore", "shop.backup", "shop", "--replace")
    start()
    assert call("last").strip() == "[5000, 4999]"
    assert "the cluster was restored" in call("since", cursor, code=1)
