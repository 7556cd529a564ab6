"""XDR (RFC 4506), the encoding of NFS: numbers are big-endian, and everything is padded to four bytes."""

from __future__ import annotations

from collections.abc import Callable
from struct import pack
from typing import Final, TypeVar

T = TypeVar("T")

TRUE: Final = b"\0\0\0\1"
FALSE: Final = b"\0\0\0\0"
"""XDR's boolean false. It also encodes an absent optional value, and the end of a list."""


class Malformed(Exception):
    """The input is not valid XDR or RPC."""


class Reader:
    """A sequential XDR decoder. Its methods raise only `Malformed`."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def fixed(self, size: int) -> bytes:
        """Read *size* bytes and skip their padding."""
        start, end = self._position, self._position + size + -size % 4
        if end > len(self._data):
            raise Malformed(f"{end - len(self._data)} bytes are missing")
        self._position = end
        return self._data[start : start + size]

    def word(self, at_most: int = 2**32 - 1) -> int:
        """Read an unsigned 32-bit integer of at most *at_most*."""
        value = int.from_bytes(self.fixed(4))
        if value > at_most:
            raise Malformed(f"{value} is more than {at_most}")
        return value

    def hyper(self) -> int:
        """Read an unsigned 64-bit integer."""
        return int.from_bytes(self.fixed(8))

    def opaque(self, at_most: int = 2**32 - 1) -> bytes:
        """Read length-prefixed data of at most *at_most* bytes."""
        return self.fixed(self.word(at_most))

    def optional(self, read: Callable[[], T]) -> T | None:
        """Read a presence flag, and return `read()` if it is set, or None."""
        return read() if self.word(at_most=1) else None


def words(*values: int) -> bytes:
    """Encode unsigned 32-bit integers."""
    return pack(f">{len(values)}I", *values)


def hypers(*values: int) -> bytes:
    """Encode unsigned 64-bit integers."""
    return pack(f">{len(values)}Q", *values)


def opaque(data: bytes) -> bytes:
    """Encode variable-length data with its length and padding."""
    return b"".join((words(len(data)), data, bytes(-len(data) % 4)))
