"""KEYS and the SCAN family.

SCAN follows the order of the table, which never changes. A cursor is the number of the leaf with which to continue. The
elements of a hash or a set are scanned from the last to the first: elements move only towards the front, and only if
others are removed, so none is missed. The members of a sorted set may move both ways, so they are scanned in the order
of a checksum of their names. With format 1 of the state, a sorted set is returned as a whole.
"""

from __future__ import annotations

import re
from typing import Any, NamedTuple
from zlib import crc32

from quorate import features
from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import NO_KEYS, Call, Command, Kind
from quorate.redis.engine.database import Database
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.fields import LiveFields
from quorate.redis.engine.glob import Matcher, paid_matcher
from quorate.redis.engine.limits import LONGEST_SCAN_COUNT
from quorate.redis.engine.reply import array, bulk, bulks, check_room, double_text
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.values import MemberSet, between, type_name

_DEFAULT_COUNT = 10
_GIVEN_WHOLE = 512
"""Hashes and sets up to this size are returned in one step, as Redis does with small ones."""
_STEPS_OF_A_HASH = 1024
"""Maximum number of calls needed to scan a hash. Each call skips to its cursor, which takes 3 ms per million fields."""
_STEPS_OF_A_SORTED_SET = 64
"""Maximum number of calls needed to scan a sorted set. Each call visits all members, at 0.1 seconds per million."""
_CHECKSUMS = 1 << 32
_STEPS_OVER_EXPIRED_KEYS = 8
"""Maximum number of extra steps that one SCAN takes to get past keys that have expired but are not yet removed."""
_LARGEST_CURSOR = (1 << 64) - 1
_is_number = re.compile(rb"[+-]?[0-9]{1,40}").fullmatch


class _Options(NamedTuple):
    cursor: int
    wanted: int = _DEFAULT_COUNT
    matches: Matcher | None = None
    type_name: bytes | None = None
    has_values: bool = True

    def selected(self, names: list[bytes]) -> list[bytes]:
        """Return the *names* that match the MATCH pattern, or all if there is none."""
        matches = self.matches
        return names if matches is None else [name for name in names if matches(name)]


def _cursor_argument(text: bytes) -> int:
    """Parse a cursor like C's strtoul: a sign is allowed, the value is taken modulo 2**64, and empty text is 0."""
    if not text:
        return 0
    if not _is_number(text) or abs(cursor := int(text)) > _LARGEST_CURSOR:
        raise CommandError("ERR invalid cursor")
    return cursor & _LARGEST_CURSOR


def _options(call: Call, cursor: int, arguments: list[bytes], extra: bytes = b"") -> _Options:
    """Parse the options of a scan. *extra* is the one that only this command has."""
    options, rest = _Options(cursor), iter(arguments)
    for name in map(bytes.upper, rest):
        if name == b"NOVALUES" and call.keyspace.clock.state_format >= features.REDIS_7_4:
            if name != extra:
                raise CommandError("ERR NOVALUES option can only be used in HSCAN")
            options = options._replace(has_values=False)
            continue
        value = next(rest, None)
        match name, value:
            case b"COUNT", bytes():
                count = integer_argument(value)
                if count < 1:
                    raise CommandError(SYNTAX)
                options = options._replace(wanted=min(count, LONGEST_SCAN_COUNT))
            case b"MATCH", bytes():
                options = options._replace(matches=None if value == b"*" else paid_matcher(value, call.work))
            case b"TYPE", bytes() if name == extra:
                options = options._replace(type_name=value.lower())
            case _:
                raise CommandError(SYNTAX)
    return options


def _step(cursor: int, elements: list[bytes]) -> bytes:
    return array([bulk(b"%d" % cursor), bulks(elements)])


def keys(call: Call, arguments: list[bytes]) -> bytes:
    """KEYS pattern"""
    database, pattern = call.database, arguments[1]
    database.settle()
    if pattern != b"*":
        return bulks(database.visible(database.table.select(paid_matcher(pattern, call.work))))
    check_room(database.count()[0])
    return bulks(database.visible(list(database.table)))


