"""Replicated timers, stored as binary heaps by due time, with one row for each timer's call.

A heap is ordered by monotonic time, which is the agreed time plus `time_offset`. So setting the agreed time back
changes one row, however many timers there are. From state format 7 on, leases and failed timers have their own heaps.

From state format 5 on, the timers of each object also form a linked list, so that they can be removed with it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from itertools import islice
from operator import itemgetter
from typing import Any, Final

import msgspec

from quorate.locks import lease_grace
from quorate.objects.declaration.methods import Method
from quorate.objects.rows import ChangedRows, Rows, encode, next_number
from quorate.objects.storage import outages
from quorate.objects.storage.stored import StoredClass
from quorate.objects.values import codec
from quorate.objects.values.hints import TypeMismatch, check_classes

TIMERS_MAX: Final = 10_000_000
TIMERS_PER_TICK: Final = 100
_SWEPT_MAX: Final = 100
"""Maximum number of timers that one deletion or tick removes, or adds to their objects' lists."""
_PAUSE_MIN: Final = 1_000_000
_PAUSE_MAX: Final = 300_000_000
_SLOTS: Final = 1 << 32
WAITING: Final = 0
LEASES: Final = _SLOTS
FAILED: Final = 2 * _SLOTS
"""The first slot of each heap. That of `FAILED` is ordered by `_RETRIES` at the failure, in place of a time."""
COPY: Final = 1 << 62
"""Added to a repeating timer's number, it gives the number of the copy that records its last failure."""
_RETRIES: Final = b"\0retries of timers"
"""Row key of how often all failed timers were told to run again."""
_FAILURES: Final = b"\0timer failures"
_DROPS: Final = b"\0timers dropped"
_DROPS_MAX: Final = 3
_NUMBERS: Final = b"\0timer numbers"
_HEAP: Final = b"\0timers"
"""Key prefix of the heaps' slots, and of their sizes (`_size_key`)."""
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

_Place = tuple[int, int]
"""A heap entry: (due time, timer number). Timers due at the same time run in creation order."""


class Failure(msgspec.Struct, array_like=True):
    """Why a timer has failed."""

    time: int
    exception: str
    """The name of the exception's class."""
    answer: bytes
    """The exception as a client would get it, or empty if the timer was dropped or that is too long."""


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
    period: int = 0
    """The interval of a repeating timer, in microseconds. The row has this and what follows only if one is set."""
    start: int = 0
    """The monotonic time from which the intervals count."""
    failure: Failure | None = None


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
_read_counts: Final = msgspec.msgpack.Decoder(dict[tuple[str, ...], int]).decode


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
    if _is_retry_due(rows):
        return 0
    due = _first_due(rows)
    return None if due is None else due - time_offset(rows)


def _first_due(rows: Rows) -> int | None:
    return min((first[0] for heap in (WAITING, LEASES) if (first := _slot(rows, heap))), default=None)


def _is_retry_due(rows: Rows) -> bool:
    return (first := _slot(rows, FAILED)) is not None and first[0] < (rows.get(_RETRIES) or 0)


def _next_heap(rows: Rows, now: int) -> int | None:
    """Return the heap whose first timer runs next, or None if none is due."""
    for heap in (LEASES, FAILED, WAITING):
        first = _slot(rows, heap)
        if first is not None and (_is_retry_due(rows) if heap == FAILED else first[0] <= now):
            return heap
    return None


def add(rows: Rows, due: int, timer: Timer) -> int:
    """Set a timer. Returns its number."""
    if sum(_size(rows, heap) for heap in (WAITING, LEASES, FAILED)) >= TIMERS_MAX:
        raise OverflowError(f"{TIMERS_MAX:,} timers are set already: cancel some, or let one timer do more")
    number = next_number(rows, _NUMBERS)
    insert(rows, due, number, timer)
    return number


def put_off(rows: Rows, time: int, number: int, timer: Timer) -> None:
    """Reschedule a timer that was due, with exponential backoff."""
    remove(rows, number)  # a repeating one is set again already
    pause = min(max(2 * timer.pause, _PAUSE_MIN), _PAUSE_MAX)
    insert(rows, time + pause, number, msgspec.structs.replace(timer, pause=pause))


def repeat(rows: Rows, time: int, number: int, timer: Timer) -> None:
    """Set a repeating timer for the end of its current interval. So it does not drift, and skips what it has missed."""
    elapsed = (time + time_offset(rows) - timer.start) % timer.period
    insert(rows, time + timer.period - elapsed, number, msgspec.structs.replace(timer, pause=0))


def insert(rows: Rows, due: int, number: int, timer: Timer) -> None:
    """Set a timer that has its number."""
    _insert(rows, WAITING, (due + time_offset(rows), number), timer)


def insert_failed(rows: Rows, number: int, timer: Timer) -> None:
    """Keep a timer that has a `failure`, until `resume_all`."""
    _insert(rows, FAILED, (rows.get(_RETRIES) or 0, number), timer)


