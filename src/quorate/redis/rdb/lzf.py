"""LZF decompression for RDB strings. Compression is not needed, as Redis also reads plain strings."""

from __future__ import annotations


def decompress(data: bytes, size: int) -> bytes:
    """Decompress *data*. Raises ValueError if it is invalid or does not yield exactly *size* bytes."""
    result = bytearray()
    place, end = 0, len(data)
    try:
        while place < end:
            control = data[place]
            place += 1
            if control < 32:  # a run of control + 1 literal bytes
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
    """Append a back-reference, which may overlap the bytes being appended."""
    if start < 0:
        raise ValueError("compressed data refers to what is before its beginning")
    piece = result[start : start + length]
    while len(piece) < length:
        piece += piece[: length - len(piece)]
    result += piece
