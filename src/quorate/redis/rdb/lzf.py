"""LZF, the compression of strings in RDB files. Only unpacking is needed, as Redis also reads plain strings."""

from __future__ import annotations


def decompress(data: bytes, size: int) -> bytes:
    """The *size* bytes that were compressed into *data*. Raises ValueError if it is something else."""
    result = bytearray()
    place, end = 0, len(data)
    try:
        while place < end:
            control = data[place]
            place += 1
            if control < 32:  # so many bytes, and one more, as they are
                result += data[place : place + control + 1]
                place += control + 1
                continue
            length = control >> 5
            if length == 7:
                length += data[place]
                place += 1
            start = len(result) - ((control & 31) << 8 | data[place]) - 1
            place += 1
            _repeat(result, start, length + 2)
            if len(result) > size:
                break
    except IndexError:
        raise ValueError("compressed data ends too early") from None
    if len(result) != size or place != end:
        raise ValueError("compressed data has another size than it says")
    return bytes(result)


def _repeat(result: bytearray, start: int, length: int) -> None:
    """Add bytes that are there already. They may reach into those that are being added."""
    if start < 0:
        raise ValueError("compressed data refers to what is before its beginning")
    piece = result[start : start + length]
    while len(piece) < length:
        piece += piece[: length - len(piece)]
    result += piece
