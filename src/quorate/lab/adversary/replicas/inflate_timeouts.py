"""P9: a replica that supports every view change, so that time-outs double, and then uses all of the time."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core.effects import Broadcast, Effect
from quorate.core.ports import Opened
from quorate.lab.adversary.drawer import Delaying
from quorate.lab.adversary.traitor import Tools
from quorate.lab.adversary.view_changes import ViewChanger
from quorate.messages.protocol import Commit, NewView, PrePrepare, ViewChange

AHEAD_MAX = 8
"""Maximum distance, in views, of a view change that this strategy joins.

A VIEW-CHANGE further ahead comes from a faulty replica, and has no effect.
"""


class InflateTimeouts(Delaying, ViewChanger):
    """Inflates timeouts by joining every view change, since f + 1 VIEW-CHANGEs make all replicas follow. As primary it
    is silent in its first views, doubling the timeout again. Later it sends just before the timeout."""

    row = "P9"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._base = 1000 * tools.settings.view_change_timeout_ms
        self._limit = 1000 * tools.settings.view_change_timeout_max_ms
        self._timeout = self._base
        """Estimate of the other replicas' current timeout, computed as they do."""
        self._view = 0
        self._progress_since: int | None = None
        self._silent_terms = tools.random.choice((0, 1, 2))
        self._share = tools.random.choice((0.5, 0.8, 0.95))
        """Fraction of the timeout by which messages are delayed."""
        self._seconded: list[ViewChange] = []

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Track the peers' timeout, and join any view change."""
        message = opened.message
        if isinstance(message, ViewChange) and self._view < message.view <= self._view + AHEAD_MAX:
            self._leave(message.view)
            self._seconded.append(self.blank(message.view))
        elif isinstance(message, Commit) and message.view == self._view:
            self._note_progress(now)
        return super().hears(opened, now)

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Delay our PRE-PREPAREs and NEW-VIEWs until just before the timeout, or drop them."""
        if not isinstance(effect, Broadcast) or not self.tools.is_own(effect.message):
            return (effect,)
        if not isinstance(effect.message, PrePrepare | NewView):
            return (effect,)
        term = effect.message.view // self.tools.quorums.replica_count
        if term >= self._silent_terms:
            self.hold(effect, now + int(self._share * self._timeout))
        return ()

    def adds(self, now: int) -> Sequence[Effect]:
        """Send the supporting VIEW-CHANGEs, and the delayed messages that are due."""
        seconded, self._seconded = self._seconded, []
        return [*map(self.tools.broadcast, seconded), *super().adds(now)]

    def _leave(self, view: int) -> None:
        if self._progress_since is None:
            self._timeout = min(2 * self._timeout, self._limit)
        self._view, self._progress_since = view, None

    def _note_progress(self, now: int) -> None:
        """Halve the estimated timeout after each timeout period with progress, as correct replicas do."""
        if self._progress_since is None:
            self._progress_since = now
        elif now - self._progress_since >= self._timeout > self._base:
            self._timeout = max(self._base, self._timeout // 2)
            self._progress_since = now
