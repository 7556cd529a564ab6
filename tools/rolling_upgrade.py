"""Upgrades a cluster from an earlier commit, one replica after the other, under load: `make rolling-upgrade`.

The earlier version comes from git, and is installed with its native extension in build/rolling-upgrade. Clients of both
versions write all the time. Each checks every answer, and at the end, after all replicas were killed and started again,
everything that it was told. `quorate upgrade` shuts out those of the earlier version, whose writes are then checked for
them. The others go on while a replica is replaced and a setting changes. The exit code is 1 if anything is lost,
doubled or refused. The earlier version runs this file too, for its clients.

With --short nothing is installed: the earlier version runs in Python, with the packages of this environment. Clients
write less, and members and settings stay as they are. With --links a relay makes the links long, and there are four
clients of each version; the members stay, as the relay has no links for others.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import shlex
import socket
import subprocess
import sys
import tempfile
import threading
import time
import venv
from bisect import bisect_right
from collections.abc import Callable
from contextlib import ExitStack, suppress
from importlib.metadata import version
from itertools import product
from pathlib import Path
from random import Random
from typing import Any, Final

import quorate
from quorate.files.client import Files
from quorate.files.protocol import operations
from quorate.local import addresses
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.redis.tools import redis_operation

ROOT: Final = Path(__file__).resolve().parents[1]
BUILD: Final = ROOT / "build" / "rolling-upgrade"
EARLIER: Final = "6f7d1de"
REPLICAS: Final = 4
WRITES_A_STEP: Final = 200
"""Each client writes so many times between two steps, which is more than a checkpoint interval."""
SHORT_WRITES_A_STEP: Final = 30
SHORT_PAUSE_SECONDS: Final = 0.03
PATIENCE: Final = 120.0
JOURNAL: Final = """
import pydantic, quorate

class Span(pydantic.BaseModel, revalidate_instances="always"):
    last: int = 0

    @pydantic.model_validator(mode="after")
    def in_order(self):
        assert self.last >= 0
        return self

@quorate.replicated
class Journal:
    count: pydantic.NonNegativeInt = 0
    span: Span = Span()
    entries: quorate.Map[int, str] = quorate.Map()

    def append(self, entry: str) -> int:
        self.count += 1
        self.entries[self.count] = entry
        return self.count

    def spoil(self, way: int, amount: pydantic.PositiveInt) -> None:
        self.count -= amount * (way == 1)
        self.span.last -= way == 2

    @quorate.reads
    def everything(self) -> list[str]:
        return list(self.entries.values())
