"""What DUMP returns and RESTORE takes: one value, the version of the format, and a checksum."""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Final

from quorate.redis.rdb.checksum import checksum
from quorate.redis.rdb.objects import form_of, read_value, write_value
from quorate.redis.rdb.source import MalformedData, Source
from quorate.redis.rdb.values import Value
from quorate.redis.rdb.writing import write_string

VERSION: Final = 10
"""The version that Redis 7.0 writes. Older ones can read the values, but refuse the number."""
NEWEST: Final = 14
"""The newest version of Redis whose forms are all known, that of Redis 8.8."""
VALKEY: Final = 80
"""Valkey 9 counts on from here. Valkey 7 and 8 write version 11, as Redis 7.2 does."""
OF_REDIS: Final = range(NEWEST + 1)
KNOWN: Final = frozenset({*OF_REDIS, VALKEY})
ALL: Final = range(1 << 16)
"""Versions to accept. A new version only adds forms, so what is known of it can be read."""
_FOOTER: Final = 10
LIBRARY: Final = 245
"""The byte before a library of functions."""


class WrongChecksum(MalformedData):
    """The payload has changed, or comes from a newer Redis."""


def dump(value: Value) -> bytes:
    """The payload with a value."""
    return seal(b"".join([bytes([form_of(value)]), *write_value(value)]))


def seal(body: bytes) -> bytes:
    """Add the version and the checksum."""
    data = body + VERSION.to_bytes(2, "little")
    return data + checksum(data).to_bytes(8, "little")


def version_of(payload: bytes) -> int:
    """The version of the format that a payload names."""
    return int.from_bytes(payload[-_FOOTER:-8], "little")


def open_payload(payload: bytes, longest: int = 1 << 32, versions: Container[int] = OF_REDIS) -> Source:
    """What is in a payload, after its checksum was checked. It may unpack to *longest* bytes."""
    if len(payload) < _FOOTER or version_of(payload) not in versions:
        raise WrongChecksum("the payload is too short, or comes from a newer Redis")
    if checksum(payload[:-8]) != int.from_bytes(payload[-8:], "little"):
        raise WrongChecksum("the checksum of the payload is wrong")
    return Source(payload[:-_FOOTER], longest=longest)


def dump_libraries(codes: Iterable[bytes]) -> bytes:
    """The payload of FUNCTION DUMP."""
    return seal(b"".join([bytes([LIBRARY]) + write_string(code) for code in codes]))


def restore_libraries(payload: bytes, longest: int = 1 << 32, versions: Container[int] = OF_REDIS) -> list[bytes]:
    """The libraries in a payload of FUNCTION DUMP. Raises MalformedData."""
    source = open_payload(payload, longest, versions)
    codes = []
    while source.position < len(payload) - _FOOTER:
        if source.byte() != LIBRARY:
            raise MalformedData("given type is not a function")
        codes.append(source.string())
    return codes


def restore(payload: bytes, longest: int = 1 << 32, versions: Container[int] = KNOWN) -> Value:
    """The value in a payload. Raises MalformedData if there is none, or if it unpacks to more than *longest* bytes."""
    return value_in(payload, open_payload(payload, longest, versions))


def value_in(payload: bytes, source: Source) -> Value:
    """The same for a payload that is open."""
    return read_value(source, source.byte(), version_of(payload) >= VALKEY)
