"""Encodes RDB lengths and strings."""

from __future__ import annotations


def write_length(number: int) -> bytes:
    """Length-encode a non-negative integer."""
    if number < 1 << 6:
        return bytes([number])
    if number < 1 << 14:
        return (0x4000 | number).to_bytes(2)
    if number < 1 << 32:
        return b"\x80" + number.to_bytes(4)
    return b"\x81" + number.to_bytes(8)


def write_string(text: bytes) -> bytes:
    """Encode an uncompressed string."""
    return write_length(len(text)) + text
