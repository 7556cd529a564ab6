"""The stored outcomes of operations with an idempotency key. Those of a client that expire together are a linked list.

    _OUTCOME + id           the call's fingerprint, the next id in the list, and the answer
    _USAGE + client         the bytes charged to a client
    _LIST + time + client   the first id of a list
    _LISTS                  the earliest list, and the allocated nodes of an `Index` of all of them

An id is a hash of the key and its scope. Times include `timers.time_offset`, so a clock reset changes no retention.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final, NamedTuple

from quorate.core.ports import Context
from quorate.errors import KeyReused, TooManyKeys
from quorate.objects.containers.index import END, Index
from quorate.objects.idempotency import Keyed
from quorate.objects.rows import Rows, encode
from quorate.objects.timers import time_offset

OVERHEAD_BYTES: Final = 100
"""The charge for an outcome, in addition to its answer."""
_OUTCOME: Final = b"\0once\0"
_USAGE: Final = b"\0once-usage\0"
_LIST: Final = b"\0once-list\0"
_LISTS: Final = b"\0once-lists\0"
_LISTS_PER_RETENTION: Final = 1000
_HASH_BYTES: Final = 16
_HEADER_BYTES: Final = 2 * _HASH_BYTES
_NUMBER_BYTES: Final = 8
_NO_ID: Final = bytes(_HASH_BYTES)


class Caller(NamedTuple):
    """What the keyed operations of one request share."""

    client: bytes
    owner: bytes | None
    """The scope of the client's organisation, if it has one."""
    rights: bytes
    """Part of each fingerprint, so that a restricted client cannot read other outcomes of its organisation."""
    now: int
    bytes_max: int

    @classmethod
    def of(cls, rows: Rows, context: Context, owner: str, bytes_max: int) -> Caller:
        """Describe the sender of an ordered request."""
        scopes = _hash(encode(context.client)), _hash(encode(owner)) if owner else None
        return cls(*scopes, encode(context.prefixes), context.time + time_offset(rows), bytes_max)


class Attempt:
    """One attempt to execute a keyed operation."""

    def __init__(self, keyed: Keyed, caller: Caller) -> None:
        self._retention, self._caller = keyed.seconds * 1_000_000, caller
        # The client may have joined its organisation since the first attempt.
        self._ids = [_hash(scope + keyed.key.encode()) for scope in (caller.owner, caller.client) if scope]
        self._fingerprint = _hash(caller.rights + keyed.operation)

    def first_answer(self, rows: Rows) -> bytes | None:
        """Return the stored answer, or None if the operation is to be executed. Raises KeyReused or TooManyKeys."""
        for row in filter(None, [rows.get(_OUTCOME + one) for one in self._ids]):
            if not row.startswith(self._fingerprint):
                raise KeyReused("this idempotency key was used for another call: repeat that exactly, or use a new key")
            return bytes(row[_HEADER_BYTES:])
        if _usage(rows, self._caller.client) >= (limit := self._caller.bytes_max):
            raise TooManyKeys(
                f"this client's idempotency keys fill once_bytes_per_client_max = {limit}: raise it with "
                "`quorate settings`, or wait until some expire and keep new ones for a shorter time"
            )
        return None

    def record(self, rows: Rows, answer: bytes) -> None:
        """Store the answer. Its expiry is rounded up, so that many outcomes share one."""
        expiry = self._caller.now + self._retention
        expiry += -expiry % (self._retention // _LISTS_PER_RETENTION)
        name = expiry.to_bytes(_NUMBER_BYTES) + self._caller.client
        if (following := rows.get(_LIST + name)) is None:
            index = _lists(rows)
            index.insert(name, 0)
            _note_earliest(rows, index)
        rows.put(_LIST + name, self._ids[0])
        rows.put(_OUTCOME + self._ids[0], self._fingerprint + (following or _NO_ID) + answer)
        _charge(rows, self._caller.client, OVERHEAD_BYTES + len(answer))


def next_expiry(rows: Rows) -> int | None:
    """The agreed time at which `expire` next has work."""
    lists = rows.get(_LISTS)
    return None if lists is None else int.from_bytes(lists[0][:_NUMBER_BYTES]) - time_offset(rows)


def expire(rows: Rows, now: int, most: int) -> None:
    """Remove up to *most* expired outcomes."""
    while most and (due := next_expiry(rows)) is not None and due <= now:
        name = rows.get(_LISTS)[0]
        first, freed = rows.get(_LIST + name), 0
        while most and first != _NO_ID:
            row = rows.get(key := _OUTCOME + first)
            rows.put(key, None)
            first = row[_HASH_BYTES:_HEADER_BYTES]
            freed += OVERHEAD_BYTES + len(row) - _HEADER_BYTES
            most -= 1
        _charge(rows, name[_NUMBER_BYTES:], -freed)
        rows.put(_LIST + name, None if first == _NO_ID else first)
        if first == _NO_ID:
            index = _lists(rows)
            index.discard(name)
            _note_earliest(rows, index)


def _lists(rows: Rows) -> Index:
    lists = rows.get(_LISTS)
    return Index(rows, _LISTS, 1 if lists is None else lists[1])


def _note_earliest(rows: Rows, index: Index) -> None:
    earliest = next(index.scan(b"", END, False), None)
    rows.put(_LISTS, earliest and (earliest[0], index.allocated))


def _usage(rows: Rows, client: bytes) -> int:
    return int.from_bytes(rows.get(_USAGE + client) or b"")


def _charge(rows: Rows, client: bytes, size: int) -> None:
    used = _usage(rows, client) + size
    rows.put(_USAGE + client, used.to_bytes(_NUMBER_BYTES) if used else None)


def _hash(data: bytes) -> bytes:
    return sha256(data).digest()[:_HASH_BYTES]
