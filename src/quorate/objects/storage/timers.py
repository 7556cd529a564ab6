"""Replicated timers, stored as a binary heap by due time, with one row for each timer's call.

The heap is ordered by monotonic time, which is the agreed time plus `time_offset`. So setting the agreed time back
changes one row, however many timers there are.

From state format 5 on, the timers of each object also form a linked list, so that they can be removed with it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from itertools import islice
from typing import Any, Final

import msgspec

from quorate.locks import lease_grace
from quorate.objects.declaration.methods import Method
from quorate.objects.rows import ChangedRows, Rows, encode, next_number
from quorate.objects.storage.stored import StoredClass
from quorate.objects.values import codec
from quorate.objects.values.hints import TypeMismatch, check_classes

TIMERS_MAX: Final = 10_000_000
TIMERS_PER_TICK: Final = 100
_SWEPT_MAX: Final = 100
"""Maximum number of timers that one deletion or tick removes, or adds to their objects' lists."""
_PAUSE_MIN: Final = 1_000_000
_PAUSE_MAX: Final = 300_000_000
_NUMBERS: Final = b"\0timer numbers"
_HEAP: Final = b"\0timers"
"""Row key of the number of timers. The heap's slots are stored under this key plus their index."""
_INDEX: Final = b"\0timer index\0"
_CALL: Final = b"\0timer call\0"
_AWAITED: Final = b"\0timer methods"
_SUSPENDED: Final = b"\0timer methods suspended"
_NEXT: Final = b"\0timer next\0"
_PREVIOUS: Final = b"\0timer previous\0"
"""Key prefix of a timer's predecessor in its object's linked list. The head is the negated generation (`LIFE`)."""
_UNLINKED: Final = b"\0timers unlinked"
"""Row key of the progress in adding older formats' timers to per-object lists. It holds the heap index below which
timers may still be unlinked. If the row is absent, no lists are kept.
"""
_ORPHANED: Final = b"\0timers orphaned"
"""Row key of the size of the stack of deleted objects whose timers await removal. Each object's generation number
(`LIFE`) is stored under this key plus its position.
"""
_LEASE: Final = b"\0timer lease\0"
OFFSET: Final = b"\0time offset"
LIFE: Final = b"\0\0life"
"""Key suffix of an object's generation number, by which timers refer to it."""
_FIRST: Final = _HEAP + encode(0)

_Place = tuple[int, int]
"""A heap entry: (due time, timer number). Timers due at the same time run in creation order."""


class Timer(msgspec.Struct, array_like=True):
    """A scheduled method call."""

    kind: str
    """The name under which the class is stored."""
    name: str
    method: str
    arguments: bytes
    client: bytes
    """The client whose call set the timer."""
    life: int
    """The object's generation, which distinguishes it from a recreated object of the same name."""
    parameters: dict[str, int] = msgspec.field(default_factory=dict)
    """The id of each argument's annotation when the timer was set, by argument name."""
    pause: int = 0
    """The last retry delay, in microseconds."""


class _Lease(msgspec.Struct, array_like=True):
    """The lease state stored with an expiry timer. The timer is due when the lease has to be checked next."""

    ends: int
    """When the lease expires, in microseconds of monotonic time (agreed time plus `time_offset`)."""
    had_grace: bool
    alias: bytes
    """The key of a row that holds the timer's number, or empty."""


_read_lease: Final = msgspec.msgpack.Decoder(_Lease).decode
_read_timer: Final = msgspec.msgpack.Decoder(Timer).decode
_read_suspended: Final = msgspec.msgpack.Decoder(list[tuple[str, str]]).decode
_read_awaited: Final = msgspec.msgpack.Decoder(dict[tuple[str, ...], int]).decode


@cache
def method_named(cls: type, name: str) -> Method:
    """Return the `Method` called *name* for a timer. Unlike clients, timers may call private methods."""
    return Method(cls, name, getattr(cls, name))


