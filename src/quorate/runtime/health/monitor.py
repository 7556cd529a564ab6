"""Periodic health checks of a replica.

What it finds is a *condition*: something that begins, lasts and ends, such as a full disk. A condition is logged as
a warning or an error when it begins, again after ten minutes if it still lasts, and once more when it has ended.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple, Protocol

from quorate.core.quorum import Quorums
from quorate.errors import InvariantViolation
from quorate.messages.report import Disk
from quorate.runtime.health.agreement import describe_cause, describe_disagreement, find_disagreement
from quorate.runtime.health.disk_probe import HANGS_SECONDS
from quorate.runtime.ports import Clock
from quorate.runtime.telemetry import Fields, Telemetry

LOOK_SECONDS: Final = 0.25
"""Polling interval. It is shorter than the disk's retry delay, so that no write error is missed."""
SECOND: Final = 1_000_000
IDLE_INTERVAL: Final = SECOND
"""Interval of the full check while nothing waits and nothing is wrong."""
REMIND: Final = 600 * SECOND
MINUTE: Final = 60 * SECOND
STALLED: Final = 10 * SECOND
"""Time without progress on pending work after which a stall is logged."""
RESTLESS: Final = 6
"""View changes per minute that trigger a warning. f faulty primaries cause only f."""
AHEAD: Final = 2 * SECOND
"""Lead of the agreed time over the local clock that triggers a warning."""
INVARIANTS: Final = 10 * SECOND
"""Interval between invariant checks, which read the whole log."""
DAY: Final = 24 * 3600
EXPIRY: Final = 30 * DAY
"""Remaining certificate lifetime that triggers a warning, in seconds."""


class Report(Protocol):
    """The fields of a replica's report that the health checks use."""

    @property
    def last_executed(self) -> int:
        """The highest executed sequence number."""

    @property
    def is_waiting(self) -> bool:
        """Whether a request or proposal is waiting to be executed."""

    @property
    def disk_alarm(self) -> bool:
        """Whether low disk space blocks growth."""

    @property
    def view_changes(self) -> int:
        """Number of view changes since startup."""

    @property
    def hand_overs(self) -> int:
        """Number of view changes in which the primary stepped down while no request was late."""

    @property
    def agreed_time(self) -> int:
        """The agreed time, in microseconds since 1970."""

    @property
    def forgotten_checkpoint(self) -> int:
        """A checkpoint that shows the replica's folder to be an old copy, or 0."""

    @property
    def checkpoints(self) -> dict[int, dict[int, str]]:
        """The signed checkpoint digests, by replica and sequence number."""


class Sources(NamedTuple):
    """Callbacks that supply the inputs of the health checks."""

    report: Callable[[], Report]
    trouble: Callable[[], str | None]
    """Returns the current disk write error, or None."""
    certificate_expires: Callable[[], int | None]
    """When the replica's certificate ends, in seconds since 1970; None without TLS."""
    check_invariants: Callable[[], None]
    """Checks the replica's invariants, and raises InvariantViolation if one is broken."""
    disk: Callable[[], Disk] = Disk
    certificate_refused: Callable[[], str | None] = lambda: None
    """Why the updated certificate files were rejected."""
    mark_old_copy: Callable[[int], None] = lambda _: None


class Condition(NamedTuple):
    """An ongoing problem, as a log event."""

    event: str
    level: int
    fields: Fields


