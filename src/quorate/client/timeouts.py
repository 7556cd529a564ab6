"""Call timeouts.

The earliest of a `timeout=` argument and all enclosing `quorate.timeout` blocks applies. With neither, the object's
default applies, or else 30 seconds.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Final, Protocol

from quorate.errors import RequestTimeout

if TYPE_CHECKING:
    from quorate.objects.proxy.opened import Pending


class Default(float):
    """A default timeout. Unlike an explicit one, it is overridden by a `quorate.timeout` block, even a longer one."""


INVOKE_SECONDS: Final = Default(30.0)

_blocks: Final[ContextVar[tuple[list[float], ...]]] = ContextVar("quorate.timeout", default=())
"""The deadlines of the enclosing `timeout` blocks. Each is removed from its list when its block ends, because a task
that was started in the block keeps a copy of this variable."""


@contextmanager
def timeout(seconds: float | None) -> Iterator[None]:
    """Set a deadline for the calls and watches of this thread or task inside a `with` block.

    They raise `RequestTimeout` once *seconds* have passed since the block began; None waits for ever. This replaces the
    default of 30 seconds, and that of `open`. An outer block or a `timeout=` argument still applies if it expires
    first.

    Example: `with quorate.timeout(2): alice.deposit(5)`
    """
    deadline = [time.monotonic() + checked(seconds)]
    token = _blocks.set((*filter(None, _blocks.get()), deadline))
    try:
        yield
    finally:
        deadline.clear()
        _blocks.reset(token)


def checked(seconds: float | None) -> float:
    """Validate a timeout and return it as a float, with infinity for None."""
    if seconds is None:
        return math.inf
    if not isinstance(seconds, int | float):
        raise TypeError(f"a timeout is a number of seconds or None, not {seconds!r}")
    if math.isnan(seconds):
        raise ValueError("a timeout is a number of seconds or None, not nan")
    return float(seconds)


def seconds_left(seconds: float | None) -> float | None:
    """Return the timeout *seconds* as limited by enclosing `quorate.timeout` blocks, or None for no limit."""
    left = checked(seconds)
    deadlines = [deadline for block in _blocks.get() for deadline in block]
    if deadlines:
        left = min(min(deadlines) - time.monotonic(), math.inf if isinstance(seconds, Default) else left)
    return None if left == math.inf else max(left, 0.0)


def seconds_to_send(seconds: float | None) -> float | None:
    """Like `seconds_left`, but raise RequestTimeout if an enclosing block has already expired."""
    if seconds is INVOKE_SECONDS and not _blocks.get():
        return float(INVOKE_SECONDS)
    if _blocks.get() and seconds_left(None) == 0:
        raise RequestTimeout("the time of `quorate.timeout` was up before the call, so it was not sent")
    return seconds_left(seconds)


class _Client(Protocol):
    def ask(self, operation: bytes, only_reads: bool, timeout: float | None) -> bytes: ...

    async def ask_later(self, operation: bytes, only_reads: bool, timeout: float | None) -> bytes: ...


class WithDefault:
    """A client wrapper that applies the default timeout given to `open`."""

    def __init__(self, client: _Client, seconds: float | None) -> None:
        self._client = client
        self.seconds: Final = Default(checked(seconds))

    def ask(self, operation: bytes, only_reads: bool) -> bytes:
        """Execute an operation with the default timeout."""
        return self._client.ask(operation, only_reads, self.seconds)

    async def ask_later(self, operation: bytes, only_reads: bool) -> bytes:
        """Like `ask`, for asyncio."""
        return await self._client.ask_later(operation, only_reads, self.seconds)

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_client"), name)


def timeout_of(calls: Sequence[Pending[Any]], seconds: float | None) -> float | None:
    """Return the timeout for calls sent together: the caller's if given, else the shortest of their objects'."""
    if not isinstance(seconds, Default):
        return seconds
    return min([call.cluster.seconds for call in calls if isinstance(call.cluster, WithDefault)], default=seconds)
