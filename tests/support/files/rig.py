"""Replicas of the file service and their mounts, as processes. Nothing of them is left after `close`."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from pathlib import Path

from quorate.errors import ConfigurationError
from quorate.files.fuse import device
from quorate.folders.creation import create_cluster
from quorate.lab.attack.control import Lie, ask, tell
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.local.parent import environment_of_child
from support.clusters import eventually
from support.deadlines import scaled
from support.needs import unavailable

SECONDS = scaled(30)


def why_no_mount(folder: Path) -> str | None:
    """Why this user cannot mount on a new folder; None: they can."""
    try:
        folder = device.prepare(folder)
        os.close(device.mount(folder, device.Options("probe")))
    except ConfigurationError as error:
        return str(error)
    device.unmount_if_dead(folder)
    return None


def need_fuse(folder: Path) -> None:
    if reason := why_no_mount(folder):
        unavailable("FUSE does not work here", reason)


def unmount(folder: Path, *, is_lazy: bool = False) -> None:
    """As a user would."""
    command, lazily = (["umount"], "-l") if os.geteuid() == 0 else (["fusermount3", "-u"], "-z")
    subprocess.run([*command, *[lazily] * is_lazy, folder], check=True, timeout=SECONDS)


class Rig:
    def __init__(self, home: Path, replicas: int = 4) -> None:
        self.home = home.resolve()
        addresses = [(LOOPBACK, port) for port in free_ports(replicas)]
        self.folders = create_cluster(home / "cluster", addresses, "quorate.files")
        self.directory = self.folders.path
        self.client = self.directory / "client"
        self.replicas: dict[int, subprocess.Popen[bytes]] = {}
        self.mounts: dict[Path, subprocess.Popen[bytes]] = {}
        self.said: dict[Path, bytes] = {}

    def start_replicas(self) -> None:
        """Those that do not run."""
        for one in set(range(self.folders.configuration.replica_count)) - set(self.replicas):
            self.replicas[one] = self._start(f"replica-{one}", "replica", self.directory / f"replica-{one}")

    def start_traitor(self, one: int, strategy: str, seed: int) -> None:
        """The cluster has to be a laboratory."""
        folder = self.folders.replica(one)
        self.replicas[one] = self._start(f"replica-{one}", "lab-replica", folder)
        eventually(lambda: asyncio.run(tell(folder)), "a traitor starts", SECONDS)
        asyncio.run(ask(folder, Lie((strategy,), seed)))

    def kill_replicas(self, *ids: int) -> None:
        kill(*(self.replicas.pop(one) for one in ids or list(self.replicas)))

    def mount(self, name: str, *options: str, client: Path | None = None) -> Path:
        """Returns the folder once it is mounted."""
        folder = self.home / name
        assert folder not in self.mounts or self.mounts[folder].poll() is not None
        arguments = ("mount", client or self.client, folder, "--wait", str(SECONDS), *options)
        process = self.mounts[folder] = self._start(name, *arguments, output=subprocess.PIPE)
        with process.stdout as output:
            said = output.readline()
            while "--json" in options and not said.endswith(b"}\n") and (line := output.readline()):
                said += line
        assert said.endswith(b"}\n") if "--json" in options else b"is mounted on" in said, self.log(name)
        self.said[folder] = said
        return folder

    def log(self, name: str) -> str:
        return (self.home / f"{name}.log").read_text()

    def kill_mounts(self) -> None:
        """This also frees every program that waits in one."""
        kill(*self.mounts.values())

    def close(self) -> None:
        self.kill_mounts()
        self.kill_replicas()
        for folder in self.mounts:
            device.unmount_if_dead(folder)

    def _start(self, name: str, *arguments: str | Path, output: int = subprocess.DEVNULL) -> subprocess.Popen[bytes]:
        """The process ends with this one, even if that is killed."""
        command = [sys.executable, "-m", "quorate", *arguments]
        with (self.home / f"{name}.log").open("ab") as log:
            return subprocess.Popen(command, stdout=output, stderr=log, env=environment_of_child())


def kill(*processes: subprocess.Popen[bytes]) -> None:
    for process in processes:
        process.kill()
    for process in processes:
        process.wait()
