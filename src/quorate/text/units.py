"""Parses sizes, durations and times as people type them. What could mean two values is refused. Pure."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from typing import Final

SIZE_UNITS: Final = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40}
_SECONDS: Final[dict[str, Fraction | int]] = {
    "ms": Fraction(1, 1000),
    "s": 1,
    "sec": 1,
    "m": 60,
    "min": 60,
    "h": 3600,
    "d": 86_400,
}
_NUMBER: Final = r"[0-9]{1,19}(?:_[0-9]{3}){0,6}(?:\.[0-9]{1,19})?"
_TIME: Final = re.compile(
    r"""
    (?P<date> \d{4}-\d\d-\d\d | \d{8} | \d{4}-W\d\d-\d | \d{4}W\d{3} )
    (?:
        [^\d+]
        (?P<clock> \d\d (?: (?P<colon>:?) \d\d (?: (?P=colon) \d\d (?:[.,]\d+)? )? )? )
        [ ]? (?: (?P<utc> Z|UTC|GMT ) | (?P<offset> [+-]\d\d (?: :?[0-5]\d ){0,2} ) )?
    )?
    """,
    re.ASCII | re.IGNORECASE | re.VERBOSE,
)
_ZONES: Final = (timedelta(hours=-12), timedelta(hours=14))
"""The offsets in use. Any other is probably the end of a range, as in `14:00-15:00`."""


def parse_integer(text: str) -> int:
    """Parse a whole number such as `60000`, `60_000` or `6e4`. Raises ValueError."""
    if re.fullmatch(r"[0-9]+(?:[.,][0-9]{3})+", text):
        raise ValueError(f"{text!r} is ambiguous: write the number without points or commas")
    if not re.fullmatch(rf"{_NUMBER}(?:[eE]\+?[0-9]{{1,2}})?", text) or Fraction(text).denominator != 1:
        raise ValueError(f"{text!r} is not understood: write a whole number that is not negative")
    return int(Fraction(text))


def parse_size(text: str) -> int:
    """Parse a size such as `4096`, `100G` or `1.5 GiB`. All units are powers of 1024. Raises ValueError."""
    if found := re.fullmatch(rf"({_NUMBER}) ?([KMGT])(?:I?B)?", text, re.ASCII | re.IGNORECASE):
        return int(Fraction(found[1]) * SIZE_UNITS[found[2].upper()])
    return parse_integer(text.removesuffix("B").rstrip())


def parse_duration(text: str) -> Fraction | None:
    """Return the seconds in a duration with a unit, such as `250ms` or `1.5 h`. Return None for any other text."""
    found = re.fullmatch(rf"({_NUMBER}) ?({'|'.join(_SECONDS)})", text)
    return None if found is None else Fraction(found[1]) * _SECONDS[found[2]]


def parse_timestamp(text: str) -> int:
    """Return the microseconds since 1970 of an ISO 8601 time with a zone. Raises ValueError.

    `datetime.fromisoformat` alone would read `14-07` as 14:00 at offset -07, and `14.07` as 14:00:00.07.
    """
    found = _TIME.fullmatch(text.strip())
    if found is None or re.fullmatch(r"\d\d-\d\d", f"{found['clock']}{found['offset']}"):
        raise ValueError(f"{text!r} is no time such as 2027-03-13T14:07:12Z or '2027-03-13 15:07 +01:00'")
    local = f"{found['date']}T{found['clock'] or '00:00'}"
    try:
        time = datetime.fromisoformat(local + (found["offset"] or "Z"))
    except ValueError as error:
        raise ValueError(f"{text!r} is no time: {error}") from None
    if not found["utc"] and not found["offset"]:
        raise ValueError(f"{text} has no time zone: write {local}Z for UTC, or end it like +01:00")
    if not _ZONES[0] <= (time.utcoffset() or timedelta()) <= _ZONES[1]:
        raise ValueError(f"{text}: no time zone has the offset {found['offset']}; write one time, such as {local}Z")
    return (time - datetime.fromtimestamp(0, UTC)) // timedelta(microseconds=1)
