"""The wait queues of `Lock` and `Semaphore`, and the removal of unused locks.

State format 3 has frozen the fields and public methods of these classes and of users' subclasses. So the queue has a
row of its own, a waiter joins it with the call `WAIT`, and its other calls carry the extra argument `TICKET`.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

import msgspec

from quorate import features
from quorate.locks import waiters
from quorate.objects.call_context import current_call_context
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.declaration.methods import Method
from quorate.objects.rows import Rows, encode
from quorate.objects.storage import timers
from quorate.objects.storage.loaded import Loaded

TICKET: Final = "*ticket"
TICKET_BITS: Final = 63
QUEUE: Final = b"\0\0waiters"
"""Key suffix of the row with an object's waiters and their expiry timer."""
_decode: Final = msgspec.msgpack.Decoder(tuple[list[waiters.Waiter[int]], int]).decode


class Queued:
    """Base of the classes that have a wait queue: `Lock` and `Semaphore`."""

    def _expire_waiters(self) -> None:
        _update(self, is_waiting=False)


class QueueRow(NamedTuple):
    """A handle to a lock's stored wait queue, with the caller's waiter id (`ticket`)."""

    rows: Rows
    key: bytes
    ticket: int | None

    def read(self) -> tuple[list[waiters.Waiter[int]], int]:
        """Return the queued waiters, and the number of the timer that expires them (0 if there is none)."""
        row = self.rows.get(self.key)
        return ([], 0) if row is None else _decode(row)


def has_queue(info: ClassInfo, state_format: int) -> bool:
    """Whether clients can queue for objects of this class."""
    return state_format >= features.FAIR_LOCKS and issubclass(info.cls, Queued)


def is_queue_key(key: bytes) -> bool:
    """Whether a row is a lock's queue, and not an entry of a container whose key ends like one."""
    return key.endswith(QUEUE) and not key.startswith(b"\0")


def is_ticket(value: object) -> bool:
    """Whether a client's value can identify a waiter."""
    return type(value) is int and value.bit_length() <= TICKET_BITS


def waiters_ahead(lock: Queued) -> int:
    """Return the number of waiters ahead of the caller. Does not read the clock, so it can be watched."""
    row = row_of(lock)
    return 0 if row is None else len(waiters.ahead_of(row.read()[0], row.ticket))


def leave_queue(lock: Queued) -> None:
    """Remove the caller from the lock's queue, if present."""
    _update(lock, is_waiting=False)


def _wait(lock: Any, is_waiting: bool) -> bool:
    """Join, stay in or leave the lock's queue. Return whether it is the caller's turn."""
    _update(lock, is_waiting=is_waiting)
    return bool(lock.available())


WAIT: Final = Method(Queued, "*wait", _wait)


def is_disposable(lock: Loaded, rows: Rows) -> bool:
    """Whether a lock can be deleted, because it equals a new one except for its token. User subclasses are kept, as
    their existence may matter."""
    info = lock.stored.info
    if not info.is_battery or rows.get(lock.key + QUEUE) is not None:
        return False
    if any(getattr(lock.instance, name) != getattr(info.cls, name) for name in info.fields if name not in info.tokens):
        return False
    # Removing an object cancels its timers, and a user's method may have set one. They are only counted by class.
    return not any(name == info.name and method in ("acquire", "resize") for name, method, *_ in timers.awaited(rows))


def row_of(lock: Queued) -> QueueRow | None:
    """Return the lock's queue row, or None outside a cluster, as in a unit test."""
    call_context = current_call_context()
    find = None if call_context is None else getattr(call_context.host, "queue_of", None)
    return None if find is None else find(lock)


def _update(lock: Queued, *, is_waiting: bool) -> None:
    call_context, row = current_call_context(), row_of(lock)
    if call_context is None or row is None:
        return
    (queue, timer), host, offset = row.read(), call_context.host, timers.time_offset(row.rows)
    now = call_context.context.time + offset  # monotonic, so that places outlast `quorate reset-time` unchanged
    if row.ticket is not None:
        queue = waiters.join(queue, row.ticket, now) if is_waiting else waiters.leave(queue, row.ticket)
    queue = waiters.expire(queue, now)
    host.cancel_timer(timer)
    if (due := waiters.next_expiry(queue)) is None:
        row.rows.put(row.key, None)
    else:
        row.rows.put(row.key, encode((queue, host.set_timer(due - offset, 0, lock._expire_waiters, (), {}))))
