"""DUMP and RESTORE payloads: one value, the RDB version and a checksum."""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Final

from quorate.redis.rdb.checksum import checksum
from quorate.redis.rdb.objects import EXPIRING_HASH, form_of, read_value, write_value
from quorate.redis.rdb.source import MalformedData, Source
from quorate.redis.rdb.values import Value
from quorate.redis.rdb.writing import write_string

VERSION: Final = 10
"""The RDB version that is written: that of Redis 7.0. Older servers reject it, though they could read the values."""
WITH_FIELD_DEADLINES: Final = 12
"""The RDB version that is written if fields expire: that of Redis 7.4."""
NEWEST: Final = 14
"""The newest fully known RDB version, that of Redis 8.8."""
VALKEY: Final = 80
"""The first RDB version of Valkey 9. Valkey 7 and 8 write version 11, like Redis 7.2."""
OF_REDIS: Final = range(NEWEST + 1)
KNOWN: Final = frozenset({*OF_REDIS, VALKEY})
ALL: Final = range(1 << 16)
"""All possible RDB versions, for reading from newer servers. New versions only add encodings."""
_FOOTER: Final = 10
LIBRARY: Final = 245
"""The opcode of a function library."""


class WrongChecksum(MalformedData):
    """The payload is corrupt or truncated, or has an unsupported RDB version."""


def dump(value: Value) -> bytes:
    """Encode *value* as a payload for RESTORE."""
    form = form_of(value)
    body = b"".join([bytes([form]), *write_value(value)])
    return seal(body, WITH_FIELD_DEADLINES if form == EXPIRING_HASH else VERSION)


def seal(body: bytes, version: int = VERSION) -> bytes:
    """Append the RDB version and the CRC-64 to *body*, making it a DUMP payload."""
    data = body + version.to_bytes(2, "little")
    return data + checksum(data).to_bytes(8, "little")


def version_of(payload: bytes) -> int:
    """Return the RDB version in a payload's footer."""
    return int.from_bytes(payload[-_FOOTER:-8], "little")


def open_payload(payload: bytes, longest: int = 1 << 32, versions: Container[int] = OF_REDIS) -> Source:
    """Verify a payload's version and checksum, and return a reader limited to *longest* bytes. Raises WrongChecksum."""
    if len(payload) < _FOOTER or version_of(payload) not in versions:
        raise WrongChecksum("the payload is too short, or comes from a newer Redis")
    if checksum(payload[:-8]) != int.from_bytes(payload[-8:], "little"):
        raise WrongChecksum("the checksum of the payload is wrong")
    return Source(payload[:-_FOOTER], longest=longest)


def dump_libraries(codes: Iterable[bytes]) -> bytes:
    """Encode the library sources *codes* as a payload for FUNCTION RESTORE."""
    return seal(b"".join([bytes([LIBRARY]) + write_string(code) for code in codes]))


def restore_libraries(payload: bytes, longest: int = 1 << 32, versions: Container[int] = OF_REDIS) -> list[bytes]:
    """Return the source of each library in a FUNCTION DUMP payload. Limits and errors are as for `restore`."""
    source = open_payload(payload, longest, versions)
    codes = []
    while source.position < len(payload) - _FOOTER:
        if source.byte() != LIBRARY:
            raise MalformedData("given type is not a function")
        codes.append(source.string())
    return codes


def restore(payload: bytes, longest: int = 1 << 32, versions: Container[int] = KNOWN) -> Value:
    """Decode a DUMP payload and return its value.

    Raises MalformedData or a subclass: WrongChecksum if the checksum is wrong or the RDB version is not in *versions*,
    TooLarge if the value unpacks to more than *longest* bytes, and Unsupported if `Value` cannot represent it.
    """
    return value_in(payload, open_payload(payload, longest, versions))


def value_in(payload: bytes, source: Source) -> Value:
    """Read the value of a payload from the *source* that `open_payload` returned."""
    return read_value(source, source.byte(), version_of(payload) >= VALKEY)
