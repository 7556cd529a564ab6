"""Pending client operations."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from copy import copy
from typing import Final, NamedTuple, Protocol

from quorate.errors import RequestFailed, RequestTimeout
from quorate.net.alarm import MICROSECONDS, microseconds_now


class ClientLimits(NamedTuple):
    """A client's concurrency limits."""

    sessions: int = 2
    """Maximum number of concurrent requests, at least one. With more, ordering overlaps execution, and a client
    on long links may use further sessions for small requests."""
    waiting_operations_max: int = 65_536
    waiting_bytes_max: int = 64 << 20


CLOSED: Final = "the client is closed: connect again"
_SWEEP_MICROSECONDS: Final = 10_000
"""Minimum interval between timeout checks."""
_TIMEOUT_SECONDS_MAX: Final = 1e9
"""Maximum timeout, 31 years; longer ones are clamped. The native extension has 64 bits for a deadline."""

Operation = bytes | bytearray | memoryview
"""The accepted types of an operation."""


def bytes_of(operation: object) -> bytes:
    """The bytes of *operation*, copied if the caller can change them. Raises TypeError for anything else.

    This is checked before the operation waits with others. Otherwise it would fail all that share its request."""
    if type(operation) is bytes:
        return operation
    if isinstance(operation, Operation):
        return bytes(operation)
    kind = type(operation).__name__
    remedy = "encode it, for example with .encode()" if kind == "str" else "write it as its service reads it"
    raise TypeError(f"an operation is bytes, not {kind}: {remedy}")


class Receiver(Protocol):
    """The future-like object that receives an operation's result."""

    def done(self) -> bool:
        """Whether it has a result or an error, or was cancelled."""

    def set_result(self, result: bytes, /) -> None:
        """Deliver the operation's result."""

    def set_exception(self, exception: RequestFailed, /) -> None:
        """Deliver the operation's error."""


class Waiting(NamedTuple):
    """A pending operation and its receiver."""

    operation: bytes
    future: Receiver
    deadline: int | None
    """The deadline, in monotonic microseconds."""


def deadline_after(timeout: float | None) -> int | None:
    """Convert a timeout in seconds to a deadline in monotonic microseconds."""
    if timeout is None:
        return None
    return microseconds_now() + int(min(max(timeout, 0), _TIMEOUT_SECONDS_MAX) * MICROSECONDS)


def earliest(waiting: Iterable[Waiting]) -> int | None:
    """Return the earliest deadline, or None if there is none."""
    return min([one.deadline for one in waiting if one.deadline is not None], default=None)


def fail_all(waiting: Iterable[Waiting], error: RequestFailed) -> None:
    """Fail all pending operations. Each gets its own copy of *error*, since each raises it elsewhere."""
    for one in waiting:
        if not one.future.done():
            one.future.set_exception(copy(error))


def time_out(waiting: Iterable[Waiting], now: int, why: Callable[[], str]) -> None:
    """Fail the expired operations with RequestTimeout. *why* is called only if there are any."""
    due = [one for one in waiting if one.deadline is not None and one.deadline <= now]
    if due:
        fail_all(due, RequestTimeout(why()))


def next_expiry(waiting: Iterable[Waiting], now: int) -> int | None:
    """Return the time of the next timeout check, or None if none is needed."""
    deadlines = [one.deadline for one in waiting if one.deadline is not None and not one.future.done()]
    return max(min(deadlines), now + _SWEEP_MICROSECONDS) if deadlines else None
