"""B5, B6, P18: a replica that asks for new views all the time, near ones and ones far ahead."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Effect
from quorate.core.ports import Opened
from quorate.lab.adversary.traitor import Tools
from quorate.lab.adversary.view_changes import ViewChanger
from quorate.messages.protocol import PrePrepare, ViewChange

EVERY = 30_000
"""Interval between VIEW-CHANGEs, in microseconds."""


class ViewChangeFlood(ViewChanger):
    """Sends a VIEW-CHANGE every few milliseconds, for the next view or for any other."""

    row = "B5"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._due = 0
        self._view = 0
        self._steps = tools.random.choice(((1,), (1, 2, 5), (10**9,)))

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Notice which view the others are in."""
        message = opened.message
        if isinstance(message, PrePrepare | ViewChange) and message.view < 10**6:
            self._view = max(self._view, message.view)
        return super().hears(opened, now)

    def adds(self, now: int) -> Sequence[Effect]:
        """Send the next VIEW-CHANGE, if it is due."""
        if now < self._due:
            return ()
        self._due = now + EVERY
        return (self.tools.broadcast(self.blank(self._view + self.tools.random.choice(self._steps))),)

    def next_deadline(self) -> int | None:
        """Return when the next VIEW-CHANGE is due."""
        return self._due
