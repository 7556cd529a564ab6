"""The clients whose commands wait (`blocking`), and whose turn it is when there is something.

Those who wait for the same stand in a line, and who came first is served first. One question to the cluster serves the
whole line. While nothing happens, the replicas keep the question, and nothing travels.

The replicas see to the order between the lines of several gateways (`redis.engine.lines`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Protocol

from quorate.errors import ClusterReplaced, OperationFailed, PermissionDenied, RequestFailed
from quorate.gateways.ports import POLL_SECONDS, Invoker, until_changed
from quorate.redis.engine.operation import Leave, Turn, encode_operation
from quorate.redis.gateway.blocking import Place
from quorate.redis.gateway.limits import GatewayLimits

_PAUSE: Final = 1.0
"""How long to wait after a question that failed. Probably the cluster does not answer at all."""
_BEHIND: Final = 0.5
"""How long those who come first have time to take what is there (`redis.engine.lines.PATIENCE_MILLISECONDS`). Then
the next ones try again."""
_LEAVE_SECONDS: Final = 5.0
_ABSENT: Final = 0.2
"""How long a line stays empty before the replicas are told. Many clients wait again at once."""


class Waiter(Protocol):
    """A client whose command waits."""

    @property
    def waits_since(self) -> int:
        """Since when it waits, in microseconds since 1970."""

    def try_again(self) -> asyncio.Future[bytes] | None:
        """Send the command again. None: it failed at once."""


class _Line:
    """The clients that wait for the same, the first one first."""

    def __init__(self) -> None:
        self.waiters: dict[Waiter, None] = {}
        self.task: asyncio.Task[None] | None = None


class WaitingRoom:
    """All lines of a gateway. There are never more lines than clients."""

    def __init__(
        self, limits: Callable[[], GatewayLimits], names: set[bytes], name_of: Callable[[bytes], bytes]
    ) -> None:
        self._limits = limits
        """The present limits. They follow the cluster's settings."""
        self._names = names
        """The names of all lines, for those who come anew."""
        self._name_of = name_of
        """Makes the name of a line from its question."""
        self._lines: dict[tuple[Invoker, Place], _Line] = {}

    def enter(self, waiter: Waiter, invoker: Invoker, place: Place) -> None:
        """Go to the end of the line. A client that stands in it already keeps its place."""
        line = self._lines.get((invoker, place))
        if line is None:
            self._lines[invoker, place] = line = _Line()
            line.task = asyncio.create_task(self._serve(line, invoker, place))
            self._names.add(self._name_of(place.question))
        line.waiters[waiter] = None

    def following(self, waiter: Waiter, invoker: Invoker, place: Place) -> int:
        """Since when the one waits who comes behind the first one. 0: there is none."""
        waiters = self._lines[invoker, place].waiters
        return next((other.waits_since for other in waiters if other is not waiter), 0)

    def leave(self, waiter: Waiter, invoker: Invoker, place: Place, *, is_served: bool) -> None:
        """Leave the line, with or without what it has waited for."""
        line = self._lines.get((invoker, place))
        if line is None or line.waiters.pop(waiter, waiter) is waiter or line.waiters:
            return
        del self._lines[invoker, place]
        self._names.discard(self._name_of(place.question))
        if line.task is not None:
            line.task.cancel()
        if place.keys and not is_served:  # otherwise the replicas know it
            asyncio.get_running_loop().call_later(_ABSENT, self._take_leave, invoker, place)

    def _take_leave(self, invoker: Invoker, place: Place) -> None:
        """Tell the replicas that nobody stands in the line, if that is still so."""
        name = self._name_of(place.question)
        if name not in self._names:
            with suppress(RequestFailed):
                leaving = invoker.submit(
                    encode_operation(Leave(name, place.database, list(place.keys))), _LEAVE_SECONDS
                )
                leaving.add_done_callback(lambda answer: answer.cancelled() or answer.exception())

    async def _serve(self, line: _Line, invoker: Invoker, place: Place) -> None:
        """Let the first one try whenever there is something. Ends when the last one leaves."""
        tried: bytes | None = None
        name = self._name_of(place.question)
        while line.waiters:
            question = place.ask(name, next(iter(line.waiters)).waits_since)
            answer = await self._ask(invoker, question)
            if answer == Turn.LATER and place.keys:
                if await self._changes(invoker, question, answer):
                    continue
            elif answer is not None and not place.promises(answer, tried):
                await until_changed(invoker, question, answer)
                continue
            trying = list(line.waiters) if place.is_for_all else [next(iter(line.waiters))]
            answers = [future for waiter in trying if (future := waiter.try_again()) is not None]
            if answers:
                await asyncio.wait(answers)
            is_shared_out = trying[0] not in line.waiters and not place.is_for_all
            tried = None if is_shared_out else answer  # there may be something for the next one too

    async def _changes(self, invoker: Invoker, question: bytes, answer: bytes) -> bool:
        """Wait until those before have taken something. Returns False if they take too long."""
        try:
            async with asyncio.timeout(_BEHIND):
                await until_changed(invoker, question, answer)
        except TimeoutError:
            return False
        return True

    async def _ask(self, invoker: Invoker, question: bytes) -> bytes | None:
        """The answer to a line's question. None: the command has to be tried without one. Either the user may not ask,
        and the command's error will say why. Or question or answer is too large for a message, and the line polls."""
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
