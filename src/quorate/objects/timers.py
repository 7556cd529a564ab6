"""The timers of a service, in its rows: a binary heap by their time, and a row for each with its call.

The heap is ordered by monotonic time, which is the agreed time plus `time_offset`. So setting the agreed time back
changes one row, however many timers there are.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any, Final

import msgspec

from quorate.objects.methods import Method
from quorate.objects.rows import Rows, encode, next_number
from quorate.objects.stored import StoredClass
from quorate.objects.values import codec
from quorate.objects.values.hints import Misfit, check_classes

TIMERS_MAX: Final = 10_000_000
_PAUSE_MIN: Final = 1_000_000
_PAUSE_MAX: Final = 300_000_000
_NUMBERS: Final = b"\0timer numbers"
_HEAP: Final = b"\0timers"
"""The key of their count. With an index, it is that of a place in the heap."""
_INDEX: Final = b"\0timer index\0"
_CALL: Final = b"\0timer call\0"
_AWAITED: Final = b"\0timer methods"
_SUSPENDED: Final = b"\0timer methods suspended"
OFFSET: Final = b"\0time offset"
LIFE: Final = b"\0\0life"
"""With the key of an object: the number by which its timers know it."""
_FIRST: Final = _HEAP + encode(0)

_Place = tuple[int, int]
"""When a timer is due, and its number. So timers of one time run in the order in which they were set."""


class Timer(msgspec.Struct, array_like=True):
    """A call that is made later."""

    kind: str
    """The name under which the class is stored."""
    name: str
    method: str
    arguments: bytes
    client: bytes
    """Whose call has set it."""
    life: int
    """Tells its object from one that is deleted and made again."""
    parameters: dict[str, int] = msgspec.field(default_factory=dict)
    """The names of its arguments, with the stamps that their annotations had."""
    pause: int = 0
    """The microseconds for which it was last put off."""


_read_timer: Final = msgspec.msgpack.Decoder(Timer).decode
_read_suspended: Final = msgspec.msgpack.Decoder(list[tuple[str, str]]).decode
_read_awaited: Final = msgspec.msgpack.Decoder(dict[tuple[str, ...], int]).decode


@cache
def method_named(cls: type, name: str) -> Method:
    """A method that a timer calls. It may be a private one."""
    return Method(cls, name, getattr(cls, name))


def arguments_of(timer: Timer, method: Method, stored: StoredClass, *, is_strict: bool) -> dict[str, Any]:
    """Those whose annotation has changed since are converted. Raises TypeError if the method does not take them, or
    if it *is_strict* and a record has lost its class."""
    prefix, own = f"{method.name}.", stamps_of(method, stored)
    written, stamps = stored.through_earlier_versions(timer.arguments, timer.parameters, method.types, prefix)
    bound, problem = codec.read_and_judge(written, stored.scope)
    try:
        for name in (name for name in stamps if name in own and stamps[name] != own[name]):
            bound[name] = stored.adapted(bound[name], stamps[name], prefix + name, method.types[name])
        method.check(bound)
        for name in bound if problem and is_strict else ():
            check_classes(bound[name], stored.scope)
    except Misfit as misfit:
        raise TypeError(f"{method.title}: {misfit.at(name)}") from None
    return dict(bound)


def stamps_of(method: Method, stored: StoredClass) -> dict[str, int]:
    """By name the stamps of a method's parameters (`objects.evolution.conversions`)."""
    return {name: stored.conversions.stamp_of(f"{method.name}.{name}", one) for name, one in method.types.items()}


def time_offset(rows: Rows) -> int:
    """The total number of microseconds by which the agreed time was set back."""
    return rows.get(OFFSET) or 0


def time_set_back(rows: Rows, microseconds: int) -> None:
    """Let all timers keep their remaining time."""
    rows.put(OFFSET, time_offset(rows) + microseconds)


def next_due(rows: Rows) -> int | None:
    """The agreed time of the first timer."""
    first = rows.get(_FIRST)
    return None if first is None else int(first[0]) - time_offset(rows)