"""


class Failed(Exception):
    """The upgrade did not go as promised."""


def entry(number: int) -> str:
    """Every tenth is large, so that it travels apart from its batch."""
    return f"entry {number}".ljust(2000 if number % 10 == 0 else 0, ".")


def write(service: str, name: str, pause: float) -> None:
    """Be a client, of whichever version runs this: append and print the count until a line comes, then check all."""
    told = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.readline(), told.set()), daemon=True).start()
    with quorate.connect_sync("shop", wait_seconds=PATIENCE) as cluster:
        append, holds = SERVICES[service](cluster, name)
        count = 0
        while not told.wait(pause):
            count += 1
            if (answer := append(entry(count))) != count:
                raise Failed(f"{name}: write {count} was answered with {answer}")
            print(count, flush=True)
        if not holds([entry(number) for number in range(1, count + 1)]):
            raise Failed(f"{name}: the cluster does not hold the {count} writes that it acknowledged")


def check(service: str, name: str, count: int) -> None:
    """Check the writes of a client that was shut out. Its last write, without an answer, may have been executed."""
    with quorate.connect_sync("shop", wait_seconds=PATIENCE) as cluster:
        _, holds = SERVICES[service](cluster, name)
        entries = [entry(number) for number in range(1, count + 2)]
        if not (holds(entries[:-1]) or holds(entries)):
            raise Failed(f"{name}: the cluster does not hold the {count} writes that it acknowledged")


Ways = tuple[Callable[[str], int], Callable[[list[str]], bool]]


def _redis(cluster: quorate.Client, name: str) -> Ways:
    def run(*words: str) -> bytes:
        return cluster.invoke(redis_operation([word.encode() for word in words]), PATIENCE)

    def holds(entries: list[str]) -> bool:
        return run("LRANGE", name, "0", "-1").decode().split("\r\n")[2::2] == entries

    return lambda text: int(run("RPUSH", name, text)[1:]), holds


def _journal(cluster: quorate.Client, name: str) -> Ways:
    sys.path.insert(0, ".")
    journal = cluster.open(__import__("journal").Journal, name)

    def append(text: str) -> int:
        """Each write comes with a call that a limit or a validator refuses."""
        way = (count := int(journal.append(text))) % 3
        with suppress(ValueError):
            journal.spoil(way, way * 10**9)
            raise Failed(f"{name}: the wrong call after write {count} was accepted")
        return count

    return append, lambda entries: journal.everything() == entries


def _files(cluster: quorate.Client, name: str) -> Ways:
    files = Files(cluster, timeout=PATIENCE)
    inode, line_starts = files.run(operations.Create(operations.ROOT, name.encode())).file.inode, [0]

    def append(text: str) -> int:
        line_starts.append(line_starts[-1] + len(text) + 1)
        return bisect_right(line_starts, files.run(operations.Write(inode, None, f"{text}\n".encode())).offset)

    def holds(entries: list[str]) -> bool:
        content = b""
        while data := files.run(operations.Read(inode, len(content))).data:
            content += data
        return content.decode().splitlines() == entries

    return append, holds


SERVICES: Final = {"redis": _redis, "journal": _journal, "files": _files}


class Upgrade:
    """One cluster, its processes and its clients."""

    def __init__(
        self, service: str, old: str, place: Path, stack: ExitStack, is_short: bool, links: str | None = None
    ) -> None:
        self._is_short, self._links = is_short, links
        self._service, self._old, self._place, self._stack = service, old, place, stack
        self._replicas: dict[int, subprocess.Popen[bytes]] = {}
        self._clients: dict[str, subprocess.Popen[bytes]] = {}
        self._shut_out: dict[str, subprocess.Popen[bytes]] = {}

    def run(self, *init_options: str) -> None:
        """All steps. Raises Failed."""
        self.create(*init_options)
        self.replace_release()
        self.raise_format()
        self.restart_and_check()

    def create(self, *init_options: str) -> None:
        """Make the cluster's folders with the earlier version."""
        (self._place / "journal.py").write_text(JOURNAL)
        options = ("--service", self._service, "--port-base", str(_free_base()), *init_options)
        self._command(self._old, "init", "shop", *options)
        if self._links is not None:
            self._start_relay(self._links)

    def replace_release(self) -> None:
        """Start the cluster and its clients, and give one replica after the other this version."""
        for number in range(REPLICAS):
            self._start_replica(self._old, number)
        self._wait("the replicas", lambda: all(row["reachable"] for row in self._rows()))
        versions = ("old-client", self._old), ("new-client", sys.executable)
        for (name, python), suffix in product(versions, ("", "-2", "-3", "-4") if self._links else ("",)):
            self._start_client(python, name + suffix)
        self._go_on("all replicas have the earlier version")
        for number in range(REPLICAS):
            self._replicas[number].terminate()
            self._replicas[number].wait()
            self._start_replica(sys.executable, number)
            self._go_on(f"replica {number} has this version")

    def raise_format(self) -> None:
        """Run `quorate upgrade`, which has to ask before it shuts out the earlier version's clients."""
        upgrade = (sys.executable, "upgrade", "shop", "--timeout", str(PATIENCE))
        self._command(*upgrade, codes=(1,))
        self._shut_out = {name: self._clients.pop(name) for name in list(self._clients) if name.startswith("old-")}
        self._go_on(self._command(*upgrade, "--yes").strip())
        if any(row["reachable"] for row in self._rows(self._old)):
            raise Failed("the earlier version can still connect")

    def restart_and_check(self) -> None:
        """Add a client, kill and change the cluster, and check all writes."""
        self._start_client(sys.executable, "late-client")
        self._kill_and_restart()
        if not (self._is_short or self._links):
            self._reconfigure()
        for name in list(self._clients):
            self._finish(name)
        for name, process in self._shut_out.items():
            process.kill()
            process.wait()
            arguments = ("--check", self._service, name, str(self._written(name)))
            self._clients[name] = self._start(name, sys.executable, __file__, *arguments)
            self._finish(name)

    def _start_client(self, python: str, name: str) -> None:
        pace = ["--short"] if self._is_short else []
        self._clients[name] = self._start(name, python, __file__, *pace, "--write", self._service, name)

    def _start_relay(self, shape: str) -> None:
        from quorate.folders.folder import load_configuration  # the earlier version runs this file too
        from quorate.lab.relay import Relay
        from quorate.lab.sites import draw_lines

        folders = [self._place / "shop" / name for name in (*(f"replica-{n}" for n in range(REPLICAS)), "client")]
        relay, loop = Relay(draw_lines(Random(shape), shape, REPLICAS, len(folders))), asyncio.new_event_loop()
        loop.run_until_complete(relay.stand_between(load_configuration(folders[-1]), folders))
        threading.Thread(target=loop.run_forever, daemon=True).start()
        self._stack.callback(lambda: asyncio.run_coroutine_threadsafe(relay.close(), loop).result())

    def _reconfigure(self) -> None:
        self._replace_replica(0)
        self._go_on(self._command(sys.executable, "settings", "shop", "checkpoint_interval=64").splitlines()[0])
        self._kill_and_restart()

    def _kill_and_restart(self) -> None:
        for process in self._replicas.values():
            process.kill()
        for number, process in list(self._replicas.items()):
            process.wait()
            self._start_replica(sys.executable, number)
        self._go_on("all replicas were killed, and started again")

    def _replace_replica(self, number: int) -> None:
        name, (port,) = f"replica-{REPLICAS}", free_ports(1)
        where = ("--address", f"{LOOPBACK}:{port}", "--cluster", "shop")
        self._command(sys.executable, "member", "prepare", f"shop/{name}", *where)
        self._start_replica(sys.executable, REPLICAS)
        self._wait("the newcomer", lambda: _listens(port))
        self._command(sys.executable, "member", "replace", "shop", str(number), f"shop/{name}/member.toml", "--yes")
        self._replicas.pop(number).wait(PATIENCE)
        self._go_on(f"{name} has replaced replica-{number}")

    def _finish(self, name: str) -> None:
        """Let a client check all that it has written."""
        process = self._clients.pop(name)
        process.communicate(b"\n", PATIENCE)
        if process.returncode:
            raise Failed(self._log(name))
        print(f"  {name}: all {self._written(name):,} acknowledged writes are there, once and in order")

    def _go_on(self, what: str) -> None:
        """Wait until the clients have written more, and all replicas have executed that."""
        writes = SHORT_WRITES_A_STEP if self._is_short or self._links else WRITES_A_STEP
        wanted = {name: self._written(name) + writes for name in self._clients}
        self._wait("the clients", lambda: all(self._written(name) >= count for name, count in wanted.items()))
        mark = max(row.get("last_executed") or 0 for row in self._rows())
        self._wait("the replicas", lambda: all((row.get("last_executed") or 0) >= mark for row in self._rows()))
        rows = self._rows()
        if any(row.get("votes_lost") for row in rows):
            raise Failed(f"a replica has lost its votes: {[row.get('votes_lost') for row in rows]}")
        print(f"  {what}; sequence number {mark:,}, views {[row.get('view') for row in rows]}", flush=True)

    def _wait(self, what: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not condition():
            processes = {f"replica-{number}": one for number, one in self._replicas.items()} | self._clients
            for name, process in processes.items():
                if process.poll() is not None:
                    raise Failed(f"{name} has ended:\n{self._log(name)}")
            if time.monotonic() > deadline:
                raise Failed(f"{what} did not go on within {PATIENCE:g} seconds: {self._rows()}")
            time.sleep(0.2)

    def _rows(self, python: str = sys.executable) -> list[dict[str, Any]]:
        return list(json.loads(self._command(python, "status", "shop", "--json", codes=(0, 1)))["replicas"])

    def _written(self, name: str) -> int:
        return (self._place / f"{name}.out").read_bytes().count(b"\n")

    def _log(self, name: str) -> str:
        return (self._place / f"{name}.log").read_text()[-3000:]

    def _command(self, python: str, *words: str, codes: tuple[int, ...] = (0,)) -> str:
        command = [python, "-m", "quorate", *words]
        done = subprocess.run(command, cwd=self._place, capture_output=True, text=True, check=False)
        if done.returncode not in codes:
            raise Failed(f"quorate {' '.join(words)}:\n{done.stdout}{done.stderr}")
        return done.stdout

    def _start_replica(self, python: str, number: int) -> None:
        name = f"replica-{number}"
        self._replicas[number] = self._start(name, python, "-m", "quorate", "replica", f"shop/{name}")

    def _start(self, name: str, *command: str) -> subprocess.Popen[bytes]:
        with (self._place / f"{name}.out").open("ab") as out, (self._place / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(command, cwd=self._place, stdin=subprocess.PIPE, stdout=out, stderr=log)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((LOOPBACK, port)) == 0


def _free_base() -> int:
    """The first of four ports in a row. They stay reserved while their replicas are down."""
    while True:
        (base,) = free_ports(1)
        if all(addresses.hold(base + number) for number in range(1, REPLICAS)):
            return base


def has_commit(commit: str) -> bool:
    """A shallow clone or an unpacked archive lacks earlier commits."""
    try:
        subprocess.run(["git", "cat-file", "-e", f"{commit}:src"], cwd=ROOT, capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError):
        return False
    return True


def _check_out(commit: str, folder: Path, *paths: str) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    archive = subprocess.check_output(["git", "archive", commit, *paths], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)


def from_source(commit: str, folder: Path) -> str:
    """A script that runs this Python with the source of a commit, and without the native extension."""
    _check_out(commit, folder, "src")
    command = ["env", f"PYTHONPATH={folder / 'src'}", "PYTHONDONTWRITEBYTECODE=", "QUORATE_NATIVE=0", sys.executable]
    python = folder / "python"
    python.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    python.chmod(0o755)
    return str(python)


def install(commit: str) -> str:
    """The Python of a virtual environment with this commit."""
    name = subprocess.check_output(["git", "rev-parse", "--short", f"{commit}^{{commit}}"], cwd=ROOT, text=True).strip()
    folder = BUILD / name
    python, installed = folder / ".venv" / "bin" / "python", folder / "installed"
    if not installed.exists():
        print(f"installing {name} into {folder}", flush=True)
        _check_out(name, folder)
        venv.create(folder / ".venv", with_pip=True)
        pip = [python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, f"{folder}[tls]", f"pydantic=={version('pydantic')}"], check=True)
        subprocess.run(["make", "--assume-old=.venv/.installed", "native"], cwd=folder, check=True)
        subprocess.run([python, "-c", "import quorate_native"], check=True)
        installed.touch()
    return str(python)


def main() -> int:
    """The exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--from", dest="commit", default=EARLIER, help=f"the earlier commit; {EARLIER} by default")
    parser.add_argument("--python", help="a Python that has the earlier version installed already")
    parser.add_argument("--tls", action="store_true", help="upgrade clusters with TLS")
    parser.add_argument("--links", choices=("long", "narrow", "one-way", "uneven"), help="as for `quorate chaos`")
    parser.add_argument("--short", action="store_true", help="a short run that builds nothing, as in CI")
    parser.add_argument("--write", nargs=2, help=argparse.SUPPRESS)
    parser.add_argument("--check", nargs=3, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.check:
        check(*options.check[:2], int(options.check[2]))
        return 0
    if options.write:
        write(*options.write, SHORT_PAUSE_SECONDS if options.short else 0)
        return 0
    if options.python:
        old = str(Path(options.python).absolute())
    elif not has_commit(options.commit):
        parser.error(f"this checkout lacks the commit {options.commit}: fetch its history, or give --python")
    elif options.short:
        old = from_source(options.commit, BUILD / f"{options.commit}-source")
    else:
        old = install(options.commit)
    for service in SERVICES:
        print(f"service {service}", flush=True)
        try:
            with ExitStack() as stack:
                place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
                upgrade = Upgrade(service, old, place, stack, options.short, options.links)
                upgrade.run(*(["--tls"] if options.tls else []))
        except Failed as error:
            print(f"FAILED: {error}", file=sys.stderr)
            return 1
    print("nothing was lost")
    return 0


if __name__ == "__main__":
    sys.exit(main())
