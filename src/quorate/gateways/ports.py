"""What a gateway needs from the client that it uses. `AsyncClient` has all of it."""

from __future__ import annotations

import asyncio
from typing import Final, Protocol, runtime_checkable

POLL_SECONDS: Final = 0.5
"""How often a gateway asks whether an answer has changed, if its client cannot tell."""


class Invoker(Protocol):
    """Has operations executed by the cluster. The client of `quorate.connect` is one."""

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """Start *operation*. Its result comes with the future, within *timeout* seconds if that is given.

        With *only_reads* it need not be ordered. It still sees everything that was answered before.

        Any number of operations may be in progress, and they may be executed in any order. The future fails with a
        `RequestFailed`. It is a `RequestTimeout` if the outcome is unknown, and another one if it is known.
        """


@runtime_checkable
class Notifier(Protocol):
    """An Invoker that can tell when an answer has changed."""

    async def until_changed(self, operation: bytes, answer: bytes) -> None:
        """Return when *operation*, which only reads, probably has another answer than *answer*."""


def bulk_of(invoker: Invoker) -> Invoker:
    """The client for heavy connections (`AsyncClient.bulk`), if *invoker* has one."""
    bulk = getattr(invoker, "bulk", None)
    return invoker if bulk is None else bulk()


def is_throttled(invoker: object) -> bool:
    """Whether *invoker* says that the replicas throttle it."""
    return getattr(invoker, "is_throttled", False)


async def until_changed(invoker: Invoker, operation: bytes, answer: bytes) -> None:
    """Return when it is time to ask again, since *operation* may have another answer by now."""
    if isinstance(invoker, Notifier):
        await invoker.until_changed(operation, answer)
    else:
        await asyncio.sleep(POLL_SECONDS)
