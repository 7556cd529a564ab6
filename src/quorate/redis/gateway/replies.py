"""Encodes and splits RESP2 and RESP3 replies."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from quorate.messages.error_texts import code_of_text
from quorate.messages.reasons import Code
from quorate.redis.engine.reply import OK as OK
from quorate.redis.engine.reply import bulk as bulk
from quorate.redis.engine.reply import integer as integer
from quorate.redis.engine.reply import lines as lines

QUEUED: Final = b"+QUEUED\r\n"
RESET: Final = b"+RESET\r\n"

_NESTED: Final = {ord("*"): 1, ord("~"): 1, ord(">"): 1, ord("%"): 2}
"""Maps each RESP aggregate's type byte to the number of nested replies per element: 2 for a map, else 1."""
_SIZED: Final = frozenset(b"$=!")
_LAST_ERROR_BYTES: Final = 128


def error(text: bytes) -> bytes:
    """Encode an error. *text* starts with its code, such as `ERR`. As in Redis, line breaks become spaces."""
    return b"-%b\r\n" % text.strip(b"\r\n").replace(b"\r", b" ").replace(b"\n", b" ")


def verbatim(value: bytes, protocol: int) -> bytes:
    """Encode a verbatim string, or a bulk string in RESP2."""
    return b"=%d\r\ntxt:%b\r\n" % (len(value) + 4, value) if protocol == 3 else bulk(value)


def null(protocol: int) -> bytes:
    """Encode a null, or a null bulk string in RESP2."""
    return b"_\r\n" if protocol == 3 else b"$-1\r\n"


def null_array(protocol: int) -> bytes:
    """Encode a null, or a null array in RESP2."""
    return b"_\r\n" if protocol == 3 else b"*-1\r\n"


def array_header(count: int) -> bytes:
    """Encode the header of an array of *count* replies."""
    return b"*%d\r\n" % count


def array(items: Sequence[bytes]) -> bytes:
    """Combine encoded replies into an array."""
    return array_header(len(items)) + b"".join(items)


def push(items: Sequence[bytes], protocol: int) -> bytes:
    """Combine encoded replies into a push message, or an array in RESP2."""
    return b"%b%d\r\n" % (b">" if protocol == 3 else b"*", len(items)) + b"".join(items)


def strings(items: Iterable[bytes], protocol: int) -> bytes:
    """Encode strings as a set, or as an array in RESP2."""
    return set_of([bulk(item) for item in items], protocol)


def set_of(items: Sequence[bytes], protocol: int) -> bytes:
    """Combine encoded replies into a set, or an array in RESP2."""
    return b"%b%d\r\n" % (b"~" if protocol == 3 else b"*", len(items)) + b"".join(items)


def mapping(items: Mapping[bytes, bytes], protocol: int) -> bytes:
    """Encode a map from names to encoded replies, or a flat array in RESP2."""
    return pairs([(bulk(name), value) for name, value in items.items()], protocol)


def pairs(items: Sequence[tuple[bytes, bytes]], protocol: int) -> bytes:
    """Combine pairs of encoded replies into a map, or a flat array in RESP2."""
    header = b"%%%d\r\n" % len(items) if protocol == 3 else b"*%d\r\n" % (2 * len(items))
    return header + b"".join(name + value for name, value in items)


def text_of(reply: bytes) -> bytes:
    """The text of an encoded string or number."""
    return reply[reply.index(b"\r\n") + 2 : -2] if reply.startswith(b"$") else reply[1:-2]


def split_array(reply: bytes) -> list[bytes] | None:
    """Split an array reply into its encoded elements. Return None for a null or any other type."""
    header_end = reply.index(b"\r\n") + 2
    if reply[0] != ord("*") or reply.startswith(b"*-"):
        return None
    return _elements(reply, header_end, int(reply[1 : header_end - 2]))


def split_map(reply: bytes) -> list[bytes]:
    """The encoded names and values of a map, which is an array in RESP2."""
    header_end = reply.index(b"\r\n") + 2
    return _elements(reply, header_end, int(reply[1 : header_end - 2]) * _NESTED[reply[0]])


def _elements(reply: bytes, start: int, count: int) -> list[bytes]:
    elements = []
    for _ in range(count):
        end = end_of_reply(reply, start)
        elements.append(reply[start:end])
        start = end
    return elements


def end_of_reply(replies: bytes, position: int) -> int:
    """Return the end offset of the reply at *position*. Replies come from the service, so they are complete."""
    missing = 1
    while missing:
        kind = replies[position]
        line_end = replies.index(b"\r\n", position)
        count = 0
        if kind in _NESTED or kind in _SIZED:
            count = max(int(replies[position + 1 : line_end]), -1)
        position = line_end + 2
        if kind in _SIZED and count >= 0:
            position += count + 2
        missing += max(count, 0) * _NESTED.get(kind, 0) - 1
    return position


def code_of(reply: bytes) -> Code:
    """Classify an error reply as a `Code`. Return `Code.OTHER` for any other reply."""
    return code_of_text(reply[1:-2].decode("latin-1")) if reply[:1] == b"-" else Code.OTHER


def last_code(result: bytes) -> Code:
    """Return the error code of the last reply in *result*, looking only at its final bytes.

    A string value that ends like an error gives a false positive.
    """
    return code_of(result[result.rfind(b"-", -_LAST_ERROR_BYTES) :])
