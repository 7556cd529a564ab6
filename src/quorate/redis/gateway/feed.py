"""Brings published messages from the cluster to the clients of the gateway that subscribed (`listening`)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from quorate.errors import MalformedMessage, RequestFailed
from quorate.gateways.ports import Invoker, until_changed
from quorate.redis.engine.operation import Heard, decode_heard
from quorate.redis.gateway.listening import Audience
from quorate.redis.gateway.operations import encode_question_for_messages

_PAUSE: Final = 1.0
"""How long to wait after a question that failed: the cluster does not answer, or this user may not ask."""


class Feed:
    """The messages for the subscribers of one user, in the order in which the cluster executed PUBLISH."""

    def __init__(
        self,
        invoker: Invoker,
        audience: Audience,
        answer_seconds: float | None,
        send: Callable[[int, bytes], None],
        lose: Callable[[int], None],
    ) -> None:
        self._invoker = invoker
        self._audience = audience
        self._answer_seconds = answer_seconds
        self._send = send
        """Sends bytes to the client with this number."""
        self._lose = lose
        """Closes the connection of the client with this number, because it has missed messages."""
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Begin to fetch messages, if that is not done yet. It ends by itself when nobody subscribes any more."""
        if self._audience and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._run())

    def stop(self) -> None:
        """Fetch no more."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        position: int | None = None
        while self._audience:
            position = self._audience.position() if position is None else position
            question = encode_question_for_messages(position)
            try:
                answer = await self._invoker.submit(question, self._answer_seconds, only_reads=True)
                heard = decode_heard(answer)
            except (RequestFailed, MalformedMessage):
                await asyncio.sleep(_PAUSE)
                continue
            self._pass_on(heard)
            if heard.position == position:
                await until_changed(self._invoker, question, answer)
            position = heard.position

    def _pass_on(self, heard: Heard) -> None:
        if heard.are_missing:
            # They connect again, and know that they missed some. redis-server closes slow subscribers too.
            for number in self._audience.sessions():
                self._lose(number)
        for message in heard.messages:
            for number, output in list(self._audience.deliveries(message)):
                self._send(number, output)
