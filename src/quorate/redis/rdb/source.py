"""A buffered reader for RDB lengths and strings."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final

from quorate.redis.rdb.checksum import checksum
from quorate.redis.rdb.lzf import decompress

_BLOCK: Final = 1 << 20
_ELEMENT: Final = 16
"""Bytes that each element counts as when the element limit is derived from the size limit.

Elements need a limit of their own, because even empty ones take time to read.
"""
_UNPACKED_A_STEP: Final = 100
_number_of_32_bits = Struct(">I").unpack
_number_of_64_bits = Struct(">Q").unpack
_SIZES: Final = {0: 1, 1: 2, 2: 4}
"""The size of an integer-encoded string, by encoding."""
_COMPRESSED: Final = 3
_SHORT_RECORD: Final = 4 + (1 << 6) + (1 << 14)


Element = int | bytes
"""An element of a packed value."""


class MalformedData(ValueError):
    """The RDB data is invalid or truncated."""


class TooLarge(MalformedData):
    """The unpacked data exceeds the reader's size limit."""


class TooSlow(Exception):
    """Parsing exceeded its step limit."""


class UnknownForm(MalformedData):
    """The data is corrupt or uses an encoding from a newer server. Its length is unknown, so it cannot be skipped."""


class Unsupported(MalformedData):
    """A valid value that `Value` cannot represent. The message describes it, and the source is positioned after it."""


class Source:
    """A sequential reader of RDB data.

    It reads *data*, and then blocks from `more(size)`, such as a file's `read`, so the input need not fit in memory.
    Reading raises MalformedData for invalid or truncated input, and TooLarge if one value unpacks to more than
    *longest* bytes or about *longest* / 16 elements.
    """

    def __init__(self, data: bytes = b"", more: Callable[[int], bytes] | None = None, longest: int = 1 << 32) -> None:
        self._block = data
        self._place = 0
        self._more = more
        self._longest = longest
        self.begin_value()
        self._passed = 0
        self._checksum = 0
        self.steps = 1 << 62
        """The remaining budget, in steps of about half a microsecond. Exceeding it raises TooSlow."""
        self.has_field_deadlines = True
        """Whether a hash may have fields that expire. If not, it raises Unsupported."""
        self.skips_damaged_streams = False
        """Whether to read to the end of a stream that contradicts itself, and then raise Unsupported."""

    def begin_value(self) -> None:
        """Reset the size limits for the next value."""
        self._room = self._longest
        self._elements = self._longest // _ELEMENT + 1

    @property
    def position(self) -> int:
        """The number of bytes consumed."""
        return self._passed + self._place

    @property
    def checksum(self) -> int:
        """The CRC-64 of the bytes consumed."""
        return checksum(self._block[: self._place], self._checksum)

    def is_at_end(self) -> bool:
        """Whether the input is exhausted."""
        if self._place == len(self._block) and self._more is not None:
            self._block += self._more(1)
        return self._place == len(self._block)

    def take(self, count: int) -> bytes:
        """Read exactly *count* bytes."""
        self._spend(1)
        start, self._place = self._place, self._place + count
        if self._place > len(self._block):
            self._place = start
            self._read(count)
            start, self._place = 0, count
        return self._block[start : self._place]

    def _spend(self, steps: int) -> None:
        self.steps -= steps
        if self.steps < 0:
            raise TooSlow

    def _read(self, count: int) -> None:
        """Refill the buffer so that it holds at least *count* unread bytes."""
        parts = [self._block[self._place :]]
        missing = count - len(parts[0])
        while missing > 0:
            part = self._more(min(max(missing, _BLOCK), 16 * _BLOCK)) if self._more else b""
            if not part:
                raise MalformedData("the data ends too early")
            parts.append(part)
            missing -= len(part)
        self._checksum = self.checksum
        self._passed += self._place
        self._block, self._place = b"".join(parts), 0

    def byte(self) -> int:
        """Read one byte."""
        if self.steps < 1 or (place := self._place) == len(self._block):
            return self.take(1)[0]
        self.steps, self._place = self.steps - 1, place + 1
        return self._block[place]

    def length(self) -> int:
        """Read a length-encoded integer."""
        number, is_length = self._length_or_kind()
        if not is_length:
            raise MalformedData("a special string stands where a length has to be")
        return number

    def _length_or_kind(self) -> tuple[int, bool]:
        """Read a length prefix. Return (length, True), or (encoding, False) for a specially encoded string."""
        first = self.byte()
        match first >> 6:
            case 0:
                return first, True
            case 1:
                return (first & 63) << 8 | self.byte(), True
            case 3:
                return first & 63, False
        if first == 0x80:
            return int(_number_of_32_bits(self.take(4))[0]), True
        if first == 0x81:
            return int(_number_of_64_bits(self.take(8))[0]), True
        raise MalformedData(f"a length begins with the unknown byte {first}")

    def string(self) -> bytes:
        """Read a raw, integer-encoded or LZF-compressed string."""
        number, is_length = self._length_or_kind()
        if is_length:
            return self.take(self._granted(number))
        if number in _SIZES:
            return b"%d" % int.from_bytes(self.take(_SIZES[number]), "little", signed=True)
        if number != _COMPRESSED:
            raise MalformedData(f"a string has the unknown kind {number}")
        compressed, size = self.length(), self.length()
        data, size = self.take(self._granted(compressed)), self._granted(size)
        self._spend(compressed // 2 + size // _UNPACKED_A_STEP)
        return decompress(data, size)

    def short_strings(self, form: int) -> Iterator[tuple[bytes, bytes]]:
        """Read records of the byte *form*, a name below 64 bytes and a raw string below 16 KiB, as far as the buffer
        surely holds them. Most keys of a file are like that. It charges no steps."""
        block, place, last = self._block, self._place, len(self._block) - _SHORT_RECORD
        while place < last and block[place] == form and (size := block[place + 1]) < 0x40:
            name, place = block[place + 2 : place + 2 + size], place + 2 + size
            if (size := block[place]) >= 0x80:
                return
            if size >= 0x40:
                size, place = (size & 63) << 8 | block[place + 1], place + 1
            self._place = place = place + 1 + size
            yield name, block[place - size : place]

    def unpacked(self, read: Callable[[bytes, int], list[Element]]) -> list[Element]:
        """Read a string, and decode its packed elements with `read(data, max_count)`."""
        data = self.string()
        try:
            elements = read(data, min(self._elements, self.steps))
        except (IndexError, ValueError):
            self._spend(min(len(data), self._elements))  # progress is unknown, so charge the maximum
            raise
        self._spend(len(elements))
        self._elements -= len(elements)
        return elements

    def _granted(self, size: int) -> int:
        """Charge *size* against the limits and return it. A few input bytes can declare a huge string."""
        self._room -= size
        self._elements -= 1
        if self._room < 0 or self._elements < 0:
            raise TooLarge("the data is too large when it is unpacked")
        return size