def _insert(rows: Rows, heap: int, place: _Place, timer: Timer) -> None:
    fields = msgspec.structs.astuple(timer)
    rows.put(_CALL + encode(place[1]), encode(fields if timer.period or timer.failure else fields[:-3]))
    _count(rows, place[1], timer, 1)
    if rows.get(_UNLINKED) is not None:
        _link(rows, place[1])
    _push(rows, heap, place)


def find(rows: Rows, number: int) -> Timer:
    """Return a timer that exists."""
    return _read_timer(rows.get(_CALL + encode(number)))


def has_failed(rows: Rows, number: int) -> bool:
    """Whether the heap of failed timers has this number."""
    return 0 < number < 2**64 and (rows.get(_INDEX + encode(number)) or 0) >= FAILED


def remove(rows: Rows, number: int) -> Timer | None:
    """Remove and return a timer, or return None if there is none with this number."""
    index = rows.get(_INDEX + encode(number)) if 0 < number < 2**64 else None
    if index is None:
        return None
    timer = find(rows, number)
    _count(rows, number, timer, -1)
    _unlink(rows, number)
    if (lease := _lease_of(rows, number)) is not None:
        rows.put(_LEASE + encode(number), None)
        if lease.alias:
            rows.put(lease.alias, None)
    rows.put(_CALL + encode(number), None)
    _pop(rows, index)
    return timer


def mark_lease(rows: Rows, number: int, ends: int, alias: bytes) -> None:
    """Mark timer *number* as the expiry timer of a lease that ends at the agreed time *ends*. If *alias* is not empty,
    also store the number under that key.
    """
    rows.put(_LEASE + encode(number), encode(_Lease(ends + time_offset(rows), False, alias)))
    if alias:
        rows.put(alias, number)


def serve_first(rows: Rows, number: int) -> None:
    """Move a timer to the heap of the leases, so that it does not wait behind the users' timers."""
    _push(rows, LEASES, _pop(rows, rows.get(_INDEX + encode(number))))


def note_tick(rows: Rows, time: int) -> None:
    """Record that the cluster is running, if a timer is due."""
    now, due = time + time_offset(rows), _first_due(rows)
    if due is not None and due <= now:
        outages.note_tick(rows, due, now)


def has_grace(rows: Rows, time: int, number: int) -> bool:
    """Whether the lease of timer *number* is in a grace period, even if the timer is overdue and has not run yet."""
    lease = _running_lease(rows, number, time + time_offset(rows))
    return lease is not None and lease.had_grace


def postpone_lease(rows: Rows, time: int) -> bool:
    """Reschedule the earliest timer for its lease's end, if it is due but the lease is still valid. Return whether it
    was rescheduled.
    """
    if (heap := _next_heap(rows, now := time + time_offset(rows))) is None:
        return False
    if (lease := _running_lease(rows, number := _slot(rows, heap)[1], now)) is None:
        return False
    rows.put(_LEASE + encode(number), encode(lease))
    _settle(rows, heap, 0, (lease.ends, number))
    return True


def _lease_of(rows: Rows, number: int) -> _Lease | None:
    row = rows.get(_LEASE + encode(number))
    return None if row is None else _read_lease(row)


def _running_lease(rows: Rows, number: int, now: int) -> _Lease | None:
    if (lease := _lease_of(rows, number)) is None:
        return None
    due, _ = _slot(rows, rows.get(_INDEX + encode(number)))
    start, end = outages.last_outage(rows, _first_due(rows) or 0, now)
    if lease.ends >= start:
        lease.ends, lease.had_grace = lease_grace.after_check(lease.ends, lease.had_grace, max(due, start), end)
    return lease if now < lease.ends else None


def take_due(rows: Rows, time: int) -> tuple[int, Timer] | None:
    """Remove the earliest timer and return (number, timer), or return None if no timer is due."""
    if (heap := _next_heap(rows, time + time_offset(rows))) is None:
        return None
    timer = remove(rows, number := _slot(rows, heap)[1])
    assert timer is not None
    timer.failure = None
    return number, timer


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
        if due[0] < COPY:
            yield due


def suspend(rows: Rows, timer: Timer) -> None:
    """Before state format 7: suspend all timers that call this timer's method, until `resume_all`."""
    rows.put(_SUSPENDED, encode(sorted({*suspended(rows), (timer.kind, timer.method)})))


def is_suspended(rows: Rows, timer: Timer) -> bool:
    """Whether timers for this timer's method are suspended."""
    return (timer.kind, timer.method) in suspended(rows)


def count_drop(rows: Rows, timer: Timer) -> None:
    """Count a dropped timer against its method and the key that has set it."""
    _add_to(rows, _DROPS, (timer.kind, timer.method, timer.client.hex()), 1)


