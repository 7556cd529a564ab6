"""`quorate rolling` under load, with processes that report to their service manager as they would to systemd."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports

pytestmark = [pytest.mark.processes, pytest.mark.long]


class Units:
    """Four replicas and a gateway. A replica is started again when it has ended, as by `Restart=always`."""

    def __init__(self, place: Path, stack: ExitStack) -> None:
        *ports, self.port = free_ports(5)
        addresses = [(LOOPBACK, port) for port in ports]
        self.cluster = create_cluster(place / "shop", addresses, "redis")
        self.told: list[str] = []
        self._manager = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        self._manager.bind(str(place / "notify"))
        self._manager.settimeout(0.1)
        self._commands = [["replica", str(folder)] for folder in self.cluster.replicas()]
        self._commands += [["gateway", "redis", str(place / "shop"), "--listen", f"{LOOPBACK}:{self.port}"]]
        self._environment = os.environ | {"NOTIFY_SOCKET": str(place / "notify"), "WATCHDOG_USEC": "4000000"}
        self._processes = [self._start(words) for words in self._commands]
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._watch)
        self._thread.start()
        stack.callback(self._stop)

    def _start(self, words: list[str]) -> subprocess.Popen[bytes]:
        return subprocess.Popen([sys.executable, "-m", "quorate", *words], env=self._environment)

    def _watch(self) -> None:
        while not self._end.is_set():
            try:
                self.told += self._manager.recv(1000).decode().splitlines()
            except TimeoutError:
                for place, process in enumerate(self._processes):
                    if process.poll() is not None:
                        self._processes[place] = self._start(self._commands[place])

    def _stop(self) -> None:
        self._end.set()
        self._thread.join()
        for process in self._processes:
            process.kill()
            process.wait()


@pytest.fixture
def units(tmp_path: Path, helpers: Any) -> Iterator[Units]:
    with ExitStack() as stack:
        started = Units(tmp_path, stack)
        helpers.eventually(lambda: started.told.count("READY=1") == 5, "all are ready", 120)
        yield started


def test_a_rolling_restart_under_load_loses_nothing(units: Units, helpers: Any) -> None:
    shop, end = str(units.cluster.path), threading.Event()

    def increment() -> list[int]:
        with redis.Redis(LOOPBACK, units.port, retry=Retry(NoBackoff(), 0), socket_timeout=60) as client:
            return [client.incr("counter") for _ in iter(lambda: end.wait(0.005), True)]

    with ThreadPoolExecutor(2) as callers:
        calls = [callers.submit(increment) for _ in range(2)]
        try:
            stop = f"kill $(cat {shop}/replica-{{n}}/lock)"
            rolled = helpers.quorate("rolling", shop, "--json", "--wait", "120", "--", "sh", "-c", stop, seconds=600)
        finally:
            end.set()
    numbers = sorted(number for call in calls for number in call.result())

    document = json.loads(rolled.stdout)
    assert (rolled.returncode, sorted(document["restarted"]), document["stopped_because"]) == (0, [0, 1, 2, 3], None)
    assert document["primary"] == document["primary_before"] == helpers.status(units.cluster.path)["view"] % 4
    assert numbers == list(range(1, len(numbers) + 1))
    assert units.told.count("READY=1") == 9
    assert "WATCHDOG=1" in units.told
    assert any(line.startswith("STATUS=backup in view") for line in units.told)


def test_it_stops_at_a_command_that_fails_hangs_or_restarts_nothing(units: Units, helpers: Any) -> None:
    helpers.eventually(lambda: helpers.status(units.cluster.path)["healthy"], "a healthy cluster", 60)
    for command, words in (
        (["sh", "-c", "exit 7 # {n}"], "exit code 7"),
        (["sleep", "100{n}"], "has not returned"),
        (["no-such-program", "{n}"], "cannot be run"),
        (["true", "{n}"], "has not restarted"),
    ):
        rolled = helpers.quorate("rolling", str(units.cluster.path), "--wait", "2", "--", *command)
        assert rolled.returncode == 1
        assert words in rolled.stdout
        assert "--replica 0 --replica 1 --replica 2 --replica 3" in rolled.stdout


def test_a_replica_that_dies_late_stops_the_restart(units: Units, helpers: Any) -> None:
    shop = units.cluster.path
    helpers.eventually(lambda: helpers.status(shop)["healthy"], "a healthy cluster", 60)
    restart = ["sh", "-c", f"kill $(cat {shop}/replica-{{n}}/lock)"]
    with ThreadPoolExecutor(1) as pool:
        options = "--json", "--stay-up", "600", "--wait", "600"
        rolling = pool.submit(helpers.quorate, "rolling", str(shop), *options, "--", *restart, seconds=120)
        helpers.eventually(lambda: units.told.count("READY=1") == 6 or rolling.done(), "the first restart", 60)
        assert not wait([rolling], timeout=20).done, "it waits, although the replica has caught up"
        assert units.told.count("READY=1") == 6
        os.kill(int((shop / "replica-1" / "lock").read_text()), signal.SIGKILL)
    document = json.loads(rolling.result().stdout)
    assert (rolling.result().returncode, document["restarted"], document["left"]) == (1, [], [0, 1, 2, 3])
    assert "was started again" in document["stopped_because"]