class HealthChecker:
    """Checks one replica's health, and logs when problems begin and end."""

    def __init__(
        self, sources: Sources, quorums: Quorums, clock: Clock, telemetry: Telemetry, service: str = ""
    ) -> None:
        self._sources = sources
        self._quorums = quorums
        self._clock = clock
        self._telemetry = telemetry
        self._service = service
        self._executed = -1
        self._moved_at = clock.now()
        self._idle_until = 0
        self._changes = 0
        self._changed_at: deque[int] = deque(maxlen=1000)
        self._checked_at = clock.now()
        self._broken: str | None = None
        """The invariant violated at the last check, if any."""
        self._standing: dict[str, tuple[int, int]] = {}
        """The active conditions by event name: when each began, and when it was last logged."""

    @property
    def certificate_expires(self) -> int | None:
        """When the replica's certificate ends, in seconds since 1970; None without TLS."""
        return self._sources.certificate_expires()

    @property
    def certificate_refused(self) -> str | None:
        """Why the updated certificate files were rejected, or None."""
        return self._sources.certificate_refused()

    @property
    def disk(self) -> Disk:
        """The disk's health status."""
        return self._sources.disk()

    @property
    def conditions(self) -> list[str]:
        """The event names of the active conditions."""
        return sorted(self._standing)

    @property
    def stalled(self) -> int:
        """Microseconds for which work has been waiting without any execution."""
        return max(0, self._clock.now() - self._moved_at)

    @property
    def recent_view_changes(self) -> int:
        """Number of view changes in the last minute, without the hand-overs."""
        since = self._clock.now() - MINUTE
        return sum(1 for moment in self._changed_at if moment >= since)

    async def watch(self) -> None:
        """Poll until cancelled."""
        while True:
            self.poll()
            await asyncio.sleep(LOOK_SECONDS)

    def poll(self) -> None:
        """Run the health check if it is due. Time that was not observed does not count as stalled."""
        now = self._clock.now()
        if now < self._idle_until and self._sources.trouble() is None:
            self._moved_at = now
        else:
            self.look()

    def look(self) -> None:
        """Run the health check, and log changes."""
        now = self._clock.now()
        report = self._sources.report()
        if report.last_executed != self._executed or not report.is_waiting:
            self._executed, self._moved_at = report.last_executed, now
        changes = report.view_changes - report.hand_overs
        for _ in range(min(changes - self._changes, 1000)):
            self._changed_at.append(now)
        self._changes = changes
        if report.forgotten_checkpoint:
            self._sources.mark_old_copy(report.forgotten_checkpoint)
        present = {condition.event: condition for condition in self._conditions(report)}
        self._idle_until = 0 if present or report.is_waiting else now + IDLE_INTERVAL
        for event, condition in present.items():
            began, logged = self._standing.get(event, (now, None))
            if logged is None or now - logged >= REMIND:
                self._telemetry.say(condition.level, event, condition.fields)
                logged = now
            self._standing[event] = (began, logged)
        for event in self._standing.keys() - present.keys():
            began, _ = self._standing.pop(event)
            self._telemetry.say(logging.WARNING, f"{event}-ended", {"after_seconds": (now - began) // SECOND})

    def _conditions(self, report: Report) -> Iterator[Condition]:
        trouble = self._sources.trouble()
        if trouble is not None:
            remedy = "mend that; until then this replica takes part in nothing, then it goes on by itself"
            yield Condition("storage-trouble", logging.ERROR, {"why": trouble, "remedy": remedy})
        elif self.stalled >= STALLED:
            fields = {"for_seconds": self.stalled // SECOND, "next": report.last_executed + 1}
            yield Condition("nothing-is-ordered", logging.WARNING, fields | {"remedy": "`quorate status` shows why"})
        if (waiting := self.disk.waiting_seconds) >= HANGS_SECONDS:
            remedy = "look at the disk of `storage`, and at the kernel's log"
            yield Condition("disk-hangs", logging.ERROR, {"for_seconds": int(waiting), "remedy": remedy})
        if report.forgotten_checkpoint:
            fields = {"checkpoint": report.forgotten_checkpoint}
            yield Condition("old-copy", logging.ERROR, fields | {"remedy": "`quorate status` says what to do"})
        if report.disk_alarm:
            yield Condition("disk-alarm", logging.ERROR, {"remedy": "delete data, or enlarge the disks or the memory"})
        if self.recent_view_changes >= RESTLESS:
            fields = {"in_the_last_minute": self.recent_view_changes}
            yield Condition("views-keep-changing", logging.WARNING, fields)
        found = find_disagreement(report.checkpoints, self._quorums)
        if found is not None:
            what = describe_disagreement(found, self._quorums)
            yield Condition("states-differ", logging.WARNING, {"what": what, "cause": describe_cause(self._service)})
        yield from self._conditions_of_time(report)
        yield from self._conditions_of_invariants()

    def _conditions_of_invariants(self) -> Iterator[Condition]:
        """Check the invariants. A violation is only logged, as it might affect all replicas alike."""
        if self._clock.now() - self._checked_at >= INVARIANTS:
            self._checked_at, self._broken = self._clock.now(), None
            try:
                self._sources.check_invariants()
            except InvariantViolation as error:
                self._broken = str(error)
        if self._broken is not None:
            remedy = "this is a defect of Quorate: keep the log, report it, and start this replica again"
            yield Condition("invariant-broken", logging.ERROR, {"which": self._broken, "remedy": remedy})

    def _conditions_of_time(self, report: Report) -> Iterator[Condition]:
        wall = self._clock.wall()
        ahead = report.agreed_time - wall
        if ahead >= AHEAD:
            meaning = "correct this machine's clock; if it is right, run `quorate reset-time DIR`"
            yield Condition("agreed-time-ahead", logging.WARNING, {"by_seconds": ahead // SECOND, "remedy": meaning})
        expires = self.certificate_expires
        if expires is not None and expires - wall // SECOND < EXPIRY:
            days = max(0, expires - wall // SECOND) // DAY
            remedy = "`quorate init DIR --renew-certificates` makes new ones"
            yield Condition("certificate-expires", logging.WARNING, {"in_days": days, "remedy": remedy})
