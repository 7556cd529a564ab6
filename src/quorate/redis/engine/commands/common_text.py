"""LCS: the longest common subsequence of two strings.

Redis fills the dynamic programming table cell by cell. This version is bit-parallel: each row is one integer, with a
bit per cell that tells whether the length grows there. Backtracking needs only these bits, and follows the same path as
in Redis.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import TWO_KEYS, Call, Command, Kind
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.paged.large_string import Text
from quorate.redis.engine.reply import array, bulk, integer, integers

CELLS_MAX: Final = 1 << 27
"""Maximum number of table cells, as in redis-server with its default settings."""
LONGEST: Final = 1 << 20
"""Maximum length of either string, in bytes. At this length LCS takes a quarter of a second."""
_TOO_LARGE: Final = "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"


class _Match(NamedTuple):
    """A common substring, with its inclusive start and end offsets in each string."""

    start: int
    end: int
    other_start: int
    other_end: int

    @property
    def length(self) -> int:
        """The length in bytes."""
        return self.end - self.start + 1


def _rows(one: bytes, other: bytes) -> list[int]:
    """Return the LCS table, with one integer per prefix of *one*. Bit j is 0 if byte j of *other* extends the LCS."""
    places: dict[int, int] = {}
    for byte in set(one) & set(other):
        bits = other.translate(bytes(b"01"[each == byte] for each in range(256)))
        places[byte] = int(bits[::-1], 2)
    whole = (1 << len(other)) - 1
    row, rows = whole, []
    for byte in one:
        same = row & places.get(byte, 0)
        row = (row + same | row ^ same) & whole
        rows.append(row)
    return rows


def _matches(one: bytes, other: bytes, rows: list[int]) -> list[_Match]:
    """Backtrack through *rows* and return the contiguous matches, last first."""
    found: list[_Match] = []
    place, other_place = len(one), len(other)
    end = other_end = -1
    size = len(other) // 8 + 1
    row, bits = 0, b""
    """The most recently used row, converted to bytes for constant-time bit access."""
    while place and other_place:
        if one[place - 1] == other[other_place - 1]:
            if end < 0:
                end, other_end = place - 1, other_place - 1
            place -= 1
            other_place -= 1
            if place and other_place:
                continue
        if end >= 0:
            found.append(_Match(place, end, other_place, other_end))
            end = -1
            continue
        if row != place:
            row, bits = place, rows[place - 1].to_bytes(size, "little")
        if bits[(other_place - 1) >> 3] >> ((other_place - 1) & 7) & 1:
            other_place -= 1
        else:
            place -= 1
    return found


def lcs(call: Call, arguments: list[bytes]) -> bytes:
    """LCS key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]"""
    entries = [call.database.find(key) for key in arguments[1:3]]
    one, other = (b"" if entry is None else entry.value for entry in entries)
    if not (isinstance(one, Text) and isinstance(other, Text)):
        raise CommandError("ERR The specified keys must contain string values")
    options, shortest = _options(arguments[3:])
    if len(one) * len(other) > CELLS_MAX or max(len(one), len(other)) > LONGEST:
        raise CommandError(_TOO_LARGE)
    one, other = one[:], other[:]
    rows = _rows(one, other)
    length = len(other) - rows[-1].bit_count() if rows else 0
    if b"LEN" in options:
        return integer(length)
    matches = _matches(one, other, rows)
    if b"IDX" not in options:
        return bulk(b"".join(one[match.start : match.end + 1] for match in reversed(matches)))
    with_length = b"WITHMATCHLEN" in options
    shown = array(_describe(match, with_length) for match in matches if match.length >= shortest)
    return call.dialect.map_of_replies([bulk(b"matches"), shown, bulk(b"len"), integer(length)])


def _options(arguments: list[bytes]) -> tuple[set[bytes], int]:
    """Parse the options of LCS. Return the flags and MINMATCHLEN."""
    options: set[bytes] = set()
    shortest = 0
    rest = iter(arguments)
    for option in rest:
        name = option.upper()
        if name == b"MINMATCHLEN" and (text := next(rest, None)) is not None:
            shortest = max(integer_argument(text), 0)
        elif name in (b"LEN", b"IDX", b"WITHMATCHLEN"):
            options.add(name)
        else:
            raise CommandError(SYNTAX)
    if {b"LEN", b"IDX"} <= options:
        raise CommandError("ERR If you want both the length and indexes, please just use IDX.")
    return options, shortest


def _describe(match: _Match, with_length: bool) -> bytes:
    ranges = [integers(match[:2]), integers(match[2:])]
    return array([*ranges, integer(match.length)] if with_length else ranges)


COMMANDS: list[Command] = [Command("lcs", lcs, -3, Kind.READ, TWO_KEYS, 2)]
