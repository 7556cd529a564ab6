"""The bounded table of pending AWAITs: reads whose results clients are watching (RO-9)."""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, NamedTuple

from quorate.contract.tracking import EVERYTHING, UNTRACKED, Tracker
from quorate.core.meter import Meter
from quorate.messages.reads import Await

AWAITS_MAX: Final = 32_768
"""Maximum number of AWAITs across all clients, enough for three gateways full of blocked connections. Beyond that, the
client with the most loses its oldest and is notified."""
DEPENDENCIES_MAX: Final = 131_072
DEPENDENCIES_GUARANTEED: Final = 8
"""Maximum dependencies per AWAIT once the total has reached `DEPENDENCIES_MAX`. An AWAIT with more is re-evaluated
after every write."""
_SWEEP_MICROSECONDS: Final = 1_000_000


class Awaited(NamedTuple):
    """A pending AWAIT (watch request)."""

    message: Await
    until: int
    """Expiry time. The client renews the AWAIT before then."""


_Id = tuple[bytes, int]
"""A client and a nonce."""


class Awaits:
    """The AWAITs of all clients. An AWAIT is stale, and must be re-evaluated, when it is new or a dependency has
    changed. Clients take turns, so that one with many does not delay the others.

    *tracker* is the service's read tracker, if it has one."""

    def __init__(self, tracker: Tracker | None = None, meter: Meter | None = None) -> None:
        self.meter: Final = meter or Meter()
        self._is_tracked: Final = tracker is not None
        self.tracker: Final = tracker or Tracker()
        self.tracker.watched.clear()  # the service outlives a configuration's core
        self._by_client: dict[bytes, OrderedDict[int, Awaited]] = {}
        """Each client's AWAITs by nonce, oldest first."""
        self._count = 0
        self._stale: dict[bytes, OrderedDict[int, None]] = {}
        """Nonces of the AWAITs to re-evaluate, by client, both in serving order."""
        self._dependencies: dict[_Id, tuple[int, ...]] = {}
        self._dependency_count = 0
        self._dependents: dict[int, set[_Id]] = {}
        self._compared_at = 0
        """The sequence number of the last change that `take` has seen."""
        self._sweep_at = 0
        self.due = 0
        """Earliest time at which stale AWAITs are re-evaluated next."""

    def __len__(self) -> int:
        return self._count

    def add(self, awaited: Awaited) -> Awaited | None:
        """Add an AWAIT as stale, replacing any with the same nonce. Return the one evicted to make room, if any."""
        client, nonce = awaited.message.client, awaited.message.nonce
        self.remove(client, nonce)
        dropped = self._drop_one() if self._count >= AWAITS_MAX else None
        self._by_client.setdefault(client, OrderedDict())[nonce] = awaited
        self._count += 1
        self._mark_stale(client, nonce)
        self._stale[client].move_to_end(nonce, last=False)
        return dropped

    def remove(self, client: bytes, nonce: int) -> None:
        """Forget an AWAIT, if it is there."""
        if nonce not in self._by_client.get(client, ()):
            return
        self._count -= 1
        self._forget_dependencies((client, nonce))
        for table in (self._by_client, self._stale):
            if client in table:
                table[client].pop(nonce, None)
                if not table[client]:
                    del table[client]

    def are_behind(self, changed_at: int, now: int) -> bool:
        """Whether any AWAIT may need re-evaluation or expiry. *changed_at* is the sequence number of the last state
        change."""
        if not self._count:
            return False
        has_untracked_change = changed_at != self._compared_at and UNTRACKED in self._dependents
        return bool(self._stale or self.tracker.changed) or has_untracked_change or now >= self._sweep_at

    def take(self, changed_at: int, now: int) -> Awaited | None:
        """Pop the next stale AWAIT, or return None if none may run now. The caller then calls `depend` or `remove`."""
        if now >= self._sweep_at:
            self._sweep(now)
        if changed_at != self._compared_at:
            self._compared_at = changed_at
            self.tracker.change(UNTRACKED)
        if self.tracker.changed:
            self._collect_changes()
        while (client := next(filter(self.meter.may_watch, self._stale), None)) is not None:
            nonces = self._stale.pop(client)
            nonce, _ = nonces.popitem(last=False)
            if nonces:
                self._stale[client] = nonces
            awaited = self._by_client[client][nonce]
            if now < awaited.until:
                return awaited
            self.remove(client, nonce)
        return None

    def depend(self, message: Await, dependencies: tuple[int, ...]) -> None:
        """Register the dependencies whose change makes an AWAIT stale."""
        watch = message.client, message.nonce
        self._forget_dependencies(watch)
        room = max(DEPENDENCIES_MAX - self._dependency_count, DEPENDENCIES_GUARANTEED)
        if not self._is_tracked or len(dependencies) > room:
            dependencies = EVERYTHING, UNTRACKED
        self._dependencies[watch] = dependencies
        self._dependency_count += len(dependencies)
        self.tracker.watched.update(dependencies)
        for dependency in dependencies:
            self._dependents.setdefault(dependency, set()).add(watch)

    def invalidate(self) -> None:
        """Mark all AWAITs stale, after a change that the service does not track."""
        self.tracker.change(EVERYTHING)

    def _collect_changes(self) -> None:
        """Mark the dependents of changes stale. Each dependency fires once, so further writes cost nothing until its
        watches have run again."""
        for dependency in sorted(self.tracker.changed):
            self.tracker.watched.discard(dependency)
            for client, nonce in sorted(self._dependents.pop(dependency, ())):
                self._mark_stale(client, nonce)
        self.tracker.changed.clear()

    def _mark_stale(self, client: bytes, nonce: int) -> None:
        self._stale.setdefault(client, OrderedDict())[nonce] = None

    def _forget_dependencies(self, watch: _Id) -> None:
        dependencies = self._dependencies.pop(watch, ())
        self._dependency_count -= len(dependencies)
        for dependency in dependencies:
            if (dependents := self._dependents.get(dependency)) is not None:
                dependents.discard(watch)
                if not dependents:
                    del self._dependents[dependency]
                    self.tracker.watched.discard(dependency)

    def _sweep(self, now: int) -> None:
        """Remove expired AWAITs."""
        self._sweep_at = now + _SWEEP_MICROSECONDS
        for client, by_nonce in list(self._by_client.items()):
            while by_nonce and (oldest := next(iter(by_nonce.values()))).until <= now:
                self.remove(client, oldest.message.nonce)

    def _drop_one(self) -> Awaited:
        """Forget the oldest AWAIT of the client that has most."""
        oldest = next(iter(max(self._by_client.values(), key=len).values()))
        self.remove(oldest.message.client, oldest.message.nonce)
        return oldest
