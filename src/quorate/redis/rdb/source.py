"""Bytes that are read one piece after the other, and the numbers and strings in them."""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from typing import Final

from quorate.redis.rdb.checksum import checksum
from quorate.redis.rdb.lzf import decompress

_BLOCK: Final = 1 << 20
_ELEMENT: Final = 16
"""Elements take time to read, even if they are empty: as long as so many bytes."""
_UNPACKED_A_STEP: Final = 100
_number_of_32_bits = Struct(">I").unpack
_number_of_64_bits = Struct(">Q").unpack
_SIZES: Final = {0: 1, 1: 2, 2: 4}
"""The bytes of a string that is written as an integer, by its kind."""
_COMPRESSED: Final = 3


Element = int | bytes
"""An element of a packed value."""


class MalformedData(ValueError):
    """The bytes are not what Redis writes, or not all of it."""


class TooLarge(MalformedData):
    """The data is larger, when it is unpacked, than the reader has room for."""


class TooSlow(Exception):
    """Reading needs more steps than the reader allows."""


class UnknownForm(MalformedData):
    """The data is damaged, or in a form that a newer server has brought. Nobody can tell where it ends."""


class Unsupported(MalformedData):
    """A sound value that plain data cannot hold. The text says what it is. The source stands behind it."""


class Source:
    """Reads the bytes that Redis has written. It takes them from *more*, in blocks, so that a file may be larger than
    the memory. Each value may have up to *longest* bytes when it is unpacked, and elements of 16 bytes each."""

    def __init__(self, data: bytes = b"", more: Callable[[int], bytes] | None = None, longest: int = 1 << 32) -> None:
        self._block = data
        self._place = 0
        self._more = more
        self._longest = longest
        self.begin_value()
        self._passed = 0
        self._checksum = 0
        self.steps = 1 << 62
        """How many more steps reading may take, each about half a microsecond. Then it raises TooSlow."""

    def begin_value(self) -> None:
        """A value begins, and may have as much as any other."""
        self._room = self._longest
        self._elements = self._longest // _ELEMENT + 1

    @property
    def position(self) -> int:
        """How many bytes were taken."""
        return self._passed + self._place

    @property
    def checksum(self) -> int:
        """The checksum of all bytes that were taken."""
        return checksum(self._block[: self._place], self._checksum)

    def is_at_end(self) -> bool:
        """Whether all bytes were taken."""
        if self._place == len(self._block) and self._more is not None:
            self._block += self._more(1)
        return self._place == len(self._block)

    def take(self, count: int) -> bytes:
        """The next bytes."""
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
        """Begin a new block with what is left of this one. It has at least so many bytes."""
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
        """The next byte."""
        return self.take(1)[0]

    def length(self) -> int:
        """A number as Redis writes lengths."""
        number, is_length = self._length_or_kind()
        if not is_length:
            raise MalformedData("a special string stands where a length has to be")
        return number

    def _length_or_kind(self) -> tuple[int, bool]:
        """A length; or, with False, the kind of a string that is written in a special way."""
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
        """A string: as it is, as an integer, or compressed."""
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

    def unpacked(self, read: Callable[[bytes, int], list[Element]]) -> list[Element]:
        """The elements that are packed into the next string."""
        data = self.string()
        try:
            elements = read(data, min(self._elements, self.steps))
        except (IndexError, ValueError):
            self._spend(min(len(data), self._elements))  # nobody knows how far it got
            raise
        self._spend(len(elements))
        self._elements -= len(elements)
        return elements

    def _granted(self, size: int) -> int:
        """The size of a string, if there is still room for it. A few bytes can announce a great many."""
        self._room -= size
        self._elements -= 1
        if self._room < 0 or self._elements < 0:
            raise TooLarge("the data is too large when it is unpacked")
        return size