def scan(call: Call, arguments: list[bytes]) -> bytes:
    """SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]"""
    options = _options(call, _cursor_argument(arguments[1]), arguments[2:], b"TYPE")
    database = call.database
    database.settle()
    cursor, found = database.table.scan(options.cursor, options.wanted)
    found = database.visible(found)
    for _ in range(_STEPS_OVER_EXPIRED_KEYS):
        if not cursor or len(found) >= options.wanted:
            break
        cursor, more = database.table.scan(cursor, max(options.wanted, _DEFAULT_COUNT * 10))
        found += database.visible(more)
    found = options.selected(found)
    if options.type_name is not None:
        found = [key for key in found if _type_of(database, key) == options.type_name]
    return _step(cursor, found)


def _type_of(database: Database, key: bytes) -> bytes:
    entry = database.find(key)
    return type_name(entry.value) if entry else b"none"


def _wanted(call: Call, size: int, options: _Options, steps: int) -> int:
    """Return the page size for a collection in which seeking to the cursor takes linear time.

    The size is raised so that *steps* calls cover the collection. Pages of ten through a million elements would keep
    every replica busy for hours.
    """
    is_scaled = call.keyspace.clock.state_format >= features.SCALED_SCANS
    return max(options.wanted, size // steps) if is_scaled else options.wanted


def _backward(size: int, wanted: int, options: _Options) -> tuple[int, int]:
    """Return the start and stop of the next page of a backward scan. The start is also the next cursor."""
    if size <= _GIVEN_WHOLE:
        return 0, size
    stop = min(options.cursor or size, size)
    return max(stop - wanted, 0), stop


def hscan(call: Call, arguments: list[bytes]) -> bytes:
    """HSCAN key cursor [MATCH pattern] [COUNT count]"""
    cursor = _cursor_argument(arguments[2])
    value: Any = call.database.read(arguments[1], dict)
    if value is None:
        return _step(0, [])
    options = _options(call, cursor, arguments[3:], b"NOVALUES")
    stored = value.stored if type(value) is LiveFields else value  # a cursor counts expired fields too
    start, stop = _backward(len(stored), _wanted(call, len(stored), options, _STEPS_OF_A_HASH), options)
    fields = between(stored, start, stop)
    fields = options.selected(fields if stored is value else value.visible(fields))
    return _step(start, [part for field in fields for part in (field, value[field])] if options.has_values else fields)


def sscan(call: Call, arguments: list[bytes]) -> bytes:
    """SSCAN key cursor [MATCH pattern] [COUNT count]"""
    cursor = _cursor_argument(arguments[2])
    value = call.database.read(arguments[1], MemberSet)
    if value is None:
        return _step(0, [])
    options = _options(call, cursor, arguments[3:])
    start, stop = _backward(len(value), options.wanted, options)
    return _step(start, options.selected(value.members[start:stop]))


def zscan(call: Call, arguments: list[bytes]) -> bytes:
    """ZSCAN key cursor [MATCH pattern] [COUNT count]"""
    cursor = _cursor_argument(arguments[2])
    value = call.database.read(arguments[1], SortedSet)
    if value is None:
        return _step(0, [])
    options = _options(call, cursor, arguments[3:])
    cursor, members = 0, value.ordered
    if call.keyspace.clock.state_format >= features.SCALED_SCANS and len(members) > _GIVEN_WHOLE:
        cursor, members = _by_checksum(members, _wanted(call, len(members), options, _STEPS_OF_A_SORTED_SET), options)
    elif options.matches is None:
        check_room(2 * len(members))
    chosen = options.selected([member for _, member in members])
    return _step(cursor, [part for member in chosen for part in (member, double_text(value.scores[member]))])


def _by_checksum(
    members: list[tuple[float, bytes]], wanted: int, options: _Options
) -> tuple[int, list[tuple[float, bytes]]]:
    """Return the next cursor, and the members whose CRC-32 is in the range that starts at the current cursor.

    A member's checksum is unaffected by insertions, removals and score changes.
    """
    first = options.cursor
    stop = first + max(_CHECKSUMS * wanted // len(members), 1)
    chosen = [pair for pair in members if first <= crc32(pair[1]) < stop]
    return stop if stop < _CHECKSUMS else 0, chosen


COMMANDS: list[Command] = [
    Command("hscan", hscan, -3, Kind.READ),
    Command("keys", keys, 2, Kind.READ, NO_KEYS),
    Command("scan", scan, -2, Kind.READ, NO_KEYS),
    Command("sscan", sscan, -3, Kind.READ),
    Command("zscan", zscan, -3, Kind.READ),
]
