"""Commands that pop from the first non-empty key of several.

The blocking variants never block here, since that would stall all other operations. They return null, and the gateway
retries them when there is data.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import ceil
from typing import Any, NamedTuple

from quorate.redis.engine.command import NO_KEYS, TWO_KEYS, Call, Command, Handler, Keys, Kind
from quorate.redis.engine.commands.lists import elements_at_end, move, remove_from_end
from quorate.redis.engine.commands.sorted_sets import members_at_end, remove_members_from_end
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.numbers import INTEGER_MAX, parse_integer, parse_long_double
from quorate.redis.engine.reply import array, bulk, bulks
from quorate.redis.engine.sorted_set import SortedSet

_BEFORE_LAST = Keys(1, -2, 1)


class _Source(NamedTuple):
    """The type-specific operations for popping from lists or from sorted sets."""

    kind: type[Any]
    ends: dict[bytes, bool]
    """Maps each direction keyword (LEFT, RIGHT, MIN or MAX) to whether it pops from the front."""
    at_end: Callable[[Any, int, bool], list[Any]]
    remove: Callable[[Call, bytes, int, bool], None]
    one: Callable[[Call, Any], list[bytes]]
    """Encodes one element as reply parts, including the score for a sorted set."""
    several: Callable[[Call, list[Any]], bytes]


def _member(call: Call, taken: tuple[float, bytes]) -> list[bytes]:
    score, member = taken
    return [bulk(member), call.dialect.double(score)]


_LISTS = _Source(
    deque,
    {b"LEFT": True, b"RIGHT": False},
    elements_at_end,
    remove_from_end,
    lambda _, element: [bulk(element)],
    lambda _, elements: bulks(elements),
)
_SORTED_SETS = _Source(
    SortedSet,
    {b"MIN": True, b"MAX": False},
    members_at_end,
    remove_members_from_end,
    _member,
    lambda call, members: array(array(_member(call, each)) for each in members),
)


def _pop(call: Call, source: _Source, keys: list[bytes], from_first: bool, count: int | None) -> bytes:
    """Pop from the first non-empty key. If *count* is None, pop one element and return a flat reply."""
    for key in keys:
        value = call.database.read(key, source.kind)
        if value is None:
            continue
        taken = source.at_end(value, count or 1, from_first)
        parts = source.one(call, taken[0]) if count is None else [source.several(call, taken)]
        reply = array([bulk(key), *parts])
        call.check_room(reply)
        source.remove(call, key, len(taken), from_first)
        return reply
    return call.dialect.null_array


def milliseconds_to_wait(text: bytes) -> int:
    """Parse a timeout in seconds into milliseconds (0: no limit). Replicas only validate it; the gateway waits."""
    seconds = parse_long_double(text)
    if seconds is None:
        raise CommandError("ERR timeout is not a float or out of range")
    milliseconds: int = ceil(seconds * 1000) if -INTEGER_MAX <= seconds <= INTEGER_MAX else -1
    if not 0 <= milliseconds <= INTEGER_MAX:
        raise CommandError("ERR timeout is negative")  # redis-server reports an overflow this way too
    return milliseconds


def _end_argument(text: bytes, ends: dict[bytes, bool]) -> bool:
    end = ends.get(text.upper())
    if end is None:
        raise CommandError(SYNTAX)
    return end


def _keys_end_count(arguments: list[bytes], ends: dict[bytes, bool]) -> tuple[list[bytes], bool, int]:
    """Parse `numkeys key [key ...] end [COUNT count]` into keys, end and count."""
    number = parse_integer(arguments[0])
    if number is None or number < 1:
        raise CommandError("ERR numkeys should be greater than 0")
    if number + 1 >= len(arguments):
        raise CommandError(SYNTAX)
    end = _end_argument(arguments[number + 1], ends)
    options = arguments[number + 2 :]
    if not options:
        return arguments[1 : number + 1], end, 1
    if len(options) == 1 or options[0].upper() != b"COUNT":
        raise CommandError(SYNTAX)
    count = parse_integer(options[1])
    if count is None or count < 1:
        raise CommandError("ERR count should be greater than 0")
    if len(options) > 2:
        raise CommandError(SYNTAX)
    return arguments[1 : number + 1], end, count


def lmpop(call: Call, arguments: list[bytes]) -> bytes:
    """LMPOP numkeys key [key ...] LEFT | RIGHT [COUNT count]"""
    return _pop(call, _LISTS, *_keys_end_count(arguments[1:], _LISTS.ends))


def blmpop(call: Call, arguments: list[bytes]) -> bytes:
    """BLMPOP timeout numkeys key [key ...] LEFT | RIGHT [COUNT count]"""
    chosen = _keys_end_count(arguments[2:], _LISTS.ends)
    milliseconds_to_wait(arguments[1])
    return _pop(call, _LISTS, *chosen)


def zmpop(call: Call, arguments: list[bytes]) -> bytes:
    """ZMPOP numkeys key [key ...] MIN | MAX [COUNT count]"""
    return _pop(call, _SORTED_SETS, *_keys_end_count(arguments[1:], _SORTED_SETS.ends))


def bzmpop(call: Call, arguments: list[bytes]) -> bytes:
    """BZMPOP timeout numkeys key [key ...] MIN | MAX [COUNT count]"""
    chosen = _keys_end_count(arguments[2:], _SORTED_SETS.ends)
    milliseconds_to_wait(arguments[1])
    return _pop(call, _SORTED_SETS, *chosen)


def _blocking_pop(source: _Source, from_first: bool) -> Handler:
    def pop(call: Call, arguments: list[bytes]) -> bytes:
        """Take one element from an end of the first key that holds some. A gateway waits for one."""
        milliseconds_to_wait(arguments[-1])
        return _pop(call, source, arguments[1:-1], from_first, None)

    return pop


def blmove(call: Call, arguments: list[bytes]) -> bytes:
    """BLMOVE source destination LEFT | RIGHT LEFT | RIGHT timeout"""
    _, source, target, start, end, timeout = arguments
    from_left, to_left = _end_argument(start, _LISTS.ends), _end_argument(end, _LISTS.ends)
    milliseconds_to_wait(timeout)
    return move(call, source, target, from_left, to_left)


def brpoplpush(call: Call, arguments: list[bytes]) -> bytes:
    """BRPOPLPUSH source destination timeout"""
    _, source, target, timeout = arguments
    milliseconds_to_wait(timeout)
    return move(call, source, target, from_left=False, to_left=True)


LIST_COMMANDS: list[Command] = [
    Command("blmove", blmove, 6, Kind.WRITE, TWO_KEYS, 2),
    Command("blmpop", blmpop, -5, Kind.WRITE, NO_KEYS, 2),
    Command("blpop", _blocking_pop(_LISTS, from_first=True), -3, Kind.WRITE, _BEFORE_LAST, 2),
    Command("brpop", _blocking_pop(_LISTS, from_first=False), -3, Kind.WRITE, _BEFORE_LAST, 2),
    Command("brpoplpush", brpoplpush, 4, Kind.WRITE, TWO_KEYS, 2),
    Command("lmpop", lmpop, -4, Kind.WRITE, NO_KEYS, 2),
]
SORTED_SET_COMMANDS: list[Command] = [
    Command("bzmpop", bzmpop, -5, Kind.WRITE, NO_KEYS, 2),
    Command("bzpopmax", _blocking_pop(_SORTED_SETS, from_first=False), -3, Kind.WRITE, _BEFORE_LAST, 2),
    Command("bzpopmin", _blocking_pop(_SORTED_SETS, from_first=True), -3, Kind.WRITE, _BEFORE_LAST, 2),
    Command("zmpop", zmpop, -4, Kind.WRITE, NO_KEYS, 2),
]