def add(rows: Rows, due: int, timer: Timer) -> int:
    """Set a timer. Returns its number."""
    if (rows.get(_HEAP) or 0) >= TIMERS_MAX:
        raise OverflowError(f"{TIMERS_MAX:,} timers are set already: cancel some, or let one timer do more")
    number = next_number(rows, _NUMBERS)
    _insert(rows, due, number, timer)
    return number


def put_off(rows: Rows, time: int, number: int, timer: Timer) -> None:
    """Set a timer again that was taken out. The pause doubles each time."""
    pause = min(max(2 * timer.pause, _PAUSE_MIN), _PAUSE_MAX)
    _insert(rows, time + pause, number, msgspec.structs.replace(timer, pause=pause))


def _insert(rows: Rows, due: int, number: int, timer: Timer) -> None:
    count = next_number(rows, _HEAP)
    rows.put(_CALL + encode(number), encode(timer))
    _count(rows, timer, 1)
    _settle(rows, count - 1, (due + time_offset(rows), number), count)


def remove(rows: Rows, number: int) -> Timer | None:
    """Take a timer out. None: there is none with this number."""
    index = rows.get(_INDEX + encode(number)) if 0 < number < 2**64 else None
    if index is None:
        return None
    timer = _read_timer(rows.get(_CALL + encode(number)))
    _count(rows, timer, -1)
    count = rows.get(_HEAP) - 1
    last = rows.get(_HEAP + encode(count))
    for key in (_CALL + encode(number), _INDEX + encode(number), _HEAP + encode(count)):
        rows.put(key, None)
    rows.put(_HEAP, count or None)
    if index < count:
        _settle(rows, index, last, count)
    return timer


def take_due(rows: Rows, time: int) -> tuple[int, Timer] | None:
    """Take out the first timer, if it is due. Returns it with its number."""
    first = rows.get(_FIRST)
    timer = None if first is None or first[0] > time + time_offset(rows) else remove(rows, first[1])
    return None if timer is None else (first[1], timer)


def suspend(rows: Rows, timer: Timer) -> None:
    """Let no timer call the method of this one, until `resume_all`."""
    rows.put(_SUSPENDED, encode(sorted({*_suspended(rows), (timer.kind, timer.method)})))


def is_suspended(rows: Rows, timer: Timer) -> bool:
    """Whether its method is suspended."""
    return (timer.kind, timer.method) in _suspended(rows)


def resume_all(rows: Rows) -> None:
    """Another version is in force."""
    rows.put(_SUSPENDED, None)


def _suspended(rows: Rows) -> list[tuple[str, str]]:
    row = rows.get(_SUSPENDED)
    return [] if row is None else _read_suspended(row)


def awaited(rows: Rows) -> dict[tuple[str, ...], int]:
    """How many timers there are for each class, method and names of arguments. An upgrade must keep these methods."""
    row = rows.get(_AWAITED)
    return {} if row is None else _read_awaited(row)


def some(rows: Rows, most: int) -> Iterator[Timer]:
    """Up to so many of the timers."""
    for index in range(min(rows.get(_HEAP) or 0, most)):
        yield _read_timer(rows.get(_CALL + encode(rows.get(_HEAP + encode(index))[1])))


def of_object(rows: Rows, key: bytes, most: int) -> tuple[list[tuple[int, int, Timer]], bool]:
    """The timers of an object with their agreed times and numbers, earliest first, and whether these are all. Only so
    many places of the heap are searched."""
    life, found = rows.get(key + LIFE), []
    count = 0 if life is None else rows.get(_HEAP) or 0
    for due, number in sorted(rows.get(_HEAP + encode(index)) for index in range(min(count, most))):
        if (timer := _read_timer(rows.get(_CALL + encode(number)))).life == life:
            found.append((due - time_offset(rows), number, timer))
    return found, count <= most


def _count(rows: Rows, timer: Timer, change: int) -> None:
    counts, call = awaited(rows), (timer.kind, timer.method, *timer.parameters)
    counts[call] = counts.get(call, 0) + change
    if not counts[call]:
        del counts[call]
    rows.put(_AWAITED, encode(counts) if counts else None)


def _settle(rows: Rows, index: int, place: _Place, count: int) -> None:
    """Put a timer into the heap, moving up or down from a free *index*."""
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
