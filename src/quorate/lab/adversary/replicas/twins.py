"""B19: twins: two honest replicas under one identity, each of which talks to another part of the group."""

from __future__ import annotations

from typing import Any

from quorate.core.effects import Broadcast, Effect, Move, Restart, Send, SendReply
from quorate.core.ports import Opened
from quorate.lab.adversary.traitor import MakeProcess, Process, Tools

ROUND = 200_000
"""Duration of one partition, in microseconds."""


class Twins:
    """Two processes with the same keys. Peers are periodically reassigned between them at random."""

    def __init__(self, make: MakeProcess, tools: Tools) -> None:
        self._twins: tuple[Process, Process] = (make(), make())
        self._tools = tools
        self._round = -1
        self._sides: tuple[frozenset[int], frozenset[int]] = (frozenset(tools.peers), frozenset())

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Give the message of a replica to the twin on its side, and that of a client to both."""
        sender = getattr(opened.message, "replica", None)
        for twin, side in zip(self._twins, self._sides, strict=True):
            if sender is None or sender in side:
                twin.receive(opened, now, wall)

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Return the effects of both twins, each restricted to its side of the partition."""
        self._divide(now)
        effects: list[Effect] = []
        moves: list[Effect] = []
        for twin, side in zip(self._twins, self._sides, strict=True):
            for effect in twin.settle(now, wall):
                if isinstance(effect, Broadcast):
                    effects += self._tools.send_each(sorted(side), effect.message, effect.frame)
                elif isinstance(effect, SendReply) or (isinstance(effect, Send) and effect.receiver in side):
                    effects.append(effect)
                elif isinstance(effect, Move | Restart) and twin is self._twins[0]:
                    moves.append(effect)
        return effects + moves

    def next_deadline(self) -> int | None:
        """Return the twins' earliest deadline."""
        deadlines = [deadline for twin in self._twins if (deadline := twin.next_deadline()) is not None]
        return min(deadlines, default=None)

    def report(self) -> Any:
        """Return the first twin's status."""
        return self._twins[0].report()

    def _divide(self, now: int) -> None:
        if now // ROUND == self._round:
            return
        self._round = now // ROUND
        here, there = self._tools.halves()
        both = self._tools.random.sample(self._tools.peers, self._tools.random.randrange(2))
        self._sides = (frozenset([*here, *both]), frozenset([*there, *both]))
