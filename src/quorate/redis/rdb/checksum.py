"""CRC-64 with the Jones polynomial P: the checksum of RDB files and DUMP payloads.

A bytewise loop takes 0.1 microseconds per byte in Python. So long input is first divided by P(x^k), a multiple of P if
k is a power of two. That takes only XORs of whole chunks of k bits, and the remainder has the same CRC. This is about
twenty times as fast.
"""

from __future__ import annotations

from functools import reduce
from operator import itemgetter, xor
from typing import Final

_POLYNOMIAL: Final = 0x95AC9329AC4BC9B5
_DEGREE: Final = 64
_CHUNKS: Final = 256
"""Minimum number of chunks in one division. It leaves `_DEGREE` of them."""
_SHORTEST_CHUNK: Final = 32
_taps: Final = itemgetter(*(-1 - bit for bit in range(_DEGREE) if _POLYNOMIAL >> bit & 1))
"""Returns the earlier chunks of the quotient that the terms of P add to the next chunk."""


def _after_byte(checksum: int) -> int:
    """Advance a CRC over one zero byte."""
    for _ in range(8):
        checksum = (checksum >> 1) ^ (_POLYNOMIAL if checksum & 1 else 0)
    return checksum


_TABLE: Final = [_after_byte(byte) for byte in range(256)]


def checksum(data: bytes, before: int = 0) -> int:
    """Return the CRC of *data*, continuing from the CRC *before*."""
    while len(data) >= _CHUNKS * _SHORTEST_CHUNK:
        data, before = _remainder(data, before, 1 << (len(data) // _CHUNKS).bit_length() - 1), 0
    for byte in data:
        before = _TABLE[(before ^ byte) & 255] ^ (before >> 8)
    return before


def _remainder(data: bytes, before: int, size: int) -> bytes:
    """Divide *data* in chunks of *size* bytes. An incomplete last chunk stays as it is."""
    count, quotient, remainder = len(data) // size, [0] * _DEGREE, []
    for index in range(count):
        chunk = int.from_bytes(data[index * size : (index + 1) * size], "little")
        chunk = reduce(xor, filter(None, _taps(quotient)), chunk if index else chunk ^ before)
        if index >= count - _DEGREE:
            remainder.append(chunk.to_bytes(size, "little"))
            chunk = 0
        quotient = [*quotient[1:], chunk]
    return b"".join([*remainder, data[count * size :]])
