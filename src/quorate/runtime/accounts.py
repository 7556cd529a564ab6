"""Per-client work accounting: identifies heavy clients and computes their delay. No I/O; times are microseconds.

Example: a report job keeps a replica busy, and a web worker writes now and then. The job is heavy. After each
millisecond of work for it, it waits for two. When the worker stops, the job gets all the time again.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from heapq import nlargest
from math import exp, inf
from typing import Final, Generic, TypeVar

from quorate.core.meter import LONG_WORK

Connection = TypeVar("Connection")

SLOWDOWN: Final = 3
"""Throttled connections together get 1 / SLOWDOWN of the time."""
HEAVY_CONNECTION: Final = 0.05
HEAVY_KEY: Final = 0.25
"""Minimum share of the replica's time that a connection, or a client key, must use to count as heavy and be
throttled."""
HEAVIER: Final = 2
"""Minimum ratio of a client's work to another's for it to be throttled, so that equally busy clients never throttle
each other."""
WINDOW: Final = 500_000
REPORT_WINDOW: Final = 10_000_000
"""Time constants of the moving averages, for throttling and for reports."""
PRESENT: Final = 1_000_000
"""Microseconds after its last message for which a client still competes for time, so that heavy clients keep their
messages short."""
ACTIVE: Final = 100_000
"""Microseconds for which heavy clients stay throttled after a light client's last message."""
DEBT_MAX: Final = 2_000_000
REVIEW_INTERVAL: Final = 25_000


@dataclass(slots=True)
class Account:
    """Usage totals that decay with time constant `WINDOW`."""

    work: float = 0.0
    operations: float = 0.0
    charges: float = 0.0
    present_until: int = 0


class Accounts(Generic[Connection]):
    """Usage accounts: one per connection, and one per key for unknown or closed connections."""

    def __init__(self) -> None:
        self._accounts: defaultdict[tuple[bytes, Connection | None], Account] = defaultdict(Account)
        self._reported: defaultdict[bytes, float] = defaultdict(float)
        self._heavy_keys: set[bytes] = set()
        self.heavy_connections: dict[Connection, Account] = {}
        self.throttled: set[bytes] = set()
        """The client keys that are throttled, as a whole or on one connection."""
        self._most_reported = 0.0
        """The largest of `_reported`, which no key's or connection's work exceeds."""
        self._reviewed_at = self._reports_decayed_at = 0
        self._contended_until = 0
        self._paid_until = 0

    def of(self, key: bytes, connection: Connection | None) -> Account:
        """The account of a connection."""
        return self._accounts[key, connection]

    def is_heavy(self, key: bytes, connection: Connection | None) -> bool:
        """Whether a connection is throttled until `resume_at`."""
        return connection in self.heavy_connections or key in self._heavy_keys

    def is_contended(self, now: int) -> bool:
        """Whether an unthrottled client was active recently, so that heavy clients must wait."""
        return now < self._contended_until

    def resume_at(self, busy_until: int) -> int:
        """Return when throttled connections may resume: once their work has finished and their delay has passed, or
        once no other client is active."""
        return min(max(self._paid_until, busy_until), self._contended_until)

    def charge(
        self, key: bytes, connection: Connection | None, work: int, now: int, factor: int = 1, operations: int = 0
    ) -> None:
        """Charge *work* microseconds to a connection. If it is being throttled, multiply them by *factor* and extend
        the delay."""
        self._reported[key] += work
        self._most_reported = max(self._most_reported, self._reported[key])
        if work >= LONG_WORK and self.is_contended(now - work):
            self._contended_until += work
        if self.is_contended(now) and self.is_heavy(key, connection):
            work *= factor
            self._paid_until = min(max(self._paid_until, now - work) + SLOWDOWN * work, now + DEBT_MAX)
        account = self._accounts[key, connection]
        account.work += work
        account.operations += operations
        account.charges += 1

    def note_activity(self, key: bytes, connection: Connection | None, now: int) -> None:
        """Record that a request or READ was served. Watching alone does not make a client active."""
        self._accounts[key, connection].present_until = now + PRESENT
        if not self.is_heavy(key, connection):
            self._contended_until = now + ACTIVE

    def close(self, key: bytes, connection: Connection) -> None:
        """Charge a closed connection's usage to its key, so reconnecting gains nothing."""
        self.heavy_connections.pop(connection, None)
        if (closed := self._accounts.pop((key, connection), None)) is not None:
            self._accounts[key, None].work += closed.work

    def review(self, now: int) -> bool:
        """Recompute which clients are throttled, if that is due. Return whether it was.

        A review visits every account. So it is frequent only while some client has had enough work to be heavy."""
        may_be_heavy = self.throttled or self._most_reported >= HEAVY_CONNECTION * WINDOW
        if now < self._reviewed_at + (REVIEW_INTERVAL if may_be_heavy else WINDOW):
            return False
        self._decay(now)
        if now >= self._reports_decayed_at + WINDOW:
            self._decay_reports(now)
        self._classify(now)
        return True

    def busiest(self, count: int) -> list[tuple[bytes, float]]:
        """The keys that have had most work lately, with their shares of the time."""
        most = nlargest(count, self._reported.items(), key=lambda item: item[1])
        return [(key, min(1.0, work / REPORT_WINDOW)) for key, work in most]

    def _decay(self, now: int) -> None:
        passed, self._reviewed_at = now - self._reviewed_at, now
        factor = exp(-passed / WINDOW)
        for owner, account in list(self._accounts.items()):
            account.work *= factor
            account.operations *= factor
            account.charges *= factor
            if now >= account.present_until and account.work < 100:
                del self._accounts[owner]

    def _decay_reports(self, now: int) -> None:
        passed, self._reports_decayed_at = now - self._reports_decayed_at, now
        factor = exp(-passed / REPORT_WINDOW)
        self._most_reported *= factor
        self._reported = defaultdict(float, {key: work * factor for key, work in self._reported.items() if work > 1})

    def _classify(self, now: int) -> None:
        present = {owner: account.work for owner, account in self._accounts.items() if now < account.present_until}
        self.heavy_connections = {}
        self.throttled = set()
        others: defaultdict[bytes, float] = defaultdict(float)
        most = max((work for (_, connection), work in present.items() if connection is not None), default=0)
        threshold = max(HEAVY_CONNECTION * WINDOW, most / HEAVIER)  # moderate users are not queued with the heaviest
        for (key, connection), account in self._accounts.items():
            if connection is not None and account.work >= threshold:
                # Work of this key from an unknown connection may be this connection's own.
                least = min((work for owner, work in present.items() if owner != (key, None)), default=inf)
                if account.work >= HEAVIER * least:
                    self.heavy_connections[connection] = account
                    self.throttled.add(key)
                    continue
            others[key] += account.work  # without heavy connections, so that light ones do not pay for them
        least = min((others[key] for key, _ in present if key in others), default=inf)
        self._heavy_keys = {key for key, work in others.items() if work >= max(HEAVY_KEY * WINDOW, HEAVIER * least)}
        self.throttled |= self._heavy_keys
