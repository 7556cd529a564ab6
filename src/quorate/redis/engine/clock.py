"""The agreed time and number of the running operation."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate import native

if TYPE_CHECKING:
    from quorate.redis.engine.watcher import Watcher


class Clock:
    """Per-operation state shared by all databases."""

    __slots__ = ("is_watching", "milliseconds", "offset", "querying", "state_format", "version", "watcher")

    def __init__(self) -> None:
        self.milliseconds = 0
        """Monotonic time: the agreed time plus `offset`. Stored deadlines and delivery times use it."""
        self.offset = 0
        """The total number of milliseconds by which the agreed time was set back."""
        self.version = 0
        """The current operation's number, which becomes the version of each key that it changes."""
        self.querying = False
        """Whether the operation is an unordered read (a query), for which no agreed time is available."""
        self.state_format = 1
        """The format of the replicated state. With format 1 everything has to be as in version 0.1 of Quorate."""
        self.is_watching = False
        """Whether a setting (`maxmemory` or `notify-keyspace-events`) requires observing every change."""
        self.watcher: Watcher | None = None
        """The observer of the operation's key changes, if any."""


if native.is_used:
    from quorate_native import Clock as Clock  # type: ignore[assignment]
