"""Numbers and strings as Redis writes them."""

from __future__ import annotations


def write_length(number: int) -> bytes:
    """A length, or another number that is not negative."""
    if number < 1 << 6:
        return bytes([number])
    if number < 1 << 14:
        return (0x4000 | number).to_bytes(2)
    if number < 1 << 32:
        return b"\x80" + number.to_bytes(4)
    return b"\x81" + number.to_bytes(8)


def write_string(text: bytes) -> bytes:
    """A string as it is."""
    return write_length(len(text)) + text
