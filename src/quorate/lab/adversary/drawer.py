"""Base class for strategies that delay a replica's effects."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Effect
from quorate.lab.adversary.traitor import Strategy, Tools


class Delaying(Strategy):
    """Base for strategies that delay the wrapped honest replica's effects."""

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._held: list[tuple[int, Effect]] = []

    def hold(self, effect: Effect, until: int) -> None:
        """Hold back an effect for some time."""
        self._held.append((until, effect))

    def adds(self, now: int) -> Sequence[Effect]:
        """Release the delayed effects that are due."""
        due = [effect for at, effect in self._held if at <= now]
        self._held = [(at, effect) for at, effect in self._held if at > now]
        return due

    def next_deadline(self) -> int | None:
        """Return when the next delayed effect is due."""
        return min((at for at, _ in self._held), default=None)
