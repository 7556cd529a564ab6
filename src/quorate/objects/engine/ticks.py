"""The work of a tick: timers, expiry, garbage collection and indexing."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from quorate import features
from quorate.contract.call_log import TIMER
from quorate.contract.nesting import call_nested
from quorate.core.ports import Context
from quorate.objects.call_context import CallContext, set_call_context
from quorate.objects.engine import outcomes
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.execution import Execution
from quorate.objects.engine.growth import outgrows
from quorate.objects.rows import GARBAGE, ChangedRows, sweep
from quorate.objects.storage import failed_timers, indexing, timers
from quorate.objects.wire.calls import encode_plain
from quorate.state import Table

if TYPE_CHECKING:
    from quorate.objects.engine.service import ObjectsService

_SWEPT_A_TICK: Final = 2000
"""Maximum garbage entries deleted per tick. This keeps a tick to milliseconds, and requests run between ticks."""


def next_deadline(table: Table[Any]) -> int | None:
    """When the first timer or expiry is due, or 0 if garbage collection or indexing has work."""
    if GARBAGE in table or _has_indexing(table) or timers.needs_sweep(table):
        return 0
    due, expiry = timers.next_due(table), outcomes.next_expiry(table)
    return due if expiry is None or (due is not None and due < expiry) else expiry


def tick(service: ObjectsService, context: Context) -> None:
    """Collect some garbage and fire some due timers. Each timer call is atomic."""
    registry = service.active.prepare(context)
    assert registry is not None, "older formats have no deadlines"
    rows = ChangedRows(service.table)
    sweep(rows, _SWEPT_A_TICK)
    timers.sweep(rows)
    outcomes.expire(rows, context.time, _SWEPT_A_TICK)
    service.write(rows)
    if _has_indexing(service.table):
        call_nested(_index_some, service, registry, context)
    for index, (number, timer) in enumerate(_take_all_due(service, context)):
        has_position = context.state_format >= features.TIMER_POSITIONS
        is_dropped = has_position and not service.positions.begin_timer(index, timer.client)
        if is_dropped or timers.is_dropped_often(service.table, timer):
            _suspend(service, registry, number, timer, context)
            continue
        if context.state_format >= features.SHARED_LIMIT and service.positions.postpones_timer(context):
            timers.insert(rows := ChangedRows(service.table), context.time + 1 + index, number, timer)  # in their order
            service.write(rows)
            continue
        if service.table.call_log is not None:
            service.table.call_log.add(TIMER, b"", encode_plain((timer.kind, timer.name, timer.method)))
        if timer.period and timers.has_its_object(service.table, timer):  # now, so that its method can cancel it
            timers.repeat(rows := ChangedRows(service.table), context.time, number, timer)
            service.write(rows)
        call_nested(service.fire, registry, number, timer, context._replace(client=timer.client))


def _take_all_due(service: ObjectsService, context: Context) -> Iterator[tuple[int, timers.Timer]]:
    if context.state_format >= features.TIMELY_LEASES:
        timers.note_tick(rows := ChangedRows(service.table), context.time)
        service.write(rows)
    return timers.take_all_due(service.table, context.time, service.write)


def _has_indexing(table: Table[Any]) -> bool:
    return indexing.QUEUE in table or indexing.UNVISITED in table


def _index_some(service: ObjectsService, registry: ClassRegistry, context: Context) -> None:
    registry.begin_call()  # reading an entry may run its migration
    rows = ChangedRows(service.table)
    before = set_call_context(CallContext(context, Execution(registry, service, context, rows)))
    try:
        indexing.advance(registry.classes, rows)
    finally:
        set_call_context(before)
    if context.is_disk_full or outgrows(service.table, rows, service.disk_headroom[0]):
        indexing.set_queue(rows := ChangedRows(service.table), [])  # an object's next call queues it again
        rows.put(indexing.UNVISITED, None)
    service.write(rows)


def skip_tick(service: ObjectsService, context: Context) -> None:
    """GUARD-4: postpone the timers of a skipped tick, as any of them may crash replicas."""
    registry = service.active.prepare(context)
    assert registry is not None, "older formats have no deadlines"
    for number, timer in _take_all_due(service, context):
        _suspend(service, registry, number, timer, context)


def _suspend(
    service: ObjectsService, registry: ClassRegistry, number: int, timer: timers.Timer, context: Context
) -> None:
    """Postpone a dropped timer. One of a user's method waits for a new version; before state format 7, all do."""
    stored, rows = registry.classes.get(timer.kind), ChangedRows(service.table)
    is_users = stored is not None and not stored.info.is_battery
    if is_users and context.state_format >= features.KEPT_TIMERS:
        failed_timers.note_drop(rows, context.time, number, timer)
    else:
        if is_users:
            timers.suspend(rows, timer)
        timers.put_off(rows, context.time, number, timer)
    service.write(rows)


def put_off(service: ObjectsService, number: int, timer: timers.Timer, context: Context) -> None:
    """Let a timer that cannot run now come due again later."""
    rows = ChangedRows(service.table)
    timers.put_off(rows, context.time, number, timer)
    service.write(rows)
