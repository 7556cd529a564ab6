"""Starts, kills, pauses and stops the processes of a chaos run. They exit when this process does."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import signal
from asyncio.subprocess import PIPE
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import Final, cast

from msgspec.structs import replace

from quorate import native
from quorate.admin.members import change_members, change_settings
from quorate.admin.watching import Options
from quorate.client.aio import AsyncClient
from quorate.config import Member
from quorate.errors import QuorateError
from quorate.exit_codes import ExitCode
from quorate.folders.folder import (
    CLUSTER_FILE,
    KEY_FILE,
    MEMBER_FILE,
    REPLICA_FILE,
    ClusterFolder,
    load_configuration,
    load_member,
    load_replica,
    render_configuration,
)
from quorate.folders.member_folders import NO_KEY, create_member
from quorate.lab.attack import namespaces
from quorate.lab.attack.paths import Path as LinkPath
from quorate.lab.chaos.clients import ReconnectingClient
from quorate.lab.chaos.endless_calls import EndlessCalls
from quorate.lab.chaos.members import CLIENTS, GATEWAYS
from quorate.lab.chaos.plan import Change, ChangeKind, name_of
from quorate.lab.chaos.upgrades import WorkingCopy
from quorate.lab.relay import Relay
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.local.processes import Child, Children
from quorate.runtime.disk.durability import storage_of
from quorate.services.registry import describe, gateway_name
from quorate.text.address import Address

NAMESPACE_PORT: Final = 7000
_GATEWAY_SECONDS: Final = 30.0
_PATIENCE_SECONDS: Final = 600.0
"""How long a gateway waits for replicas. It may be started while all of them are down."""
_IN_PYTHON: Final = ("env", "QUORATE_NATIVE=0")
"""Command prefix that disables the native extension without adding a process."""
_CRASH: Final = "compiled-parts-crashed"
"""The log event for a crash of the native extension. The replica continues without it, rather than exiting."""


class LocalMachines:
    """The processes on this machine. Satisfies `lab.chaos.machines.Machines`."""

    def __init__(
        self,
        cluster: ClusterFolder,
        gateways: Sequence[tuple[str, int]],
        logs: Path,
        why_no_partitions: str | None,
        in_python: int = 0,
        relay: Relay | None = None,
        classes: WorkingCopy | None = None,
        seed: int = 0,
    ) -> None:
        """Create the manager without starting any process.

        The first *in_python* replicas run without the native extension. If there is a *relay*, it cuts links in place
        of network namespaces. If *classes* is given, its folder is the working directory of all processes.
        """
        self.log_levels: Sequence[str] = ("debug", "info", "info", "warning")
        """Each replica start picks one of these at random. No result may depend on it."""
        self.gateway_command: Sequence[str] = (
            gateway_name(cluster.configuration.service),
            f"--timeout={_GATEWAY_SECONDS}",
        )
        """The subcommand of `quorate gateway`, with its own options."""
        self._cluster = cluster
        self._gateway_addresses = gateways
        self._logs = logs
        self._why_no_partitions = why_no_partitions
        self._in_python = in_python
        self._relay = relay
        self._cutter = namespaces.NamespaceCutter() if why_no_partitions is None and relay is None else None
        self._classes = classes
        self._cwd = None if classes is None else classes.folder
        self._random = Random(f"log levels {seed}")
        self._clients = [ReconnectingClient(cluster.path / name) for name in CLIENTS]
        has_watchdogs = native.is_used and not in_python and cluster.configuration.settings.durability != "memory"
        of_classes = partial(EndlessCalls, seed=seed, ends_c_code=has_watchdogs)
        make_endless_calls = describe(cluster.configuration.service).endless_calls or of_classes
        self.endless_calls: Final[EndlessCalls] = make_endless_calls(cluster.client())
        self._children = Children()
        self._replicas: dict[int, Child] = {}
        self._gateways: dict[int, Child] = {}
        self._ended: list[str] = []
        self._made_to_end: set[Child] = set()

    @property
    def gateway_count(self) -> int:
        """How many gateways there are."""
        return len(self._gateway_addresses)

    @property
    def clients(self) -> Sequence[AsyncClient]:
        """The clients for callers that use the library. They stay valid after a restore."""
        return cast(Sequence[AsyncClient], self._clients)

    def pids(self) -> dict[str, int]:
        """The process ids of the running replicas and gateways, by name."""
        children = (*self._replicas.values(), *self._gateways.values())
        return {child.name: child.pid for child in children if child.is_running}

    async def start_all(self, members: Sequence[int] = ()) -> None:
        """Start the replicas in *members* (by default the initial ones) and the gateways, and connect the clients."""
        if self._relay is not None:
            await self._relay.stand_between(load_configuration(self._cluster.client()), self._relayed_folders())
        for replica in members or range(self._cluster.configuration.replica_count):
            await self.start(replica)
        for gateway in range(self.gateway_count):
            await self._start_gateway(gateway)
        for client in self._clients:
            await client.reconnect()

    async def close(self) -> None:
        """Close the clients, and kill all processes."""
        for client in self._clients:
            await client.disconnect()
        running = [child for child in (*self._replicas.values(), *self._gateways.values()) if child.is_running]
        for child in running:
            await self._end(child, signal.SIGKILL)
        await self._children.stop()

    def _relayed_folders(self) -> list[Path]:
        return [*self._cluster.replicas(), *(self._cluster.path / name for name in (*CLIENTS, *GATEWAYS))]

    def _folder(self, replica: int) -> Path:
        return self._cluster.path / name_of(replica)

    def storage(self, replica: int) -> Path:
        """The folder in which a replica keeps its data."""
        return storage_of(load_replica(self._folder(replica)))

    async def start(self, replica: int) -> None:
        """Start a replica that is down."""
        arguments = ["replica", str(self._folder(replica)), "--log-level", self._random.choice(self.log_levels)]
        inside = namespaces.inside(replica) if self._cutter is not None else ()
        without = _IN_PYTHON if replica < self._in_python else ()
        self._replicas[replica] = await self._start(name_of(replica), arguments, (*inside, *without))

    async def restart_with_clocks_at(self, time: int | None) -> None:
        """Restart all replicas with clocks that stand at *time*, or else with the machine's."""
        await asyncio.gather(*map(self.stop, replicas := list(self._replicas)))
        for replica in replicas:
            path = self._folder(replica) / REPLICA_FILE
            lines = [line for line in path.read_text().splitlines() if not line.startswith("frozen_at")]
            path.write_text("\n".join([*lines, "" if time is None else f"frozen_at = {time}\n"]))
            await self.start(replica)

    async def start_copy(self, folder: Path) -> None:
        """Start the replica of a restored copy. It runs until `close`."""
        self._made_to_end.add(await self._start("copy", ["replica", str(folder)], ()))

    async def start_newcomer(self, replica: int) -> None:
        """Start a replica with a new key and a new folder on a spare machine."""
        host, port = (namespaces.address_of(replica), NAMESPACE_PORT) if self._cutter else (LOOPBACK, free_ports(1)[0])
        folder = self._folder(replica)
        shutil.rmtree(folder, ignore_errors=True)  # left by a removed replica
        create_member(folder, Member(host, port, NO_KEY, folder.name), load_configuration(self._cluster.client()))
        await self.start(replica)

    async def reconfigure(self, change: Change) -> None:
        """Reconfigure the cluster, and wait for removed replicas to exit. Raises QuorateError."""
        options, leavers = Options(self._cluster.client()), {one: self._replicas[one] for one in change.leaving}
        self._made_to_end.update(leavers.values())
        if change.fault is ChangeKind.ENDLESS_CALL:
            await self.endless_calls.call()
        elif change.version:
            await self._upgrade(change.version)
        elif change.settings:
            await change_settings(options, change.settings)
        else:
            joining = [load_member(self._folder(one) / MEMBER_FILE) for one in change.joining]
            await change_members(options, list(map(name_of, leavers)), joining)
        for replica, child in leavers.items():
            if await child.process.wait() != ExitCode.LEFT or (self._folder(replica) / KEY_FILE).exists():
                self._ended.append(f"{child.name} has not left cleanly ({child.how_it_ended()}), pid {child.pid}")

    async def _upgrade(self, version: int) -> None:
        assert self._classes is not None
        self._classes.write_version(version)
        await self.run("upgrade", self._cluster.path, self._cluster.configuration.service)

    async def restore(self, sources: Sequence[int], members: Sequence[int]) -> None:
        """Restore the stopped cluster from the folders of *sources*, and start it again. Raises QuorateError.

        A just recovered replica may lack votes. If the backup reports that it may be incomplete, all folders are used.
        """
        for gateway in self._gateways.values():
            await self._end(gateway, signal.SIGKILL)
        for folder in self._relayed_folders() if self._relay is not None else ():  # a restore needs equal files
            direct = replace(load_configuration(folder), replicas=self._cluster.configuration.replicas)
            (folder / CLUSTER_FILE).write_text(render_configuration(direct), encoding="utf-8")
        file = self._cluster.path.with_suffix(".backup")
        for replicas in (sources, members):
            summary = json.loads(await self.run("backup", *map(self._folder, replicas), file, "--replace", "--json"))
            if summary["may_be_missing"] is None:
                break
        # The checker judges what was lost.
        await self.run("restore", file, self._cluster.path, "--replace", "--accept-loss", "--yes")
        for name in (*CLIENTS[1:], *GATEWAYS):
            shutil.copy(self._cluster.client() / CLUSTER_FILE, self._cluster.path / name)
        await self.start_all(members)

    async def run(self, command: str, *arguments: str | Path) -> bytes:
        """Run a command to its end, and return its output. Raises QuorateError if it fails."""
        words = [command, *map(str, arguments)]
        child = await self._children.start(command, words, lambda _: None, errors=PIPE, output=PIPE, cwd=self._cwd)
        output, errors = await child.process.communicate()
        with self._log(command) as log:
            os.write(log, output + errors)
        if child.process.returncode not in (ExitCode.OK, ExitCode.INCOMPLETE):
            raise QuorateError(
                f"`quorate {command}`, {child.how_it_ended()}: {errors.decode(errors='replace').strip()}"
            )
        return output

    async def _start_gateway(self, gateway: int) -> None:
        host, port = self._gateway_addresses[gateway]
        arguments = ["gateway", *self.gateway_command, str(self._cluster.path / GATEWAYS[gateway])]
        arguments += ["--listen", str(Address(host, port)), "--wait", str(_PATIENCE_SECONDS)]
        self._gateways[gateway] = await self._start(GATEWAYS[gateway], arguments, ())

    async def _start(self, name: str, arguments: Sequence[str], inside: Sequence[str]) -> Child:
        with self._log(name) as log:
            return await self._children.start(name, arguments, self._note_end, inside, log, log, self._cwd)

    @contextmanager
    def _log(self, name: str) -> Iterator[int]:
        """Open the log file of process *name* for appending, and yield its descriptor."""
        descriptor = os.open(self._logs / f"{name}.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def _note_end(self, child: Child) -> None:
        if child not in self._made_to_end:
            self._ended.append(f"{child.name} ended by itself ({child.how_it_ended()}), pid {child.pid}")

    def ended_by_itself(self) -> list[str]:
        """Describe unexpected process exits, and crashes of the native extension."""
        logs = [path.read_text(errors="replace") for path in sorted(self._logs.glob("replica-*.log"))]
        return [*self._ended, *(line for log in logs for line in log.splitlines() if _CRASH in line)]

    # -------------------------------------------------------------------------------------- what is done to them

    async def kill(self, replica: int) -> None:
        """Send SIGKILL to a replica, and wait for it to exit."""
        await self._end(self._replicas[replica], signal.SIGKILL)

    async def stop(self, replica: int) -> None:
        """Send SIGTERM to a replica, and wait for it to exit."""
        await self._end(self._replicas[replica], signal.SIGTERM)

    async def let_recover(self, replica: int, is_clean: bool) -> None:
        """Run `quorate recover` for a replica that is down."""
        arguments = ["recover", str(self._folder(replica)), *(["--clean"] if is_clean else [])]
        child = await self._start(name_of(replica), arguments, ())
        self._made_to_end.add(child)
        if await child.process.wait() != 0:
            self._ended.append(f"`quorate recover` of replica {replica}: {child.how_it_ended()}")

    async def restart_gateway(self, gateway: int, seconds: float) -> None:
        """Kill a gateway, and restart it after *seconds*."""
        await self._end(self._gateways[gateway], signal.SIGKILL)
        await asyncio.sleep(seconds)
        await self._start_gateway(gateway)

    async def _end(self, child: Child, number: signal.Signals) -> None:
        if child.is_running:
            self._made_to_end.add(child)
            _send(child, number)
            await child.process.wait()

    def pause(self, replica: int) -> None:
        """Stop the process with SIGSTOP, if it runs."""
        _send(self._replicas[replica], signal.SIGSTOP)

    def resume(self, replica: int) -> None:
        """Resume a replica with SIGCONT, unless its process has exited."""
        _send(self._replicas[replica], signal.SIGCONT)

    # ---------------------------------------------------------------------------------------------- their links

    async def lose(self, paths: Sequence[LinkPath]) -> None:
        """Cut exactly these directed links between replicas, and restore all others."""
        if self._relay is not None:
            self._relay.hold(paths)
            return
        assert self._cutter is not None
        await self._cutter.lose(paths)

    def why_no_partitions(self) -> str | None:
        """Return why links cannot be cut on this machine, or None if they can."""
        return self._why_no_partitions


def _send(child: Child, number: signal.Signals) -> None:
    """Send a signal to a process, which may have ended."""
    if child.is_running:
        with suppress(ProcessLookupError):
            child.process.send_signal(number)
