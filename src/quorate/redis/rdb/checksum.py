"""CRC-64 with the Jones polynomial: the checksum of RDB files and DUMP payloads.

A bytewise loop takes 0.1 microseconds per byte in Python. Long input is therefore split into equal lanes, which advance
in parallel: each of the eight CRC bytes is held in a string with one byte per lane, so lookups and XORs work on whole
strings. The lanes' CRCs are combined at the end. This is six times as fast.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final

_POLYNOMIAL: Final = 0x95AC9329AC4BC9B5
_LANES: Final = 1024
_SHORTEST_LANE: Final = 16


def _after_byte(checksum: int) -> int:
    """Advance a CRC over one zero byte."""
    for _ in range(8):
        checksum = (checksum >> 1) ^ (_POLYNOMIAL if checksum & 1 else 0)
    return checksum


_TABLE: Final = [_after_byte(byte) for byte in range(256)]
_PLANES: Final = [bytes(entry >> shift & 255 for entry in _TABLE) for shift in range(0, 64, 8)]
"""`_TABLE` split into eight translation tables, one per byte of its entries."""


def checksum(data: bytes, before: int = 0) -> int:
    """Return the CRC of *data*, continuing from the CRC *before*."""
    length = len(data) // _LANES
    if length < _SHORTEST_LANE:
        return _one_by_one(data, before)
    whole = length * _LANES
    parts = [0] * 8
    for place in range(length):
        next_bytes = int.from_bytes(data[place:whole:length], "little")
        index = (parts[0] ^ next_bytes).to_bytes(_LANES, "little")
        looked_up = [int.from_bytes(index.translate(plane), "little") for plane in _PLANES]
        parts = [one ^ other for one, other in zip(looked_up, [*parts[1:], 0], strict=True)]
    lanes = zip(*(part.to_bytes(_LANES, "little") for part in parts), strict=True)
    tables = _tables_to_pass(length)
    for lane in lanes:
        passed = 0
        for table, byte in zip(tables, before.to_bytes(8, "little"), strict=True):
            passed ^= table[byte]
        before = passed ^ int.from_bytes(bytes(lane), "little")
    return _one_by_one(data[whole:], before)


def _one_by_one(data: bytes, before: int) -> int:
    for byte in data:
        before = _TABLE[(before ^ byte) & 255] ^ (before >> 8)
    return before


@lru_cache(16)
def _tables_to_pass(length: int) -> list[list[int]]:
    """Return eight tables, one per CRC byte, that advance a CRC over *length* zero bytes.

    The CRC is linear, so the result is the XOR of the eight lookups.
    """
    step = [_after_byte(1 << bit) for bit in range(64)]
    passed = [1 << bit for bit in range(64)]
    while length:
        if length & 1:
            passed = [_combined(step, bits) for bits in passed]
        step = [_combined(step, bits) for bits in step]
        length >>= 1
    return [[_combined(passed[first : first + 8], byte) for byte in range(256)] for first in range(0, 64, 8)]


def _combined(columns: list[int], bits: int) -> int:
    """Return the XOR of the columns that *bits* selects: a matrix-vector product over GF(2)."""
    result = 0
    for column in columns:
        if bits & 1:
            result ^= column
        bits >>= 1
    return result
