"""XDR (RFC 4506), the encoding of NFS: numbers are big-endian, and everything is padded to four bytes."""

from __future__ import annotations

from collections.abc import Callable
from struct import pack
from typing import Final, TypeVar

T = TypeVar("T")

TRUE: Final = b"\0\0\0\1"
FALSE: Final = b"\0\0\0\0"
"""Also an optional value that is absent, and the end of a list."""


class Malformed(Exception):
    """The bytes are not what the protocol allows in their place."""


class Reader:
    """Takes values from the front of some bytes. Each method raises `Malformed`, and nothing else."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def fixed(self, size: int) -> bytes:
        """So many bytes, without their padding."""
        start, end = self._position, self._position + size + -size % 4
        if end > len(self._data):
            raise Malformed(f"{end - len(self._data)} bytes are missing")
        self._position = end
        return self._data[start : start + size]

    def word(self, at_most: int = 2**32 - 1) -> int:
        """An unsigned number of 32 bits."""
        value = int.from_bytes(self.fixed(4))
        if value > at_most:
            raise Malformed(f"{value} is more than {at_most}")
        return value

    def hyper(self) -> int:
        """An unsigned number of 64 bits."""
        return int.from_bytes(self.fixed(8))

    def opaque(self, at_most: int = 2**32 - 1) -> bytes:
        """Bytes that follow their length."""
        return self.fixed(self.word(at_most))

    def optional(self, read: Callable[[], T]) -> T | None:
        """A value that follows a flag, if the flag is set."""
        return read() if self.word(at_most=1) else None


def words(*values: int) -> bytes:
    """Unsigned numbers of 32 bits."""
    return pack(f">{len(values)}I", *values)


def hypers(*values: int) -> bytes:
    """Unsigned numbers of 64 bits."""
    return pack(f">{len(values)}Q", *values)


def opaque(data: bytes) -> bytes:
    """Bytes with their length and padding."""
    return b"".join((words(len(data)), data, bytes(-len(data) % 4)))
