"""A 64 KiB count-min sketch of recent writes per key, for LFU eviction.

Each key has one counter in each of four rows, which other keys may share. The smallest of the four is the best
estimate: it may be too high, and never too low. From time to time all counters are halved, so that old changes fade.
"""

from __future__ import annotations

from hashlib import sha256
from struct import Struct
from typing import Any, Final

_ROWS: Final = 4
_WIDTH: Final = 1 << 14
_HIGHEST: Final = 255
_HALVED_AFTER: Final = 10 * _WIDTH
_four_numbers: Final = Struct(">4H").unpack_from
_HALVES: Final = bytes(count >> 1 for count in range(256))


class Frequencies:
    """A count-min sketch of writes per key, identical at all replicas."""

    __slots__ = ("_counted", "_rows")

    def __init__(self, plain: list[Any] | None = None) -> None:
        rows, counted = plain or (bytes(_ROWS * _WIDTH), 0)
        self._rows = bytearray(rows)
        self._counted: int = counted

    @property
    def plain(self) -> list[Any]:
        """The counters as plain data."""
        return [bytes(self._rows), self._counted]

    def add(self, key: bytes) -> None:
        """Count a write to *key*."""
        for place in self._places(key):
            self._rows[place] = min(self._rows[place] + 1, _HIGHEST)
        self._counted += 1
        if self._counted == _HALVED_AFTER:
            self._rows = self._rows.translate(_HALVES)
            self._counted //= 2

    def of(self, key: bytes) -> int:
        """Estimate the number of recent writes to *key*."""
        return min(self._rows[place] for place in self._places(key))

    def _places(self, key: bytes) -> list[int]:
        return [row * _WIDTH + place % _WIDTH for row, place in enumerate(_four_numbers(sha256(key).digest()))]
