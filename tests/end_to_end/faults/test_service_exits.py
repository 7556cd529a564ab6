"""Methods that would end every replica, and a replica that begins with other code."""

from __future__ import annotations

import importlib
import signal

import pytest

import quorate
from quorate.config import new_settings
from quorate.errors import RequestFailed
from quorate.folders.creation import create_cluster
from quorate.local.addresses import free_ports

pytestmark = pytest.mark.processes

SOURCE = """
import asyncio
import quorate

class Own(BaseException):
    pass

KINDS = [SystemExit, KeyboardInterrupt, GeneratorExit, asyncio.CancelledError, Own]

@quorate.replicated
class Till:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance

    def leave(self, kind: int) -> None:
        self.balance += 1000
        raise KINDS[kind]

    @quorate.reads
    def look_and_leave(self, kind: int) -> None:
        raise KINDS[kind]
"""


def test_no_method_ends_the_replicas_and_one_with_other_code_is_named(helpers, tmp_path, monkeypatch) -> None:
    source, directory = tmp_path / "tills.py", tmp_path / "data"
    source.write_text(SOURCE)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    till_class = importlib.import_module("tills").Till
    addresses = [("127.0.0.1", port) for port in free_ports(4)]
    create_cluster(directory, addresses, "tills", new_settings(checkpoint_interval=32))

    def start(replica_id):
        return helpers.quorate_in_background("replica", str(directory / f"replica-{replica_id}"))

    replicas = [start(0), start(1)]
    with monkeypatch.context() as patch:
        patch.setenv("QUORATE_NATIVE", "0")
        replicas.append(start(2))
    helpers.eventually(lambda: helpers.status(directory)["faults_left"] == 0, "three replicas", 60)
    with quorate.connect_sync(directory / "client") as cluster:
        till = cluster.open(till_class, "a")
        assert till.deposit(5) == 5
        for kind in range(5):
            for method in (till.leave, till.look_and_leave):
                with pytest.raises(RequestFailed, match="the service failed at this operation"):
                    method(kind)
        assert till.deposit(1) == 6

        source.write_text(SOURCE.replace("+= amount", "+= amount - 1"))
        late = start(3)

        def once_it_is_connected():
            found = helpers.status(directory)
            is_connected = not any(problem.startswith("the link") for problem in found["problems"])
            return found["replicas"][3]["has_other_classes"] and is_connected and found

        report = helpers.eventually(once_it_is_connected, "a problem", 60)
        assert (report["healthy"], report["faults_left"]) == (False, 0)
        assert "quorate recover DIR/replica-3 --clean" in report["problems"][-1]

        late.send_signal(signal.SIGINT)
        assert late.wait(20) == 0
        assert helpers.quorate("recover", str(directory / "replica-3"), "--clean").returncode == 0
        start(3)
        helpers.eventually(lambda: helpers.status(directory)["healthy"], "the recovery", 60)
        replicas[1].kill()
        assert till.deposit(1) == 7
