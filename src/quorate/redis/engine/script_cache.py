"""The script cache, in which EVALSHA finds a script at every replica.

It is a bounded part of the checkpointed state. The oldest script is evicted first, and those from EVAL before those
from SCRIPT LOAD. A client that gets NOSCRIPT sends the script again, as after a restart of redis-server.
"""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import sha1
from typing import Any, Final

from quorate.state import Table

SCRIPTS_MAX: Final = 500
BYTES_MAX: Final = 4 << 20
_ORDER: Final = b"scripts"
"""Key of the index: each script's digest and size, oldest first."""
_DIGEST_BYTES: Final = 20
_ENTRY_BYTES: Final = _DIGEST_BYTES + 4
_IS_LOADED: Final = 1 << 31
"""Flag in an index entry's size that marks a script from SCRIPT LOAD, since state format 3."""


class ScriptCache:
    """Lua scripts by SHA-1 digest, in the checkpointed state, so that all replicas have the same ones."""

    __slots__ = ("_table",)

    def __init__(self, table: Table[Any]) -> None:
        self._table = table

    def get(self, digest: bytes) -> bytes | None:
        """The script with this digest, which is written in hexadecimal."""
        script: bytes | None = self._table.get(_key_of(digest))
        return script

    def add(self, script: bytes, *, is_loaded: bool = False) -> bytes:
        """Cache a script, and return its hex SHA-1. *is_loaded* marks one from SCRIPT LOAD, which is evicted last."""
        raw = sha1(script).digest()
        digest, order = raw.hex().encode(), self._table.get(_ORDER) or b""
        plain, loaded = (raw + (len(script) | bit).to_bytes(4, "big") for bit in (0, _IS_LOADED))
        if self.get(digest) is None and len(script) <= BYTES_MAX:
            while len(order) >= SCRIPTS_MAX * _ENTRY_BYTES or sum(_sizes_in(order)) + len(script) > BYTES_MAX:
                order = self._without_one(order)
            self._table.put(_key_of(digest), script)
            self._table.put(_ORDER, order + (loaded if is_loaded else plain))
        elif is_loaded and plain in order:
            self._table.put(_ORDER, order.replace(plain, loaded))
        return digest

    def _without_one(self, order: bytes) -> bytes:
        places = range(0, len(order), _ENTRY_BYTES)
        place = next((place for place in places if not order[place + _DIGEST_BYTES] & _IS_LOADED >> 24), 0)
        self._table.delete(_key_of(order[place : place + _DIGEST_BYTES].hex().encode()))
        return order[:place] + order[place + _ENTRY_BYTES :]

    def clear(self) -> None:
        """Forget all scripts."""
        order: bytes = self._table.get(_ORDER) or b""
        for place in range(0, len(order), _ENTRY_BYTES):
            self._table.delete(_key_of(order[place : place + _DIGEST_BYTES].hex().encode()))
        self._table.delete(_ORDER)


def _key_of(digest: bytes) -> bytes:
    return b"script " + digest.lower()


def _sizes_in(order: bytes) -> Iterator[int]:
    places = range(_DIGEST_BYTES, len(order), _ENTRY_BYTES)
    return (int.from_bytes(order[place : place + 4], "big") & ~_IS_LOADED for place in places)