def is_dropped_often(rows: Rows, timer: Timer) -> bool:
    """Whether this key's timers of this method count as dropped without a run. Each drop holds up the cluster, and one
    mistake may be in thousands of timers."""
    return _counts(rows, _DROPS).get((timer.kind, timer.method, timer.client.hex()), 0) >= _DROPS_MAX


def forget_drops(rows: Rows) -> None:
    """Let all keys' timers run again when they are due."""
    if rows.get(_DROPS) is not None:  # before state format 5, each `put` is charged
        rows.put(_DROPS, None)


def resume_all(rows: Rows) -> None:
    """Let all failed and suspended timers run again, as after a change of version."""
    rows.put(_SUSPENDED, None)
    forget_drops(rows)
    if _size(rows, FAILED):
        next_number(rows, _RETRIES)


def suspended(rows: Rows) -> list[tuple[str, str]]:
    """Return the class and the name of each method whose timers are suspended."""
    row = rows.get(_SUSPENDED)
    return [] if row is None else _read_suspended(row)


def awaited(rows: Rows) -> dict[tuple[str, ...], int]:
    """Return the number of timers per (class, method, argument names). An upgrade must keep these methods."""
    return _counts(rows, _AWAITED)


def failures(rows: Rows) -> dict[tuple[str, ...], int]:
    """Return the number of failed timers per (class, method, name of the exception)."""
    return _counts(rows, _FAILURES)


def _counts(rows: Rows, key: bytes) -> dict[tuple[str, ...], int]:
    row = rows.get(key)
    return {} if row is None else _read_counts(row)


def some(rows: Rows, most: int) -> Iterator[Timer]:
    """Yield up to *most* timers that may still run."""
    numbers = (number for heap in (WAITING, FAILED, LEASES) for number in numbers_in(rows, heap, most))
    return (find(rows, number) for number in islice(numbers, most) if number < COPY)


def numbers_in(rows: Rows, heap: int, most: int) -> Iterator[int]:
    """Yield the numbers of up to *most* timers of a heap."""
    return (_slot(rows, heap + index)[1] for index in range(min(_size(rows, heap), most)))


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
        if (timer := find(rows, number)).life == life:
            lease = _lease_of(rows, number)
            found.append(((lease.ends if lease else due) - time_offset(rows), number % COPY, timer))
    return sorted(found, key=itemgetter(0, 1)), len(indexes) <= most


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
        timer = find(rows, number)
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


def _count(rows: Rows, number: int, timer: Timer, change: int) -> None:
    if number < COPY:
        _add_to(rows, _AWAITED, (timer.kind, timer.method, *timer.parameters), change)
    if timer.failure is not None:
        _add_to(rows, _FAILURES, (timer.kind, timer.method, timer.failure.exception), change)


def _add_to(rows: Rows, key: bytes, group: tuple[str, ...], change: int) -> None:
    counts = _counts(rows, key)
    counts[group] = counts.get(group, 0) + change
    if not counts[group]:
        del counts[group]
    rows.put(key, encode(counts) if counts else None)


def _size_key(heap: int) -> bytes:
    return _HEAP + encode(-heap) if heap else _HEAP


def _size(rows: Rows, heap: int) -> int:
    return rows.get(_size_key(heap)) or 0


def _slot(rows: Rows, slot: int) -> Any:
    return rows.get(_HEAP + encode(slot))


def _push(rows: Rows, heap: int, place: _Place) -> None:
    _settle(rows, heap, next_number(rows, _size_key(heap)) - 1, place)


def _pop(rows: Rows, slot: int) -> _Place:
    """Remove the timer in *slot* from its heap, and return its place."""
    heap, index = slot - slot % _SLOTS, slot % _SLOTS
    count = _size(rows, heap) - 1
    place: _Place = _slot(rows, slot)
    last = _slot(rows, heap + count)
    rows.put(_INDEX + encode(place[1]), None)
    rows.put(_HEAP + encode(heap + count), None)
    rows.put(_size_key(heap), count or None)
    if index < count:
        _settle(rows, heap, index, last)
    return place


def _settle(rows: Rows, heap: int, index: int, place: _Place) -> None:
    """Insert a timer into a heap, sifting up or down from the free *index*."""
    count = _size(rows, heap)
    while index and place < (parent := _slot(rows, heap + (index - 1) // 2)):
        _put(rows, heap + index, parent)
        index = (index - 1) // 2
    while children := [(_slot(rows, heap + one), one) for one in (2 * index + 1, 2 * index + 2) if one < count]:
        child, child_index = min(children)
        if place < child:
            break
        _put(rows, heap + index, child)
        index = child_index
    _put(rows, heap + index, place)


def _put(rows: Rows, index: int, place: _Place) -> None:
    rows.put(_HEAP + encode(index), place)
    rows.put(_INDEX + encode(place[1]), index)
    if 0 < (rows.get(_UNLINKED) or 0) <= index:  # `sweep` has passed this index
        _link(rows, place[1])
