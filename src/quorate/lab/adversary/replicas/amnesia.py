"""B18: a replica that forgets again and again what it has said before."""

from __future__ import annotations

from typing import Any

from quorate.core.effects import Effect
from quorate.core.ports import Opened
from quorate.lab.adversary.traitor import MakeProcess, Process, Tools


class Amnesia:
    """A faulty replica that follows the protocol, but at random restarts with an empty disk and forgets its votes."""

    def __init__(self, make: MakeProcess, tools: Tools) -> None:
        self._make = make
        self._tools = tools
        self._process: Process = make()
        self._patience = tools.choose((20, 100, 400), eager=20)
        self._is_due = tools.conspiracy.is_eager

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Pass the message to the wrapped replica. Occasionally, replace the replica with an empty one first."""
        if self._is_due or self._tools.random.randrange(self._patience) == 0:
            self._process, self._is_due = self._make(), False
        self._process.receive(opened, now, wall)

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Return the wrapped replica's effects."""
        return self._process.settle(now, wall)

    def next_deadline(self) -> int | None:
        """Return the wrapped replica's next deadline."""
        return self._process.next_deadline()

    def report(self) -> Any:
        """Return the wrapped replica's status."""
        return self._process.report()