def arguments_of(timer: Timer, method: Method, stored: StoredClass, *, is_strict: bool) -> dict[str, Any]:
    """Decode a timer's arguments, converting those whose annotation has changed. Raises TypeError if they do not fit
    the method, or, with *is_strict*, if a record has lost its class."""
    prefix, own = f"{method.name}.", stamps_of(method, stored)
    written, stamps = stored.through_earlier_versions(timer.arguments, timer.parameters, method.types, prefix)
    bound, problem = codec.read_and_judge(written, stored.scope)
    try:
        for name in (name for name in stamps if name in own and stamps[name] != own[name]):
            bound[name] = stored.adapted(bound[name], stamps[name], prefix + name, method.types[name])
        method.check(bound)
        for name in bound if problem and is_strict else ():
            check_classes(bound[name], stored.scope)
    except TypeMismatch as mismatch:
        raise TypeError(f"{method.title}: {mismatch.at(name)}") from None
    return dict(bound)


def stamps_of(method: Method, stored: StoredClass) -> dict[str, int]:
    """Return the annotation id of each of a method's parameters, by name (`objects.schema.conversions`)."""
    return {name: stored.conversions.stamp_of(f"{method.name}.{name}", one) for name, one in method.types.items()}


def time_offset(rows: Rows) -> int:
    """The total number of microseconds by which the agreed time was set back."""
    return rows.get(OFFSET) or 0


def time_set_back(rows: Rows, microseconds: int) -> None:
    """Adjust for a clock reset, so that all timers keep their remaining time."""
    rows.put(OFFSET, time_offset(rows) + microseconds)


def next_due(rows: Rows) -> int | None:
    """Return the earliest timer's due time."""
    first = rows.get(_FIRST)
    return None if first is None else int(first[0]) - time_offset(rows)


def add(rows: Rows, due: int, timer: Timer) -> int:
    """Set a timer. Returns its number."""
    if (rows.get(_HEAP) or 0) >= TIMERS_MAX:
        raise OverflowError(f"{TIMERS_MAX:,} timers are set already: cancel some, or let one timer do more")
    number = next_number(rows, _NUMBERS)
    insert(rows, due, number, timer)
    return number


def put_off(rows: Rows, time: int, number: int, timer: Timer) -> None:
    """Reschedule a removed timer, with exponential backoff."""
    pause = min(max(2 * timer.pause, _PAUSE_MIN), _PAUSE_MAX)
    insert(rows, time + pause, number, msgspec.structs.replace(timer, pause=pause))


def insert(rows: Rows, due: int, number: int, timer: Timer) -> None:
    """Put a timer that has its number into the heap."""
    count = next_number(rows, _HEAP)
    rows.put(_CALL + encode(number), encode(timer))
    _count(rows, timer, 1)
    if rows.get(_UNLINKED) is not None:
        _link(rows, number)
    _settle(rows, count - 1, (due + time_offset(rows), number), count)


def remove(rows: Rows, number: int) -> Timer | None:
    """Remove and return a timer, or return None if there is none with this number."""
    index = rows.get(_INDEX + encode(number)) if 0 < number < 2**64 else None
    if index is None:
        return None
    timer = _read_timer(rows.get(_CALL + encode(number)))
    _count(rows, timer, -1)
    _unlink(rows, number)
    if (lease := _lease_of(rows, number)) is not None:
        rows.put(_LEASE + encode(number), None)
        if lease.alias:
            rows.put(lease.alias, None)
    count = rows.get(_HEAP) - 1
    last = rows.get(_HEAP + encode(count))
    for key in (_CALL + encode(number), _INDEX + encode(number), _HEAP + encode(count)):
        rows.put(key, None)
    rows.put(_HEAP, count or None)
    if index < count:
        _settle(rows, index, last, count)
    return timer


def mark_lease(rows: Rows, number: int, ends: int, alias: bytes) -> None:
    """Mark timer *number* as the expiry timer of a lease that ends at the agreed time *ends*. If *alias* is not empty,
    also store the number under that key.
    """
    rows.put(_LEASE + encode(number), encode(_Lease(ends + time_offset(rows), False, alias)))
    if alias:
        rows.put(alias, number)


def has_grace(rows: Rows, time: int, number: int) -> bool:
    """Whether the lease of timer *number* is in a grace period, even if the timer is overdue and has not run yet."""
    lease = _running_lease(rows, number, time + time_offset(rows))
    return lease is not None and lease.had_grace


