"""Wait queues ("lines") for clients in blocking commands (`blocking`).

Clients with the same wait condition share a FIFO queue, and one query to the cluster serves the whole queue. The
replicas hold that query until its answer changes, so waiting causes no traffic.

The replicas enforce the order among the queues of different gateways (`redis.engine.lines`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Protocol

from quorate.errors import ClusterReplaced, OperationFailed, PermissionDenied, RequestFailed
from quorate.gateways.ports import POLL_SECONDS, Invoker, until_changed
from quorate.redis.engine.operation import Leave, Turn, encode_operation
from quorate.redis.gateway.blocking import WaitCondition
from quorate.redis.gateway.limits import GatewayLimits

_PAUSE: Final = 1.0
"""Seconds to wait before retrying a failed query."""
_BEHIND: Final = 0.5
"""Seconds that earlier waiters get to pop before later ones retry (`redis.engine.lines.PATIENCE_MILLISECONDS`)."""
_LEAVE_SECONDS: Final = 5.0
_ABSENT: Final = 0.2
"""Seconds that a queue must stay empty before the replicas are told, since many clients block again at once."""


class Waiter(Protocol):
    """A blocked client."""

    @property
    def waits_since(self) -> int:
        """When the client blocked, in Unix microseconds."""

    def try_again(self) -> asyncio.Future[bytes] | None:
        """Retry the command. Return its future, or None if it failed at once."""


class _WaitQueue:
    """A FIFO queue of clients with the same wait condition."""

    def __init__(self) -> None:
        self.waiters: dict[Waiter, None] = {}
        self.task: asyncio.Task[None] | None = None


class WaitingRoom:
    """All wait queues of a gateway. There are never more queues than clients."""

    def __init__(
        self, limits: Callable[[], GatewayLimits], names: set[bytes], name_of: Callable[[bytes], bytes]
    ) -> None:
        self._limits = limits
        """Returns the gateway's current limits, which change with the cluster's settings."""
        self._names = names
        """The names of the non-empty queues, which new blocking commands check."""
        self._name_of = name_of
        """Derives a queue's name from its query."""
        self._lines: dict[tuple[Invoker, WaitCondition], _WaitQueue] = {}

    def enter(self, waiter: Waiter, invoker: Invoker, condition: WaitCondition) -> None:
        """Append *waiter* to its queue. If it is already there, it keeps its position."""
        line = self._lines.get((invoker, condition))
        if line is None:
            self._lines[invoker, condition] = line = _WaitQueue()
            line.task = asyncio.create_task(self._serve(line, invoker, condition))
            self._names.add(self._name_of(condition.question))
        line.waiters[waiter] = None

    def following(self, waiter: Waiter, invoker: Invoker, condition: WaitCondition) -> int:
        """Return when the first client in the queue other than *waiter* blocked, or 0 if there is none."""
        waiters = self._lines[invoker, condition].waiters
        return next((other.waits_since for other in waiters if other is not waiter), 0)

    def leave(self, waiter: Waiter, invoker: Invoker, condition: WaitCondition, *, is_served: bool) -> None:
        """Remove *waiter* from its queue. *is_served* tells whether it received data."""
        line = self._lines.get((invoker, condition))
        if line is None or line.waiters.pop(waiter, waiter) is waiter or line.waiters:
            return
        del self._lines[invoker, condition]
        self._names.discard(self._name_of(condition.question))
        if line.task is not None:
            line.task.cancel()
        if condition.keys and not is_served:  # otherwise the replicas know it
            asyncio.get_running_loop().call_later(_ABSENT, self._take_leave, invoker, condition)

    def _take_leave(self, invoker: Invoker, condition: WaitCondition) -> None:
        """Tell the replicas that the queue is empty, if it still is."""
        name = self._name_of(condition.question)
        if name not in self._names:
            with suppress(RequestFailed):
                leaving = invoker.submit(
                    encode_operation(Leave(name, condition.database, list(condition.keys))), _LEAVE_SECONDS
                )
                leaving.add_done_callback(lambda answer: answer.cancelled() or answer.exception())

    async def _serve(self, line: _WaitQueue, invoker: Invoker, condition: WaitCondition) -> None:
        """Retry the first waiter's command (all waiters', for XREAD) whenever there is data, until the queue is
        empty."""
        tried: bytes | None = None
        name = self._name_of(condition.question)
        while line.waiters:
            question = condition.ask(name, next(iter(line.waiters)).waits_since)
            answer = await self._ask(invoker, question)
            if answer == Turn.LATER and condition.keys:
                if await self._changes(invoker, question, answer):
                    continue
            elif answer is not None and not condition.promises(answer, tried):
                await until_changed(invoker, question, answer)
                continue
            trying = list(line.waiters) if condition.is_for_all else [next(iter(line.waiters))]
            answers = [future for waiter in trying if (future := waiter.try_again()) is not None]
            if answers:
                await asyncio.wait(answers)
            is_shared_out = trying[0] not in line.waiters and not condition.is_for_all
            tried = None if is_shared_out else answer  # the next waiter may be served too

    async def _changes(self, invoker: Invoker, question: bytes, answer: bytes) -> bool:
        """Wait for earlier waiters in other queues to pop. Return False on timeout."""
        try:
            async with asyncio.timeout(_BEHIND):
                await until_changed(invoker, question, answer)
        except TimeoutError:
            return False
        return True

    async def _ask(self, invoker: Invoker, question: bytes) -> bytes | None:
        """Run a queue's query. Return its answer, or None if the command should be retried without one.

        That happens if permission is denied, which the command's error will explain, or if the query or its answer is
        too large for a message, in which case the queue falls back to polling.
        """
        while len(question) <= self._limits().message_bytes:
            try:
                return await invoker.submit(question, self._limits().answer_seconds, only_reads=True)
            except (PermissionDenied, ClusterReplaced):
                return None
            except OperationFailed:
                break
            except RequestFailed:
                await asyncio.sleep(_PAUSE)
        await asyncio.sleep(POLL_SECONDS)
        return None
