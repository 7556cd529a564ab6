"""The calls by which administrators see and mend what has failed in the background."""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

from quorate.contract.authority import Authority
from quorate.core.ports import Context
from quorate.objects.containers.index import why_not_ready
from quorate.objects.declaration.classes import reads
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.access import refuse_unless_auditing
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.inspection import describe_timer
from quorate.objects.rows import Rows
from quorate.objects.storage import failed_timers, indexing, timers

LISTED_MAX: Final = 100


class Maintenance:
    """Executes these calls for the client of *context*."""

    def __init__(self, registry: ClassRegistry, rows: Rows, authority: Authority, context: Context) -> None:
        self._registry, self._rows, self._authority, self._context = registry, rows, authority, context

    @reads
    def failed_timers(self) -> Any:
        """Return some failed timers, and the number of all."""
        refuse_unless_auditing(self._authority, self._context)
        listed = [
            describe_timer(0, number, timer)
            | {"class": timer.kind, "name": timer.name, "answer": timer.failure and timer.failure.answer}
            for number, timer in sorted(failed_timers.some(self._rows, LISTED_MAX))
        ]
        for one in listed:
            del one["arguments"]  # they may not fit into one reply
        return {"timers": listed, "count": sum(timers.failures(self._rows).values())}

    def retry_timers(self, numbers: list[int]) -> None:
        """Run these failed timers again, or all if the list is empty."""
        self._refuse_unless_administrator()
        for number in numbers:
            failed_timers.retry(self._rows, self._context.time, number)
        if not numbers:
            timers.resume_all(self._rows)

    def discard_timers(self, numbers: list[int]) -> None:
        """Remove these failed timers."""
        self._refuse_unless_administrator()
        owner_of = self._authority.owner_of
        for number in numbers:
            timer = failed_timers.discard(self._rows, number)
            if self._authority.is_multi_party and owner_of(timer.client) != owner_of(self._context.client):
                raise PermissionError(f"with multi_party, only the organisation that set timer {number} may discard it")

    @reads
    def unfinished_indexes(self) -> Any:
        """Return some indexes that answer no query, each with keys of the entries that keep it from being built."""
        refuse_unless_auditing(self._authority, self._context)
        return [
            {"index": tree.definition.title, "name": name, "state": why_not_ready(tree), "keys": tree.obstacles()}
            for name, tree in islice(indexing.unfinished(self._registry.classes, self._rows), LISTED_MAX)
        ]

    def _refuse_unless_administrator(self) -> None:
        if not self._context.is_administrator:
            raise PermissionError("only an administrator may retry or discard timers")


FAILED_TIMERS: Final = Method(Maintenance, "*failed timers", Maintenance.failed_timers)
RETRY_TIMERS: Final = Method(Maintenance, "*retry timers", Maintenance.retry_timers)
DISCARD_TIMERS: Final = Method(Maintenance, "*discard timers", Maintenance.discard_timers)
UNFINISHED_INDEXES: Final = Method(Maintenance, "*unfinished indexes", Maintenance.unfinished_indexes)
MAINTENANCE: Final = {one.name: one for one in (FAILED_TIMERS, RETRY_TIMERS, DISCARD_TIMERS, UNFINISHED_INDEXES)}
