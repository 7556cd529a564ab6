"""Encoders for RESP2 and RESP3 replies."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from math import isinf

from quorate.redis.engine.errors import ReplyTooLarge
from quorate.redis.engine.limits import LARGEST_REPLY

OK = b"+OK\r\n"
EMPTY_ARRAY = b"*0\r\n"
_BYTES_AROUND_A_BULK = 16
_SMALL = [b":%d\r\n" % number for number in range(1024)]
ZERO, ONE = _SMALL[:2]
_BULK_HEADERS = [b"$%d" % length for length in range(1024)]  # formatting them would be most of a long reply's cost


def integer(number: int) -> bytes:
    """Encode an integer reply."""
    return _SMALL[number] if 0 <= number < 1024 else b":%d\r\n" % number


def bulk(value: bytes) -> bytes:
    """Encode a bulk string reply."""
    return b"$%d\r\n%b\r\n" % (len(value), value)


class _Room:
    """The current size limit of array replies. It is global, as operations run one at a time."""

    largest = LARGEST_REPLY


@contextmanager
def room_for(size: int) -> Iterator[None]:
    """Raise the size limit of array replies to *size* within the block."""
    _Room.largest = max(LARGEST_REPLY, size)
    try:
        yield
    finally:
        _Room.largest = LARGEST_REPLY


def has_room(size: int) -> bool:
    """Whether an array reply may have *size* bytes."""
    return size <= _Room.largest


def check_room(values: int, their_bytes: int = 0) -> None:
    """Raise CommandError if a reply of *values* bulk strings would be too large. Call it before building the reply."""
    if not has_room(their_bytes + _BYTES_AROUND_A_BULK * values):
        raise ReplyTooLarge


def bulks_after(header: bytes, values: Sequence[bytes]) -> bytes:
    """Encode bulk strings after *header*, which lacks its final line break."""
    parts, size = [header], 0
    for value in values:
        size += (length := len(value))
        parts.append(_BULK_HEADERS[length] if length < 1024 else b"$%d" % length)
        parts.append(value)
    check_room(len(values), size)
    parts.append(b"")
    return b"\r\n".join(parts)


def bulks(values: Sequence[bytes]) -> bytes:
    """Encode an array of bulk strings."""
    return bulks_after(b"*%d" % len(values), values)


def array(replies: Iterable[bytes]) -> bytes:
    """Wrap encoded replies in an array. Pass a generator if they may be large: it is consumed only up to the size
    limit."""
    items, room = [], _Room.largest
    for reply in replies:
        room -= len(reply)
        if room < 0:
            raise ReplyTooLarge
        items.append(reply)
    return b"".join([b"*%d\r\n" % len(items), *items])


def lines(texts: Iterable[bytes]) -> bytes:
    """Encode an array of simple strings, as for HELP."""
    return array(b"+%b\r\n" % text for text in texts)


def integers(numbers: Iterable[int]) -> bytes:
    """Encode an array of integers."""
    return array(map(integer, numbers))


def double_text(value: float) -> bytes:
    """A double as redis-server 7.0 writes it: 17 significant digits, `inf` and `-inf`."""
    if isinf(value):
        return b"inf" if value > 0 else b"-inf"
    return b"%.17g" % value


class Dialect:
    """Encoders for the reply types that differ between RESP2 and RESP3. This base class is RESP2."""

    version = 2
    null = b"$-1\r\n"
    null_array = b"*-1\r\n"

    def double(self, value: float) -> bytes:
        """Encode a floating-point number."""
        return bulk(double_text(value))

    def set(self, values: Sequence[bytes]) -> bytes:
        """Encode a set of bulk strings."""
        return bulks(values)

    def map(self, fields: Sequence[bytes]) -> bytes:
        """Encode a map from alternating keys and values."""
        return bulks(fields)

    def map_of_replies(self, replies: Sequence[bytes]) -> bytes:
        """Wrap already encoded, alternating keys and values in a map."""
        return array(replies)

    def set_of_replies(self, replies: Sequence[bytes]) -> bytes:
        """Wrap already encoded replies in a set."""
        return array(replies)

    def pairs(self, values: Sequence[bytes]) -> bytes:
        """Encode consecutive values as pairs: flat in RESP2, nested in RESP3."""
        return bulks(values)

    def scored(self, members: Sequence[tuple[float, bytes]]) -> bytes:
        """Encode sorted set members with their scores."""
        return bulks([part for score, member in members for part in (member, double_text(score))])

    def text(self, value: bytes) -> bytes:
        """Encode human-readable text: a verbatim string in RESP3."""
        return bulk(value)


class _Resp3(Dialect):
    version = 3
    null = b"_\r\n"
    null_array = b"_\r\n"

    def double(self, value: float) -> bytes:
        return b",%b\r\n" % double_text(value)

    def set(self, values: Sequence[bytes]) -> bytes:
        return bulks_after(b"~%d" % len(values), values)

    def map(self, fields: Sequence[bytes]) -> bytes:
        return bulks_after(b"%%%d" % (len(fields) // 2), fields)

    def map_of_replies(self, replies: Sequence[bytes]) -> bytes:
        return b"%%%d\r\n" % (len(replies) // 2) + array(replies).partition(b"\r\n")[2]

    def set_of_replies(self, replies: Sequence[bytes]) -> bytes:
        return b"~%d\r\n" % len(replies) + array(replies).partition(b"\r\n")[2]

    def pairs(self, values: Sequence[bytes]) -> bytes:
        return array(bulks(values[start : start + 2]) for start in range(0, len(values), 2))

    def scored(self, members: Sequence[tuple[float, bytes]]) -> bytes:
        return array(b"*2\r\n" + bulk(member) + self.double(score) for score, member in members)

    def text(self, value: bytes) -> bytes:
        return b"=%d\r\ntxt:%b\r\n" % (len(value) + 4, value)


RESP2 = Dialect()
RESP3 = _Resp3()
