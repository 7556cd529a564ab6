"""The proactive recovery schedule (docs/internals/recovery.md).

Each replica recovers once per interval, in its own slot, in reverse order of the ids, so that the recoveries run
against the rotation of the primaries (facts 5.1). A replica does not recover if the group cannot do without it.
"""

from __future__ import annotations

from typing import Final

from quorate.config import Settings, recovery_interval_min_ms
from quorate.core.quorum import Quorums
from quorate.messages.protocol import Status


class Schedule:
    """A replica's time slots for proactive recovery, in microseconds since 1970. They are the same for all members, as
    far as their clocks agree."""

    def __init__(self, replica_id: int, replica_count: int, settings: Settings, wall: int) -> None:
        # The commands refuse a shorter interval, but a file can be edited and a group can grow.
        interval = 1000 * max(settings.recovery_interval_ms, recovery_interval_min_ms(settings, replica_count))
        self._interval: Final = interval
        self._slot: Final = interval // replica_count
        offset = (replica_count - 1 - replica_id) * self._slot
        self.due = wall + self._interval - (wall - offset) % self._interval
        """Start of the next recovery slot."""

    def is_time(self, wall: int, is_reconfiguring: bool = False) -> bool:
        """Whether a recovery may begin: in the first half of the slot, and not during a reconfiguration, which may
        lower f. A slot that was missed is left out."""
        while wall >= self.due + self._slot // 2:
            self.due += self._interval
        return wall >= self.due and not is_reconfiguring


class Colleagues:
    """Tracks the view that each peer has reported on its current link.

    A connection alone is not enough: a recovering replica may reconnect before its recovery request is known.
    """

    def __init__(self) -> None:
        self._said: dict[int, tuple[int, int]] = {}
        """Each replica's last reported view, and the time of the report."""

    def forget(self, replica: int | None) -> None:
        """Discard a replica's report when its link opens or closes, since it may have restarted."""
        if replica is not None:
            self._said.pop(replica, None)

    def hear(self, message: Status, now: int) -> None:
        """Record a STATUS. A recovering replica reports being in no view."""
        if message.is_changing_view:
            self.forget(message.replica)
        else:
            self._said[message.replica] = (message.view, now)

    def in_view(self, view: int, since: int) -> set[int]:
        """Return the replicas that have reported *view* since time *since*."""
        return {replica for replica, said in self._said.items() if said[0] == view and said[1] >= since}


def may_be_spared(quorums: Quorums, well: int) -> bool:
    """Whether this replica may recover while *well* others are active. At most f may be missing at a time."""
    return quorums.replica_count - well <= quorums.faults