def postpone_lease(rows: Rows, time: int) -> bool:
    """Reschedule the earliest timer for its lease's end, if it is due but the lease is still valid. Return whether it
    was rescheduled.
    """
    first, now = rows.get(_FIRST), time + time_offset(rows)
    if first is None or first[0] > now or (lease := _running_lease(rows, first[1], now)) is None:
        return False
    rows.put(_LEASE + encode(first[1]), encode(lease))
    _settle(rows, 0, (lease.ends, first[1]), rows.get(_HEAP))
    return True


def _lease_of(rows: Rows, number: int) -> _Lease | None:
    row = rows.get(_LEASE + encode(number))
    return None if row is None else _read_lease(row)


def _running_lease(rows: Rows, number: int, now: int) -> _Lease | None:
    if (lease := _lease_of(rows, number)) is None:
        return None
    due, _ = rows.get(_HEAP + encode(rows.get(_INDEX + encode(number))))
    lease.ends, lease.had_grace = lease_grace.after_check(lease.ends, lease.had_grace, due, now)
    return lease if now < lease.ends else None


def take_due(rows: Rows, time: int) -> tuple[int, Timer] | None:
    """Remove the earliest timer and return (number, timer), or return None if no timer is due."""
    first = rows.get(_FIRST)
    timer = None if first is None or first[0] > time + time_offset(rows) else remove(rows, first[1])
    return None if timer is None else (first[1], timer)


def take_all_due(table: Rows, time: int, write: Callable[[ChangedRows], None]) -> Iterator[tuple[int, Timer]]:
    """Yield the due timers of one tick, each once its removal is written."""
    for _ in range(TIMERS_PER_TICK):
        rows = ChangedRows(table)
        if postpone_lease(rows, time):
            write(rows)
            continue
        due = take_due(rows, time)
        write(rows)
        if due is None:
            return
        yield due


def suspend(rows: Rows, timer: Timer) -> None:
    """Suspend all timers that call this timer's method, until `resume_all`."""
    rows.put(_SUSPENDED, encode(sorted({*suspended(rows), (timer.kind, timer.method)})))


def is_suspended(rows: Rows, timer: Timer) -> bool:
    """Whether timers for this timer's method are suspended."""
    return (timer.kind, timer.method) in suspended(rows)


def resume_all(rows: Rows) -> None:
    """Lift all suspensions, after a change of version."""
    rows.put(_SUSPENDED, None)


def suspended(rows: Rows) -> list[tuple[str, str]]:
    """Return the class and the name of each method whose timers are suspended."""
    row = rows.get(_SUSPENDED)
    return [] if row is None else _read_suspended(row)


def awaited(rows: Rows) -> dict[tuple[str, ...], int]:
    """Return the number of timers per (class, method, argument names). An upgrade must keep these methods."""
    row = rows.get(_AWAITED)
    return {} if row is None else _read_awaited(row)


def some(rows: Rows, most: int) -> Iterator[Timer]:
    """Yield up to *most* timers."""
    for index in range(min(rows.get(_HEAP) or 0, most)):
        yield _read_timer(rows.get(_CALL + encode(rows.get(_HEAP + encode(index))[1])))


def of_object(rows: Rows, key: bytes, most: int) -> tuple[list[tuple[int, int, Timer]], bool]:
    """Return an object's timers as (due, number, timer), earliest first, and whether that is all of them. Up to *most*
    timers are scanned. Until the per-object lists are built, this includes other objects' timers.
    """
    life, found = rows.get(key + LIFE), []
    if life is None:
        return [], True
    own = (rows.get(_INDEX + encode(number)) for number in _numbers_of(rows, life))
    indexes = list(islice(own if rows.get(_UNLINKED) == 0 else range(rows.get(_HEAP) or 0), most + 1))
    for due, number in (rows.get(_HEAP + encode(index)) for index in indexes[:most]):
        if (timer := _read_timer(rows.get(_CALL + encode(number)))).life == life:
            lease = _lease_of(rows, number)
            found.append(((lease.ends if lease else due) - time_offset(rows), number, timer))
    return sorted(found), len(indexes) <= most


