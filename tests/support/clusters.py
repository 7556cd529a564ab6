"""Clusters of real processes."""

from __future__ import annotations

import ctypes
import json
import os
import re
import signal
import subprocess
import sys
import threading
import time
from argparse import ArgumentParser
from collections.abc import Callable
from pathlib import Path
from typing import Any

import redis
from click.testing import CliRunner

from quorate.cli import status
from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.services.registry import SHORT_NAMES
from support.deadlines import scaled

START_SECONDS = 40.0
_POLL_SECONDS = 0.05


def eventually(condition: Callable[[], Any], what: str, seconds: float = 20.0) -> Any:
    """The first true value of *condition*; the test fails when none comes in time."""
    deadline = time.monotonic() + scaled(seconds)
    while not (value := condition()):
        assert time.monotonic() < deadline, f"{what}: not within {scaled(seconds)} seconds"
        time.sleep(_POLL_SECONDS)
    return value


def is_alive(pid: int) -> bool:
    """Whether a process runs; one that ended and was not waited for does not."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):  # gone before it was opened, or before it was read
        return False


def run_quorate(*arguments: str, seconds: float = 60.0) -> subprocess.CompletedProcess[str]:
    """Run a command to its end."""
    command = [sys.executable, "-m", "quorate", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=scaled(seconds), check=False)


def create_for_up(directory: Path, options: tuple[str, ...], **settings: Any) -> None:
    """Create the cluster that `quorate up` would create with these options, but with other settings."""
    parser = ArgumentParser(allow_abbrev=False)
    parser.add_argument("--replicas", type=int, default=4)
    parser.add_argument("--service", default="redis")
    parser.add_argument("--durability", default="sync")
    parser.add_argument("--tls", dest="transport", action="store_const", const="tls", default="tcp")
    wanted, _ = parser.parse_known_args(options)
    addresses = [(LOOPBACK, port) for port in free_ports(wanted.replicas)]
    service = SHORT_NAMES.get(wanted.service, wanted.service)
    usual = {"durability": wanted.durability, "transport": wanted.transport}
    usual |= {"early_proposals": False} if "--lab" in options else {}
    create_cluster(directory, addresses, service, new_settings(**usual | settings))


class RunningCluster:
    """A `quorate up` in a process of its own."""

    def __init__(
        self, directory: Path, *options: str, redis_port: int | None = None, with_metrics: bool = False
    ) -> None:
        self.directory = directory
        self.redis_port = redis_port
        gateway = ["--no-redis"] if redis_port is None else ["--redis", f"{LOOPBACK}:{redis_port}"]
        gateway = [] if "--http" in options else gateway
        metrics = [] if with_metrics else ["--no-metrics"]  # their imports would add up over all tests
        self.process = subprocess.Popen(
            [sys.executable, "-m", "quorate", "up", "--json", "--dir", str(directory), *gateway, *metrics, *options],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self._printed: list[str] = []
        self.errors: list[str] = []
        self._readers = [
            threading.Thread(target=self._read, args=pair, daemon=True)
            for pair in ((self.process.stdout, self._printed), (self.process.stderr, self.errors))
        ]
        for reader in self._readers:
            reader.start()

    @staticmethod
    def _read(stream: Any, lines: list[str]) -> None:
        for line in stream:
            lines.append(line.rstrip("\n"))

    def _read_to_the_end(self) -> None:
        """It has ended; what it printed may not have been read yet."""
        for reader in self._readers:
            reader.join(5)

    @property
    def events(self) -> list[dict[str, Any]]:
        """Its events until now."""
        return [json.loads(line) for line in list(self._printed)]

    @property
    def lines(self) -> list[str]:
        """What it would have printed without `--json`."""
        return [line for event in self.events for line in event["text"].split("\n")]

    @property
    def output(self) -> str:
        """What it printed until now."""
        return "\n".join([*self.lines, *self.errors])

    def line(self, pattern: str, seconds: float = START_SECONDS) -> re.Match[str]:
        """The first line that matches *pattern*, once it is there."""
        return self._first(lambda: (re.search(pattern, line) for line in self.lines), pattern, seconds)

    def event(self, name: str, seconds: float = START_SECONDS) -> dict[str, Any]:
        """The first event of this kind, once it is there."""
        return self._first(lambda: self._events_named(name), name, seconds)

    def _events_named(self, name: str) -> list[dict[str, Any]]:
        return [event for event in self.events if event["event"] == name]

    def _first(self, candidates: Callable[[], Any], what: str, seconds: float) -> Any:
        def find() -> Any:
            has_ended = self.process.poll() is not None
            if has_ended:
                self._read_to_the_end()
            found = next(filter(None, candidates()), None)
            assert found or not has_ended, f"it ended before {what!r}:\n{self.output}"
            return found

        return eventually(find, f"{what!r} in the output of quorate up", seconds)

    def wait_until_up(self) -> RunningCluster:
        """Until it says what to try."""
        self.event("ready")
        return self

    def pids(self) -> dict[int, int]:
        """The process ids of the replicas that came up."""
        return dict(sorted((event["id"], event["pid"]) for event in self._events_named("replica-up")))

    def gateway_pids(self) -> list[int]:
        """The process id of the gateway, if it came up."""
        return [event["pid"] for event in self._events_named("gateway-up")]

    def all_pids(self) -> list[int]:
        """All children that are known."""
        return [*self.pids().values(), *self.gateway_pids()]

    def kill_replica(self, replica_id: int) -> None:
        """`kill -9`, and wait until it is gone."""
        pid = self.pids()[replica_id]
        os.kill(pid, signal.SIGKILL)
        eventually(lambda: not is_alive(pid), f"the end of replica {replica_id}")

    def redis(self, **options: Any) -> redis.Redis:
        """A new client of the gateway. redis-py's own timeout is too short for large values on a busy machine."""
        assert self.redis_port is not None
        options.setdefault("socket_timeout", scaled(60))
        return redis.Redis(host=LOOPBACK, port=self.redis_port, **options)

    def status(self) -> dict[str, Any]:
        """What `quorate status --json` prints, whatever it thinks of it."""
        return Helpers.status(self.directory)

    def end(self, number: int = signal.SIGTERM, seconds: float = 20.0) -> int:
        """Signal it and wait for its end: the exit code."""
        self.process.send_signal(number)
        code = self.process.wait(scaled(seconds))
        self._read_to_the_end()
        return code

    def end_without_checkpoint(self) -> None:
        """Stop the replicas in order, but with two signals, so that they have batches to replay. Both go to the main
        thread: another one might take the second so late that the checkpoint is made."""
        for number in (signal.SIGSTOP, signal.SIGINT, signal.SIGTERM, signal.SIGCONT):
            for pid in self.pids().values():
                assert ctypes.CDLL(None).tgkill(pid, pid, number) == 0
        eventually(lambda: not any(map(is_alive, self.pids().values())), "the end of the replicas")
        self.destroy()

    def destroy(self) -> None:
        """End everything, by force where it does not go otherwise."""
        if self.process.poll() is None:
            self.process.terminate()
            try:
                self.process.wait(15)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
        for pid in self.all_pids():
            if is_alive(pid):
                os.kill(pid, signal.SIGKILL)
        self._read_to_the_end()
        for stream in (self.process.stdout, self.process.stderr):
            if stream is not None:
                stream.close()


class Helpers:
    """The functions of this module, and commands that end with the test."""

    eventually = staticmethod(eventually)
    is_alive = staticmethod(is_alive)
    quorate = staticmethod(run_quorate)

    @staticmethod
    def kill(pid: int) -> None:
        """End a process at once, if it still runs."""
        if is_alive(pid):
            os.kill(pid, signal.SIGKILL)

    @staticmethod
    def status(directory: Path) -> dict[str, Any]:
        """What `quorate status --json` prints. Many tests ask again and again, so the command runs in this process."""
        completed = CliRunner().invoke(status.status, [str(directory), "--json"], catch_exceptions=False)
        assert completed.exit_code in (0, 1), completed.stderr
        report: dict[str, Any] = json.loads(completed.stdout)
        return report

    def __init__(self) -> None:
        self.background: list[subprocess.Popen[bytes]] = []

    def quorate_in_background(self, *arguments: str) -> subprocess.Popen[bytes]:
        """Start a command that ends with the test."""
        process = subprocess.Popen(
            [sys.executable, "-m", "quorate", *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.background.append(process)
        return process
