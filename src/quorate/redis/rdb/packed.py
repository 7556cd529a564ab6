"""The compact Redis encodings of small values: listpacks, ziplists, zipmaps and intsets.

All of them are read. Only listpacks are written, as streams need them.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from quorate.redis.rdb.source import Element, MalformedData, TooLarge

_ANY: Final = 1 << 60
"""An element limit that is effectively unlimited."""
_LISTPACK_HEAD: Final = 6
_ZIPLIST_HEAD: Final = 10
_END: Final = 0xFF
_INTEGERS_OF_LISTPACK: Final = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}
_MORE_DIGITS: Final = (128, 16383, 2097151, 268435455)
"""Element sizes at which the trailing length (backlen) needs another byte."""
_INTEGERS_OF_ZIPLIST: Final = {0xC0: 2, 0xD0: 4, 0xE0: 8, 0xF0: 3, 0xFE: 1}
"""Integer sizes by encoding byte."""


def text_of(element: Element) -> bytes:
    """Return an element as bytes, formatting an integer in decimal."""
    return element if isinstance(element, bytes) else b"%d" % element


def read_listpack(data: bytes, most: int = _ANY) -> list[Element]:
    """Decode a listpack. Integers stay `int`, which streams need. Raises TooLarge beyond *most* elements."""
    if len(data) <= _LISTPACK_HEAD or int.from_bytes(data[:4], "little") != len(data) or data[-1] != _END:
        raise MalformedData("a listpack has another size than it says")
    elements: list[Element] = []
    place, end = _LISTPACK_HEAD, len(data) - 1
    for _ in range(most):
        if place >= end:
            break
        first = data[place]
        if first < 0x80:  # most elements are small integers and short strings
            elements.append(first)
            place += 2
        elif first < 0xC0:
            stop = place + 1 + (first & 63)
            elements.append(data[place + 1 : stop])
            place = stop + 1
        else:
            element, size = _listpack_element(data, place)
            elements.append(element)
            place += size + len(_backward(size))
    return _whole(elements, place, end)


def _whole(elements: list[Element], place: int, end: int) -> list[Element]:
    """Return *elements* after checking that decoding stopped exactly at *end*."""
    if place < end:
        raise TooLarge("a value has too many elements")
    if place > end:
        raise MalformedData("a packed value ends within an element")
    return elements


def _listpack_element(data: bytes, place: int) -> tuple[Element, int]:
    """Decode an element with a multi-byte header at *place*. Return it and its size, excluding the backlen."""
    first = data[place]
    if first < 0xE0:
        number = (first & 31) << 8 | data[place + 1]
        return (number - 0x2000 if number & 0x1000 else number), 2
    if first < 0xF0:
        size = (first & 15) << 8 | data[place + 1]
        return _piece(data, place + 2, size), 2 + size
    if first == 0xF0:
        size = int.from_bytes(data[place + 1 : place + 5], "little")
        return _piece(data, place + 5, size), 5 + size
    if first not in _INTEGERS_OF_LISTPACK:
        raise MalformedData(f"an element of a listpack begins with the unknown byte {first}")
    size = _INTEGERS_OF_LISTPACK[first]
    return _integer(data, place + 1, size), 1 + size


def _piece(data: bytes, place: int, size: int) -> bytes:
    if place + size >= len(data):
        raise MalformedData("an element reaches beyond its end")
    return data[place : place + size]


def _integer(data: bytes, place: int, size: int) -> int:
    return int.from_bytes(_piece(data, place, size), "little", signed=True)


def _backward(size: int) -> bytes:
    """Encode an element's backlen: the trailing length that allows reverse traversal."""
    if size < _MORE_DIGITS[0]:  # fast path: the general case would dominate the time of a DUMP
        return size.to_bytes()
    more = sum(size >= limit for limit in _MORE_DIGITS)
    return bytes([size >> 7 * more, *(size >> 7 * digit & 127 | 128 for digit in reversed(range(more)))])