def has_its_object(rows: Rows, timer: Timer) -> bool:
    """Whether the timer's object still exists. An object that was deleted and recreated does not count."""
    return bool(rows.get(f"{timer.kind}/{timer.name}".encode() + LIFE) == timer.life)


def start_lists(rows: Rows) -> None:
    """Start keeping a linked list of timers for each object. `sweep` adds the existing timers later."""
    if rows.get(_UNLINKED) is None:
        rows.put(_UNLINKED, rows.get(_HEAP) or 0)


def remove_object(rows: Rows, key: bytes) -> None:
    """Remove the timers of a deleted object. If it has many, the rest is left to `sweep`."""
    life = rows.get(key + LIFE)
    rows.put(key + LIFE, None)
    if life is not None:
        _remove_list(rows, life, _SWEPT_MAX)


def needs_sweep(rows: Rows) -> bool:
    """Whether `sweep` has work to do."""
    return bool(rows.get(_UNLINKED) or rows.get(_ORPHANED))


def sweep(rows: Rows) -> None:
    """Do a bounded amount of cleanup: remove deleted objects' timers, and add older timers to per-object lists."""
    for _ in range(_SWEPT_MAX):
        if height := rows.get(_ORPHANED):
            life = rows.get(_ORPHANED + encode(height))
            rows.put(_ORPHANED + encode(height), None)
            rows.put(_ORPHANED, height - 1 or None)
            _remove_list(rows, life, 1)
        elif unlinked := rows.get(_UNLINKED):
            rows.put(_UNLINKED, unlinked - 1)
            if place := rows.get(_HEAP + encode(unlinked - 1)):
                _link(rows, place[1])
        else:
            return


def _remove_list(rows: Rows, life: int, most: int) -> None:
    for number in list(islice(_numbers_of(rows, life), most)):
        remove(rows, number)
    if rows.get(_NEXT + encode(-life)):
        rows.put(_ORPHANED + encode(next_number(rows, _ORPHANED)), life)


def _numbers_of(rows: Rows, life: int) -> Iterator[int]:
    number = -life
    while number := rows.get(_NEXT + encode(number)):
        yield number


def _link(rows: Rows, number: int) -> None:
    if rows.get(_PREVIOUS + encode(number)) is None:
        timer = _read_timer(rows.get(_CALL + encode(number)))
        _join(rows, number, rows.get(_NEXT + encode(-timer.life)))
        _join(rows, -timer.life, number)
        if not has_its_object(rows, timer):
            rows.put(_ORPHANED + encode(next_number(rows, _ORPHANED)), timer.life)


def _unlink(rows: Rows, number: int) -> None:
    if (previous := rows.get(_PREVIOUS + encode(number))) is not None:
        _join(rows, previous, rows.get(_NEXT + encode(number)))
        rows.put(_PREVIOUS + encode(number), None)
        rows.put(_NEXT + encode(number), None)


def _join(rows: Rows, previous: int, number: int | None) -> None:
    rows.put(_NEXT + encode(previous), number)
    if number is not None:
        rows.put(_PREVIOUS + encode(number), previous)


def _count(rows: Rows, timer: Timer, change: int) -> None:
    counts, call = awaited(rows), (timer.kind, timer.method, *timer.parameters)
    counts[call] = counts.get(call, 0) + change
    if not counts[call]:
        del counts[call]
    rows.put(_AWAITED, encode(counts) if counts else None)


def _settle(rows: Rows, index: int, place: _Place, count: int) -> None:
    """Insert a timer into the heap, sifting up or down from the free *index*."""
    while index and place < (parent := rows.get(_HEAP + encode((index - 1) // 2))):
        _put(rows, index, parent)
        index = (index - 1) // 2
    while children := [(rows.get(_HEAP + encode(one)), one) for one in (2 * index + 1, 2 * index + 2) if one < count]:
        child, child_index = min(children)
        if place < child:
            break
        _put(rows, index, child)
        index = child_index
    _put(rows, index, place)


def _put(rows: Rows, index: int, place: _Place) -> None:
    rows.put(_HEAP + encode(index), place)
    rows.put(_INDEX + encode(place[1]), index)
    if 0 < (rows.get(_UNLINKED) or 0) <= index:  # `sweep` has passed this index
        _link(rows, place[1])
