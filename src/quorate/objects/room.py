"""Keeps a call from changing anything if its result would be dropped.

A client sends many operations in one request, and their results share `reply_bytes_max`. The protocol drops a result
that has no room, after its operation was executed: the item that a `pop` returns would be lost.
"""

from __future__ import annotations

from typing import Final

from quorate.core.ports import Context
from quorate.objects.calls import Raised, encode

NO_ROOM: Final = encode(Raised(0, "RuntimeError", ["other results have filled the reply: call it again"]))
"""The answer to an operation that has changed nothing, and that its client sends again."""


class Room:
    """The room in a reply. A service cannot tell the requests of one client in one batch apart, so they share it."""

    def __init__(self, whole: int) -> None:
        self.whole = whole
        self._whose: tuple[int, bytes] | None = None
        self._used = 0

    def take(self, size: int, context: Context) -> bool:
        """Take room for an answer, or else for `NO_ROOM`. Returns whether the answer fits."""
        whose = context.sequence_number, context.client
        used = self._used if whose == self._whose else 0
        fits = used + size <= self.whole
        self._whose, self._used = whose, used + (size if fits else len(NO_ROOM))
        return fits

    def forget(self) -> None:
        """The last batch may be executed again."""
        self._whose = None
