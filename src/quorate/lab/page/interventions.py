"""Fault injection into a live lab cluster, for visitors of the lab page."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Struct

from quorate.core.quorum import Quorums
from quorate.errors import ConfigurationError
from quorate.lab.attack.catalogue import Attack, find_attack
from quorate.lab.attack.control import Behave, NotRunning, ask
from quorate.lab.attack.faults import FaultInjector, LabCutter

PAUSE_SECONDS: Final = 5.0


class LiveInjection(Struct, frozen=True, forbid_unknown_fields=True):
    """A request to inject a fault at a live replica, or to end its faults."""

    what: Literal["lie", "cut", "kill", "pause", "end"]
    who: Annotated[int, Meta(ge=0)]
    how: Annotated[str, Meta(max_length=64)] = ""
    """Name of the Byzantine strategy."""


def decode_injection(body: bytes) -> LiveInjection:
    """Parse a fault request from JSON. Raises ConfigurationError."""
    try:
        return msgspec.json.decode(body, type=LiveInjection)
    except msgspec.DecodeError as error:
        raise ConfigurationError(f"this cannot be done: {error}") from None


class Interventions:
    """Injects and ends faults in a live cluster. Unlike in a simulation, at most f replicas may be faulty."""

    def __init__(self, folder: Callable[[int], Path], quorums: Quorums) -> None:
        self._quorums = quorums
        self._hands = FaultInjector(folder, quorums.replica_count, LabCutter(folder, quorums.replica_count))
        self._folder = folder
        self._begun: dict[int, list[Attack]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def do(self, deed: LiveInjection, faulty: set[int]) -> None:
        """Inject or end a fault. Raises ConfigurationError if too many replicas would be faulty."""
        if deed.who >= self._quorums.replica_count:
            raise ConfigurationError("the clients of a running cluster are not ours: only its replicas can be broken")
        if deed.what == "end":
            await self._end(deed.who)
            return
        if len(faulty | {deed.who}) > self._quorums.faults:
            already = ", ".join(map(str, sorted(faulty - {deed.who})))
            raise ConfigurationError(
                f"replica {already} is faulty already, and this cluster survives {self._quorums.faults}. "
                "A replica that has lied counts as faulty until its process is restarted. "
                "Break more of them in the simulated cluster, under “Break it”"
            )
        attack = find_attack(deed.how if deed.what == "lie" else deed.what)
        await self._hands.begin(attack, [deed.who], secrets.randbelow(2**31))
        self._begun[deed.who] = [*(each for each in self._begun.get(deed.who, ()) if each != attack), attack]
        if deed.what == "pause":
            task = asyncio.create_task(self._resume_later(deed.who))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _resume_later(self, replica: int) -> None:
        await asyncio.sleep(PAUSE_SECONDS)
        await self._hands.resume(replica)

    async def _end(self, replica: int) -> None:
        """End a replica's injected faults, and any Byzantine behaviour, whoever started it."""
        for attack in reversed(self._begun.pop(replica, [])):
            await self._hands.end(attack, [replica])
        try:
            await ask(self._folder(replica), Behave())
        except NotRunning:
            raise ConfigurationError(
                f"replica {replica} is dead. Start it again: quorate lab-replica {self._folder(replica)}"
            ) from None
