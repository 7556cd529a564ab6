"""Integer operations that Lua 5.1 lacks: random numbers, bitwise operations and binary packing."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Final

_MASK: Final = (1 << 48) - 1
_LONG: Final = 1 << 63


class Random:
    """The generator that redis-server uses, `lrand48`."""

    def __init__(self, seed: int) -> None:
        self._state = (seed & 0xFFFFFFFF) << 16 | 0x330E

    def draw(self) -> int:
        """The next number, of 31 bits."""
        self._state = self._state * 0x5DEECE66D + 0xB & _MASK
        return self._state >> 17


def _to_32_bits(number: float) -> int:
    """The nearest integer, modulo 2**32, signed."""
    return _signed(round(number)) if abs(number) < 2**63 else 0


def _signed(number: int) -> int:
    return (number + (1 << 31) & 0xFFFFFFFF) - (1 << 31)


def operate(name: bytes, given: Iterable[float]) -> object:
    """Apply the function *name* of Lua's `bit` module to the arguments *given*."""
    numbers = [_to_32_bits(number) for number in given]
    first, second = numbers[0], numbers[1] if len(numbers) > 1 else 0
    bits, shift = first & 0xFFFFFFFF, second & 31
    match name:
        case b"tobit":
            return first
        case b"bnot":
            return _signed(~first)
        case b"bswap":
            return _signed(int.from_bytes(bits.to_bytes(4, "little"), "big"))
        case b"lshift":
            return _signed(bits << shift)
        case b"rshift":
            return _signed(bits >> shift)
        case b"arshift":
            return _signed(first >> shift)
        case b"rol":
            return _signed(bits << shift | bits >> (32 - shift))
        case b"ror":
            return _signed(bits >> shift | bits << (32 - shift))
        case b"tohex":
            digits = second if len(numbers) > 1 else 8
            text = f"{bits:08x}"[-min(abs(digits), 8) :] if digits else ""
            return (text.upper() if digits < 0 else text).encode()
    result = first
    for number in numbers[1:]:
        result = result & number if name == b"band" else result | number if name == b"bor" else result ^ number
    return _signed(result)


_FLOATS: Final = {b"f": "f", b"d": "d"}


def pack(option: bytes, size: float, is_big: bool, value: float) -> bytes:
    """Encode a number for the Lua modules `struct` and `cmsgpack`."""
    if option in _FLOATS:
        try:
            return struct.pack((">" if is_big else "<") + _FLOATS[option], value)
        except OverflowError:
            return struct.pack((">" if is_big else "<") + _FLOATS[option], float("inf") if value > 0 else float("-inf"))
    number = int(value) if abs(value) < 2 * _LONG else -_LONG
    return (number & (1 << 8 * int(size)) - 1).to_bytes(int(size), "big" if is_big else "little")


def unpack(option: bytes, size: float, is_big: bool, data: bytes) -> float:
    """Decode a number encoded by `pack`."""
    if option in _FLOATS:
        number: float = struct.unpack((">" if is_big else "<") + _FLOATS[option], data)[0]
        return number
    is_signed = option in (b"b", b"h", b"i", b"l")
    return float(int.from_bytes(data, "big" if is_big else "little", signed=is_signed))
