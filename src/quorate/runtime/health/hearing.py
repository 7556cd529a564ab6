"""Peer liveness, judged by recent STATUS messages. An open connection alone proves little: it may carry nothing, or
only one way."""

from __future__ import annotations

from collections import deque
from typing import Final

from quorate.messages.protocol import Status
from quorate.messages.report import Heard

LAG_SECONDS: Final = 3
"""Time within which a healthy replica catches up with its peers. That covers a STATUS and a few round trips of 300 ms,
in case it needs retransmissions."""
_LAG: Final = LAG_SECONDS * 1_000_000
_MARK_INTERVAL: Final = 50_000
"""Minimum interval between progress samples of one replica, in microseconds."""
_SILENT_INTERVALS: Final = 50
"""Number of status intervals without a STATUS after which a peer counts as silent. A healthy one sends a STATUS at
least every ten."""
_SILENT_SECONDS_MIN: Final = 5.0


class Hearing:
    """The last STATUS of each other replica since its link opened."""

    def __init__(self) -> None:
        self._last: dict[int, tuple[int, Status | None]] = {}
        self._marks: dict[int, deque[tuple[int, int]]] = {}
        """Each replica's (time, last executed) samples, back to the newest that is `LAG_SECONDS` old."""
        self.first_executed: Final[dict[int, int]] = {}
        """Each peer's last executed number when this process first heard from it."""

    def link_opened(self, replica_id: int, now: int) -> None:
        """Discard a replica's earlier STATUS messages, since it may have restarted."""
        self._last[replica_id] = (now, None)
        self._marks.pop(replica_id, None)

    def hear(self, message: Status, now: int) -> None:
        """Record a STATUS."""
        self._last[message.replica] = (now, message)
        self.first_executed.setdefault(message.replica, message.last_executed)
        marks = self._marks.setdefault(message.replica, deque())
        if not marks or now >= marks[-1][0] + _MARK_INTERVAL:
            marks.append((now, message.last_executed))
        while len(marks) > 1 and marks[1][0] + _LAG <= now:
            marks.popleft()

    def _executed_earlier(self, replica_id: int, now: int) -> int | None:
        marks = self._marks.get(replica_id)
        if not marks:
            return None
        return next((executed for when, executed in reversed(marks) if when + _LAG <= now), marks[0][1])

    def heard(self, now: int) -> dict[int, Heard]:
        """Summarise each replica's latest STATUS."""
        return {
            replica_id: Heard(
                max(0, now - when) / 1_000_000,
                None if status is None or status.is_changing_view else status.view,
                None if status is None else status.last_executed,
                self._executed_earlier(replica_id, now),
            )
            for replica_id, (when, status) in self._last.items()
        }


def is_silent(seconds: float, status_interval_ms: int) -> bool:
    """Whether *seconds* without a STATUS is too long for this status interval."""
    # Avoid division: a faulty peer may report an interval that overflows a float.
    return seconds > _SILENT_SECONDS_MIN and 1000 * seconds > _SILENT_INTERVALS * status_interval_ms
