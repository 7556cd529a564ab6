"""Delivers published messages from the cluster to the gateway's subscribers (`listening`)."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable
from typing import Final

from quorate.errors import ClusterReplaced, MalformedMessage, OperationFailed, PermissionDenied, RequestFailed
from quorate.gateways.ports import Invoker, until_changed
from quorate.redis.engine.operation import Forgotten, Heard, decode_heard
from quorate.redis.gateway.listening import Audience
from quorate.redis.gateway.operations import encode_question_for_messages

_PAUSE: Final = 1.0
"""Seconds to wait before retrying a failed query."""
_GATHERED_BYTES: Final = 4 << 20


class Feed:
    """Fetches messages for one user's subscribers, in the order in which the cluster executed PUBLISH."""

    def __init__(
        self,
        invoker: Invoker,
        audience: Audience,
        answer_seconds: float | None,
        send: Callable[[int, bytes], None],
        lose: Callable[[int], None],
        carrier: Callable[[bytes], Invoker] | None = None,
    ) -> None:
        self._invoker = invoker
        self._audience = audience
        self._answer_seconds = answer_seconds
        self._send = send
        """Sends bytes to the client with this number."""
        self._lose = lose
        """Closes the connection of the client with this number, because it has missed messages."""
        self._carrier = carrier
        """Returns the invoker for a query whose answer is too large for one reply."""
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Start the fetch task unless it is running. It exits when there are no subscribers left."""
        if self._audience and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._run())

    def stop(self) -> None:
        """Cancel the fetch task."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        position: int | None = None
        while self._audience:
            position = self._audience.position() if position is None else position
            question = encode_question_for_messages(position)
            try:
                answer = await self._ask(question)
                heard = decode_heard(answer)
            except (RequestFailed, MalformedMessage) as failure:
                if isinstance(failure, PermissionDenied | ClusterReplaced):  # no further messages can arrive
                    for number in self._audience.sessions():
                        self._lose(number)
                await asyncio.sleep(_PAUSE)
                continue
            for number in self._who_missed(heard, position):
                self._lose(number)  # the disconnect signals the gap; redis-server drops slow subscribers too
            self._pass_on(heard)
            if heard.position == position:
                await until_changed(self._invoker, question, answer)
            position = heard.position

    async def _ask(self, question: bytes) -> bytes:
        try:
            return await self._invoker.submit(question, self._answer_seconds, only_reads=True)
        except OperationFailed:
            if self._carrier is None:
                raise
            return await self._carrier(question).submit(question, self._answer_seconds, only_reads=True)

    def _who_missed(self, heard: Heard, position: int) -> set[int]:
        if not heard.are_missing:
            return set()
        if heard.position < position:  # the cluster was restored from a backup, which invalidates positions
            return set(self._audience.sessions())
        anything = [Forgotten(b"", False, heard.position)]
        return self._audience.who_missed(anything if heard.forgotten is None else heard.forgotten)

    def _pass_on(self, heard: Heard) -> None:
        """Deliver messages to their subscribers, coalescing the writes to each client."""
        outputs: defaultdict[int, list[bytes]] = defaultdict(list)
        size = 0
        for message in heard.messages:
            for number, output in self._audience.deliveries(message):
                outputs[number].append(output)
                size += len(output)
            if size >= _GATHERED_BYTES or message is heard.messages[-1]:
                for number, parts in outputs.items():
                    self._send(number, b"".join(parts))
                outputs.clear()
                size = 0
