"""The client interfaces that gateways depend on. `AsyncClient` implements them all."""

from __future__ import annotations

import asyncio
from typing import Final, Protocol, runtime_checkable

POLL_SECONDS: Final = 0.5
"""Polling interval for a client that cannot watch for changes."""


class Invoker(Protocol):
    """Submits operations to the cluster. The client from `quorate.connect` implements this."""

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """Submit *operation*, and return a future for its result. *timeout* is in seconds.

        With *only_reads* it need not be ordered. It still sees everything that was answered before.

        Any number of operations may be in progress, and they may be executed in any order. The future fails with a
        `RequestFailed`. It is a `RequestTimeout` if the outcome is unknown, and another one if it is known.
        """


@runtime_checkable
class Notifier(Protocol):
    """An `Invoker` that can wait for the result of a read-only operation to change."""

    async def until_changed(self, operation: bytes, answer: bytes) -> None:
        """Wait until the result of the read-only *operation* probably differs from *answer*."""


def bulk_of(invoker: Invoker) -> Invoker:
    """Return the separate client for high-volume traffic (`AsyncClient.bulk`), or *invoker* itself if it has none."""
    bulk = getattr(invoker, "bulk", None)
    return invoker if bulk is None else bulk()


def is_throttled(invoker: object) -> bool:
    """Whether *invoker* says that the replicas throttle it."""
    return getattr(invoker, "is_throttled", False)


def has_long_links(invoker: object) -> bool:
    """Whether *invoker* says that its requests travel between distant sites."""
    return getattr(invoker, "has_long_links", False)


async def until_changed(invoker: Invoker, operation: bytes, answer: bytes) -> None:
    """Wait until the result of *operation* may differ from *answer*: by notification, or for one polling interval."""
    if isinstance(invoker, Notifier):
        await invoker.until_changed(operation, answer)
    else:
        await asyncio.sleep(POLL_SECONDS)
