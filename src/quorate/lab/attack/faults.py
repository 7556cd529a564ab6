"""Fault injection for lab processes: turning them Byzantine, pausing, killing and partitioning them."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path as Folder
from typing import Final, Protocol

from quorate.errors import QuorateError
from quorate.lab.attack.catalogue import Attack, Kind
from quorate.lab.attack.control import Behave, Cut, Jump, Lie, NotRunning, Tell, ask
from quorate.lab.attack.paths import SHAPES, Path, lost_paths

HOUR_US: Final = 3_600_000_000


class Cutter(Protocol):
    """Interface for cutting network links, each direction separately."""

    async def cut(self, lost: Sequence[Path]) -> None:
        """Drop all frames on these paths."""

    async def mend(self) -> None:
        """Repair all links."""


class LabCutter:
    """Cuts links by telling the receiving processes to drop frames."""

    def __init__(self, folder: Callable[[int], Folder], replica_count: int) -> None:
        self._folder = folder
        self._replica_count = replica_count

    async def cut(self, lost: Sequence[Path]) -> None:
        """Drop all frames on these paths."""
        for replica in range(self._replica_count):
            with suppress(NotRunning):  # it hears nothing anyway
                deaf_to = frozenset(sender for sender, receiver in lost if receiver == replica)
                await ask(self._folder(replica), Cut(deaf_to))

    async def mend(self) -> None:
        """Repair all links."""
        await self.cut(())


class FaultInjector:
    """Starts and ends attacks on replica processes."""

    def __init__(self, folder: Callable[[int], Folder], replica_count: int, cutter: Cutter) -> None:
        self._folder = folder
        self._replica_count = replica_count
        self._cutter = cutter
        self._paused: dict[int, int] = {}
        """Process ids of the paused replicas."""
        self._cuts: dict[tuple[str | int, ...], Sequence[Path]] = {}
        """The directed links affected by each active network attack."""

    async def begin(self, attack: Attack, replicas: Sequence[int], seed: int) -> None:
        """Begin the attack with these replicas."""
        if attack.perturbation in SHAPES:
            self._cuts[attack.name, *replicas] = lost_paths(attack.perturbation, replicas, self._replica_count)
            await self._apply_cuts()
            return
        for replica in replicas:
            if attack.kind is Kind.REPLICA:
                await ask(self._folder(replica), Lie(attack.strategies, seed + replica))
            elif attack.kind is Kind.PERTURBATION:
                await self._perturb(attack.name, replica)

    async def end(self, attack: Attack, replicas: Sequence[int]) -> None:
        """End the attack, as far as it can be undone."""
        if attack.perturbation in SHAPES:
            self._cuts.pop((attack.name, *replicas), None)
            await self._apply_cuts()
        for replica in replicas:
            with suppress(NotRunning):
                if attack.kind is Kind.REPLICA:
                    await ask(self._folder(replica), Behave())
                elif attack.name == "pause":
                    await self.resume(replica)
                elif attack.name == "clock-jump":
                    await ask(self._folder(replica), Jump(0))

    async def _apply_cuts(self) -> None:
        """Apply the cuts of all active attacks together, since a cutter replaces its whole set."""
        lost = list(dict.fromkeys(path for paths in self._cuts.values() for path in paths))
        await (self._cutter.cut(lost) if lost else self._cutter.mend())

    async def _perturb(self, name: str, replica: int) -> None:
        match name:
            case "pause":
                await self.pause(replica)
            case "kill":
                os.kill(await self._pid(replica), signal.SIGKILL)
            case "clock-jump":
                await ask(self._folder(replica), Jump(HOUR_US))
            case _:
                raise QuorateError(f"nobody knows how to perturb by {name}")

    async def pause(self, replica: int) -> None:
        """Pause a replica with SIGSTOP, after getting its process id from its control socket."""
        self._paused[replica] = await self._pid(replica)
        os.kill(self._paused[replica], signal.SIGSTOP)

    async def resume(self, replica: int) -> None:
        """Resume a paused replica with SIGCONT."""
        pid = self._paused.pop(replica, None)
        if pid is not None:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)

    async def pause_for(self, replica: int, seconds: float) -> None:
        """Stop the process of a replica for some time."""
        await self.pause(replica)
        try:
            await asyncio.sleep(seconds)
        finally:
            await self.resume(replica)

    async def _pid(self, replica: int) -> int:
        return (await ask(self._folder(replica), Tell())).pid
