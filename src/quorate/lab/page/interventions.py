"""Fault injection into a live lab cluster, for visitors of the lab page."""

from __future__ import annotations

import asyncio
import os
import secrets
import signal
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Struct

from quorate.core.quorum import Quorums
from quorate.errors import ConfigurationError
from quorate.lab.adversary.registry import REPLICA_STRATEGIES
from quorate.lab.attack.control import Behave, Command, Isolate, Lie, NoAnswer, NotRunning, Rejoin, Tell, ask, wake

PAUSE_SECONDS: Final = 5.0
ANSWER_SECONDS: Final = 2.0
"""A replica that does not answer for so long stands still."""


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
    """Injects and ends faults in a live cluster. Unlike in a simulation, at most f replicas may be faulty.

    The replicas hold the faults, so any lab can end them. They also end with the lab that began them.
    """

    def __init__(self, folder: Callable[[int], Path], quorums: Quorums) -> None:
        self._quorums = quorums
        self._folder = folder

    async def do(self, deed: LiveInjection, faulty: set[int]) -> None:
        """Inject or end a fault. Raises ConfigurationError if too many replicas would be faulty."""
        if deed.who >= self._quorums.replica_count:
            raise ConfigurationError("the clients of a running cluster are not ours: only its replicas can be broken")
        if deed.what == "lie" and deed.how not in REPLICA_STRATEGIES:
            raise ConfigurationError(f"there is no such lie: {deed.how}")
        if deed.what == "end":
            await self._end(deed.who)
            return
        faulty = faulty | await self._standing_still()  # the page learns of a standstill only some seconds later
        if len(faulty | {deed.who}) > self._quorums.faults:
            already = ", ".join(map(str, sorted(faulty - {deed.who})))
            raise ConfigurationError(
                f"replica {already} is faulty already, and this cluster survives {self._quorums.faults}. "
                "A replica that has lied counts as faulty until its process is restarted. "
                "Break more of them in the simulated cluster, under “Break it”"
            )
        match deed.what:
            case "lie":
                await ask(self._folder(deed.who), Lie((deed.how,), secrets.randbelow(2**31), os.getpid()))
            case "cut":
                await self._tell_all(Isolate(deed.who, os.getpid()))
            case "kill":
                os.kill((await ask(self._folder(deed.who), Tell())).pid, signal.SIGKILL)
            case "pause":
                _pause((await ask(self._folder(deed.who), Tell())).pid)

    async def _standing_still(self) -> set[int]:
        asking = (ask(self._folder(at), Tell(), ANSWER_SECONDS) for at in range(self._quorums.replica_count))
        answers = await asyncio.gather(*asking, return_exceptions=True)
        return {at for at, answer in enumerate(answers) if isinstance(answer, NoAnswer)}

    async def _end(self, replica: int) -> None:
        """End a replica's faults, whoever started them."""
        folder = self._folder(replica)
        wake(folder)
        await self._tell_all(Rejoin(replica))
        try:
            await ask(folder, Behave())
        except NotRunning:
            raise ConfigurationError(
                f"replica {replica} is dead. Start it again: quorate lab-replica {folder}"
            ) from None

    async def _tell_all(self, command: Command) -> None:
        for replica in range(self._quorums.replica_count):
            with suppress(NotRunning):
                await ask(self._folder(replica), command)


def _pause(pid: int) -> None:
    """Stop a process for a while. A shell continues it when its input ends, and so also if this process is killed."""
    script = f"read line; kill -CONT {pid}"
    waker = Popen(["/bin/sh", "-c", script], stdin=PIPE, stdout=DEVNULL, stderr=DEVNULL, start_new_session=True)
    os.kill(pid, signal.SIGSTOP)
    asyncio.get_running_loop().call_later(PAUSE_SECONDS, waker.communicate)
