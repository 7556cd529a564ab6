"""Parsers for command arguments, with Redis's error messages."""

from __future__ import annotations

from quorate.redis.engine.errors import (
    MUST_BE_POSITIVE,
    NOT_A_FLOAT,
    NOT_AN_INTEGER,
    OUT_OF_RANGE,
    SYNTAX,
    CommandError,
)
from quorate.redis.engine.numbers import INTEGER_MAX, parse_double, parse_integer


def integer_argument(text: bytes, error: str = NOT_AN_INTEGER) -> int:
    """Parse a 64-bit integer, or raise CommandError."""
    number = parse_integer(text)
    if number is None:
        raise CommandError(error)
    return number


def positive_argument(text: bytes, error: str = MUST_BE_POSITIVE) -> int:
    """Parse a non-negative integer, which Redis calls positive."""
    number = parse_integer(text)
    if number is None or number < 0:
        raise CommandError(error)
    return number


def range_argument(text: bytes, lowest: int, highest: int) -> int:
    """Parse an integer from *lowest* to *highest*, inclusive."""
    number = integer_argument(text)
    if not lowest <= number <= highest:
        raise CommandError(f"{OUT_OF_RANGE}, value must between {lowest} and {highest}")
    return number


def random_count_argument(text: bytes, options: list[bytes], pairs_option: bytes) -> tuple[int, bool]:
    """Parse the count of HRANDFIELD or ZRANDMEMBER. Return it, and whether the option *pairs_option* was given."""
    count = range_argument(text, -INTEGER_MAX, INTEGER_MAX)
    if len(options) > 1 or (options and options[0].upper() != pairs_option):
        raise CommandError(SYNTAX)
    if options and not -INTEGER_MAX // 2 < count <= INTEGER_MAX // 2:
        raise CommandError(OUT_OF_RANGE)
    return count, bool(options)


def float_argument(text: bytes, error: str = NOT_A_FLOAT) -> float:
    """Parse a double other than NaN."""
    number = parse_double(text)
    if number is None:
        raise CommandError(error)
    return number


def substring_of(start: int, end: int, length: int) -> tuple[int, int]:
    """Convert an inclusive Redis string range to Python's (start, stop).

    Unlike in `slice_of`, an *end* before the start of the string is clamped to 0. Two negative indexes in the wrong
    order give an empty range.
    """
    if start < 0 and end < 0 and start > end:
        return 0, 0
    start, end = (max(place + length, 0) if place < 0 else place for place in (start, end))
    return start, max(start, min(end + 1, length))


def slice_of(start: int, stop: int, length: int) -> tuple[int, int]:
    """Convert an inclusive Redis range, whose negative indexes count from the end, to Python's (start, stop)."""
    if start < 0:
        start = max(start + length, 0)
    if stop < 0:
        stop += length
    stop = min(stop, length - 1)
    return (start, stop + 1) if start <= stop else (0, 0)
