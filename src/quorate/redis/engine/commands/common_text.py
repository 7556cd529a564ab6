"""LCS: the longest text that two strings have in common, with gaps.

Redis fills a table of the lengths of all common texts, cell by cell. Here each row of that table is one integer, which
has a bit for each cell: whether the length grows there. A few operations on whole integers make the next row. The way
back through the table needs nothing but these bits, and takes the same turns as Redis does.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import TWO_KEYS, Call, Command, Kind
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.paged.large_string import Text
from quorate.redis.engine.reply import array, bulk, integer, integers

CELLS_MAX: Final = 1 << 27
"""The most cells of the table, as in redis-server with its default settings."""
LONGEST: Final = 1 << 20
"""The most bytes of either string. It takes a quarter of a second then."""
_TOO_LARGE: Final = "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"


class _Match(NamedTuple):
    """A piece that both strings have: where it begins and ends in each."""

    start: int
    end: int
    other_start: int
    other_end: int

    @property
    def length(self) -> int:
        """How many bytes it has."""
        return self.end - self.start + 1


def _rows(one: bytes, other: bytes) -> list[int]:
    """For each beginning of *one* an integer. Its bit number j is 0 if the common text gets longer when byte j of
    *other* is added."""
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
    """The pieces of the common text, the last one first."""
    found: list[_Match] = []
    place, other_place = len(one), len(other)
    end = other_end = -1
    size = len(other) // 8 + 1
    row, bits = 0, b""
    """The row that was looked at last, and its bits, of which any is found at once."""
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
    """The options of LCS, and how long a piece has to be to be shown."""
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
