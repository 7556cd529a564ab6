"""The stored outcomes of operations with an idempotency key. Those that expire together form a linked list.

    _OUTCOME + id    an `_Outcome`; the id is a hash of the scope and the key
    _USAGE + scope   the bytes charged to a client or an organisation
    _LIST + time     the id of the first outcome that expires then
    _TIMES           the earliest such time, and the allocated nodes of an `Index` of all of them

Times include `timers.time_offset`, so a reset of the clock changes no retention.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final

import msgspec

from quorate.core.ports import Context
from quorate.errors import KeyReused, TooManyKeys
from quorate.objects.containers.index import Index
from quorate.objects.idempotency import Keyed
from quorate.objects.rows import Rows, encode
from quorate.objects.timers import time_offset

SCOPE_BYTES_MAX: Final = 256 << 20
OVERHEAD_BYTES: Final = 200
"""The charge for an outcome, in addition to its answer."""
_OUTCOME: Final = b"\0once\0"
_USAGE: Final = b"\0once-usage\0"
_LIST: Final = b"\0once-list\0"
_TIMES: Final = b"\0once-times\0"
_LISTS_PER_RETENTION: Final = 1000


class _Outcome(msgspec.Struct, array_like=True, gc=False):
    fingerprint: bytes
    answer: bytes
    scope: bytes
    next: bytes | None


_read_outcome: Final = msgspec.msgpack.Decoder(_Outcome).decode


class Attempt:
    """One attempt to execute a keyed operation. *owner* is the client's organisation, if it has one."""

    def __init__(self, keyed: Keyed, context: Context, owner: str) -> None:
        self._keyed, self._context, self._owner = keyed, context, owner
        self._scope = encode(owner or context.client)
        self._id = self._id_in(self._scope)
        # The prefixes keep a restricted client from reading the outcomes of its organisation's other clients.
        self._fingerprint = sha256(encode(context.prefixes) + keyed.operation).digest()

    def _id_in(self, scope: bytes) -> bytes:
        return sha256(scope + self._keyed.key.encode()).digest()[:20]

    def first_answer(self, rows: Rows) -> bytes | None:
        """Return the stored answer, or None if the operation is to be executed. Raises KeyReused or TooManyKeys."""
        row = rows.get(_OUTCOME + self._id)
        if row is None and self._owner:  # the client may have joined its organisation since the first attempt
            row = rows.get(_OUTCOME + self._id_in(encode(self._context.client)))
        if row is None:
            if (rows.get(_USAGE + self._scope) or 0) >= SCOPE_BYTES_MAX:
                raise TooManyKeys(
                    f"the outcomes of your idempotency keys fill {SCOPE_BYTES_MAX >> 20} MiB: wait until some expire, "
                    "and keep new ones for a shorter time"
                )
            return None
        if (outcome := _read_outcome(row)).fingerprint != self._fingerprint:
            raise KeyReused("this idempotency key was used for another call: repeat that exactly, or use a new key")
        return outcome.answer

    def record(self, rows: Rows, answer: bytes) -> None:
        """Store the answer. Its expiry is rounded up, so that many outcomes share one."""
        retention = self._keyed.seconds * 1_000_000
        expiry = self._context.time + time_offset(rows) + retention
        time = (expiry + -expiry % (retention // _LISTS_PER_RETENTION)).to_bytes(8)
        if (following := rows.get(_LIST + time)) is None:
            _schedule(rows, time)
        rows.put(_LIST + time, self._id)
        rows.put(_OUTCOME + self._id, encode(_Outcome(self._fingerprint, bytes(answer), self._scope, following)))
        _charge(rows, self._scope, OVERHEAD_BYTES + len(answer))


def next_expiry(rows: Rows) -> int | None:
    """The agreed time at which `expire` next has work."""
    times = rows.get(_TIMES)
    return None if times is None else int.from_bytes(times[0]) - time_offset(rows)


def expire(rows: Rows, now: int, most: int) -> None:
    """Remove up to *most* expired outcomes."""
    while most and (due := next_expiry(rows)) is not None and due <= now:
        time, allocated = rows.get(_TIMES)
        outcome = _read_outcome(rows.get(key := _OUTCOME + rows.get(_LIST + time)))
        rows.put(key, None)
        rows.put(_LIST + time, outcome.next)
        _charge(rows, outcome.scope, -OVERHEAD_BYTES - len(outcome.answer))
        if outcome.next is None:
            index = Index(rows, _TIMES, allocated)
            following = next(index.scan(time + b"\0", b"\xff" * 9, False), None)
            index.remove(time)
            rows.put(_TIMES, following and (following[0], allocated))
        most -= 1


def _schedule(rows: Rows, time: bytes) -> None:
    first, allocated = rows.get(_TIMES) or (None, 1)
    index = Index(rows, _TIMES, allocated)
    if first is None:
        index.build({time: 0})
    else:
        index.insert(time, 0)
    rows.put(_TIMES, (min(first or time, time), index.allocated))


def _charge(rows: Rows, scope: bytes, size: int) -> None:
    rows.put(_USAGE + scope, (rows.get(_USAGE + scope) or 0) + size or None)