def write_listpack(elements: Iterable[Element]) -> bytes:
    """Encode elements as a listpack."""
    parts = []
    for element in elements:
        part = _written_integer(element) if isinstance(element, int) else _written_string(element)
        parts += [part, _backward(len(part))]
    body = b"".join(parts)
    count = min(len(parts) // 2, 0xFFFF)
    return (_LISTPACK_HEAD + len(body) + 1).to_bytes(4, "little") + count.to_bytes(2, "little") + body + b"\xff"


def _written_integer(number: int) -> bytes:
    if 0 <= number < 128:
        return bytes([number])
    if -0x1000 <= number < 0x1000:
        return (0xC000 | number & 0x1FFF).to_bytes(2)
    for first, size in _INTEGERS_OF_LISTPACK.items():
        if -(1 << 8 * size - 1) <= number < 1 << 8 * size - 1:
            return bytes([first]) + number.to_bytes(size, "little", signed=True)
    return _written_string(b"%d" % number)


def _written_string(text: bytes) -> bytes:
    if len(text) < 64:
        return bytes([0x80 | len(text)]) + text
    if len(text) < 4096:
        return (0xE000 | len(text)).to_bytes(2) + text
    return b"\xf0" + len(text).to_bytes(4, "little") + text


def read_ziplist(data: bytes, most: int = _ANY) -> list[Element]:
    """The elements of a ziplist, as Redis 6 writes them. Raises TooLarge if there are more than *most*."""
    if len(data) <= _ZIPLIST_HEAD or int.from_bytes(data[:4], "little") != len(data) or data[-1] != _END:
        raise MalformedData("a ziplist has another size than it says")
    elements: list[Element] = []
    place, end = _ZIPLIST_HEAD, len(data) - 1
    for _ in range(most):
        if place >= end:
            break
        place += 5 if data[place] == 0xFE else 1  # the length of the element before
        element, size = _ziplist_element(data, place)
        elements.append(element)
        place += size
    return _whole(elements, place, end)


def _ziplist_element(data: bytes, place: int) -> tuple[Element, int]:
    """Decode the element at offset *place*. Return it and its encoded size."""
    first = data[place]
    if first < 0x40:
        return _piece(data, place + 1, first), 1 + first
    if first < 0x80:
        size = (first & 63) << 8 | data[place + 1]
        return _piece(data, place + 2, size), 2 + size
    if first == 0x80:
        size = int.from_bytes(data[place + 1 : place + 5], "big")
        return _piece(data, place + 5, size), 5 + size
    if 0xF1 <= first <= 0xFD:
        return first - 0xF1, 1
    if first not in _INTEGERS_OF_ZIPLIST:
        raise MalformedData(f"an element of a ziplist begins with the unknown byte {first}")
    size = _INTEGERS_OF_ZIPLIST[first]
    return _integer(data, place + 1, size), 1 + size


def read_zipmap(data: bytes, most: int = _ANY) -> list[Element]:
    """The fields and values of a small hash, as Redis 2 wrote it. Raises TooLarge if there are more than *most*."""
    if len(data) < 2 or data[-1] != _END:
        raise MalformedData("a zipmap has no end")
    elements: list[Element] = []
    place, end = 1, len(data) - 1
    while place < end and len(elements) < most:
        size, place = data[place], place + 1
        if size == 0xFE:
            size, place = int.from_bytes(data[place : place + 4], "little"), place + 4
        unused = 0
        if len(elements) % 2:  # a value may be followed by unused bytes
            unused, place = data[place], place + 1
        elements.append(_piece(data, place, size))
        place += size + unused
    return _whole(elements, place, end)


def read_integers(data: bytes, most: int = _ANY) -> list[Element]:
    """Decode an intset. Raises TooLarge if it has more than *most* members."""
    size, count = int.from_bytes(data[:4], "little"), int.from_bytes(data[4:8], "little")
    if size not in (2, 4, 8) or len(data) != 8 + size * count:
        raise MalformedData("a set of integers has another size than it says")
    if count > most:
        raise TooLarge("a value has too many elements")
    return [int.from_bytes(data[place : place + size], "little", signed=True) for place in range(8, len(data), size)]
