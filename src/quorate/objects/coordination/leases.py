"""The timers that end the leases of the batteries. From state format 5 on they follow `locks.lease_grace`.

State format 3 has frozen the fields of these classes, so a grace period is stored with the timer.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any, Final

from quorate import features
from quorate.locks import lease_grace
from quorate.objects.call_context import call_at, cancel_call, current_call_context, has_feature, next_token, now
from quorate.objects.coordination.lock_queues import Queued, row_of
from quorate.objects.rows import Rows, encode
from quorate.objects.storage import timers

ABANDONED: Final = b"\0abandoned tokens"
"""Key of the token up to which leases belong to clients of another cluster. Only a private copy has this row."""


def call_at_expiry(until: datetime, method: Callable[..., None], *arguments: Any, alias: bytes = b"") -> int:
    """Set a timer for the end of a lease, and return its number. Unlike with `call_at`, an outage postpones it."""
    if (stored := _rows_and_time()) is None or until <= now():
        return call_at(until, method, *arguments)
    (rows, time), check = stored, until - timedelta(microseconds=lease_grace.WATCH)
    number = call_at(check if check > now() else until, method, *arguments)
    timers.mark_lease(rows, number, time + (until - now()) // timedelta(microseconds=1), alias)
    if has_feature(features.TIMELY_LEASES):
        timers.serve_first(rows, number)
    return number


def move_timer(
    timer: int, when: datetime | None, method: Callable[[], None], set_timer: Callable[..., int] = call_at_expiry
) -> int:
    """Cancel *timer*, and set a new one for *when*. Return its number, or 0 if *when* is None."""
    if timer:
        cancel_call(timer)
    return 0 if when is None else set_timer(when, method)


def predates_restore(token: int) -> bool:
    """Whether *token* predates a restore, so that the lost history may have granted a later one."""
    return token < next_token(0)


def has_grace(timer: int) -> bool:
    """Whether the lease of this timer is in a grace period."""
    stored = _rows_and_time()
    return stored is not None and timers.has_grace(*stored, timer)


def is_abandoned(token: int) -> bool:
    """Whether the holder of a lease cannot reach this cluster, so that the lease keeps nobody out. It does not read the
    clock, so it can be watched."""
    rows = _timer_rows()
    return rows is not None and 0 < token <= (rows.get(ABANDONED) or 0)


def is_running(token: int, until: datetime, timer: int) -> bool:
    """Whether a lease still keeps others out."""
    return (now() < until or has_grace(timer)) and not is_abandoned(token)


def permit_timer(semaphore: Queued, token: int) -> int:
    """Return the number of the expiry timer of the semaphore permit *token*, or 0 if it has none."""
    row = row_of(semaphore) if _rows_and_time() else None
    return 0 if row is None else row.rows.get(row.key + encode(int(token))) or 0


def move_permit_timer(semaphore: Queued, token: int, until: datetime | None, method: Callable[[], None]) -> None:
    """Reschedule the expiry timer of a semaphore permit for *until*, or cancel it if *until* is None."""
    if _rows_and_time() and (row := row_of(semaphore)):
        cancel_call(permit_timer(semaphore, token))
        if until is not None:
            call_at_expiry(until, method, alias=row.key + encode(int(token)))


def _timer_rows() -> Rows | None:
    """Return the timers' row store. None outside a cluster, or in a format without grace periods."""
    call_context = current_call_context()
    if call_context is None or call_context.context.state_format < features.LEASE_GRACE:
        return None
    find = getattr(call_context.host, "timer_rows", None)
    return None if find is None else find()


def _rows_and_time() -> tuple[Rows, int] | None:
    """Return `_timer_rows` and the agreed time, or None if there are no such rows."""
    rows, call_context = _timer_rows(), current_call_context()
    return None if rows is None or call_context is None else (rows, call_context.context.time)
