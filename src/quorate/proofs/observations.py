"""Observations: signs that a replica is faulty which cannot be proved to a third party. Pure.

PROOF-6  A refused message counts against a replica only if that replica wrote it and delivered it. Otherwise a liar
         could pass on a correct replica's message with an invalid attachment. A replica is named if f + 1 others refuse
         its messages, or if the reader's own key has outvoted it.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from quorate.messages.protocol import Message
from quorate.messages.reasons import Code
from quorate.messages.report import Report

REMEMBERED: Final = 3_600_000_000
"""Lifetime of a count after its last increment, in microseconds."""
CLIENTS_MAX: Final = 32
"""Maximum number of clients whose complaints about one replica are counted."""
OBJECTIONS_USUAL: Final = 10
"""Number of refused messages tolerated before a replica is suspected. A correct one sends some before it notices that
its state is damaged."""
REFUSALS_USUAL: Final = 100
"""Number of refused frames tolerated before a replica is suspected. A correct one sends some while it restarts or
rotates its keys."""
COMPLAINTS_USUAL: Final = 2


def is_from_sender(peer: int | None, message: Message) -> bool:
    """Whether a message came directly from the replica that it names as sender."""
    return peer is not None and getattr(message, "replica", None) == peer


class _Tally:
    """Named counters that expire `REMEMBERED` microseconds after their last increment."""

    def __init__(self) -> None:
        self._counts: dict[str, tuple[int, int]] = {}

    def add(self, name: str, now: int) -> None:
        count, last = self._counts.get(name, (0, now))
        if count or len(self.recent(now)) < CLIENTS_MAX:
            self._counts[name] = (count + 1 if now < last + REMEMBERED else 1, now)

    def recent(self, now: int) -> dict[str, int]:
        self._counts = {name: entry for name, entry in self._counts.items() if now < entry[1] + REMEMBERED}
        return {name: count for name, (count, _) in self._counts.items()}


class Observations:
    """One replica's recent counts of refused messages and client complaints, for each peer."""

    def __init__(self, replica_count: int) -> None:
        self._replica_count = replica_count
        self._objections = _Tally()
        self._complaints: defaultdict[int, _Tally] = defaultdict(_Tally)

    def object_to(self, peer: int, now: int) -> None:
        """Count a refused message from *peer*. It must satisfy `is_from_sender`."""
        self._objections.add(str(peer), now)

    def hear_complaint(self, client: bytes, accused: int, now: int) -> None:
        """Count a client's report that the reply of replica *accused* was outvoted."""
        if accused < self._replica_count:
            self._complaints[accused].add(client.hex(), now)

    def objections(self, now: int) -> dict[str, int]:
        """Return the recent counts of refused messages by peer, for `Report.objections`."""
        return self._objections.recent(now)

    def complaints(self, now: int) -> dict[str, dict[str, int]]:
        """Return the recent counts of complaints by peer and client, for `Report.complaints`."""
        return {str(peer): recent for peer, tally in self._complaints.items() if (recent := tally.recent(now))}


def changes_keys(report: Report) -> bool:
    """Whether a replica rotates its session keys, which makes frames in flight fail authentication (KEY-2)."""
    return any(report.settings.get(name) for name in ("key_refresh_ms", "recovery_interval_ms"))


def refused_frames(report: Report, peer: int, keys_change: bool) -> int:
    """Return the number of frames from *peer* that a replica refused, excluding causes that imply no fault."""
    excused = (Code.PASSED_ON, Code.WRONG_SESSION_KEY) if keys_change else (Code.PASSED_ON,)
    refusals = (refusal for refusal in report.refused if refusal.peer == f"replica {peer}")
    return sum(refusal.count for refusal in refusals if report.code_of(refusal.reason) not in excused)


def refuses(report: Report, peer: int, keys_change: bool) -> bool:
    """Whether a replica has refused unusually many messages of a peer."""
    has_objected = report.objections.get(str(peer), 0) > OBJECTIONS_USUAL
    return has_objected or refused_frames(report, peer, keys_change) > REFUSALS_USUAL


def complainants(report: Report, peer: int) -> set[str]:
    """Return the keys of the clients that have repeatedly reported that a reply of *peer* contradicted a quorum's."""
    return {client for client, count in report.complaints.get(str(peer), {}).items() if count > COMPLAINTS_USUAL}
