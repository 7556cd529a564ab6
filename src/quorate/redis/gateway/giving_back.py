"""Puts back what a blocking command has popped for a client that is gone. The gateway has the only copy."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from quorate.errors import RequestFailed

Send = Callable[[list[bytes]], Awaitable[bytes]]

_DESPITE_MAXMEMORY: Final = b"#!lua flags=allow-oom\nreturn redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"
_PAUSE_SECONDS: Final = 1.0
_ATTEMPTS: Final = 3600
_tasks: Final[set[asyncio.Task[None]]] = set()
"""The event loop holds only weak references."""


def give_back(commands: list[list[bytes]], send: Send, when_lost: Callable[[], None]) -> None:
    """Have the commands of `Taking.giving_back` executed, in order and in the background. The first is sent at once,
    before what other clients send next."""

    async def run(answer: Awaitable[bytes] | None) -> None:
        for command in commands:
            if not await _insist(command, send, answer):
                when_lost()
            answer = None

    first = None
    with suppress(RequestFailed):  # it was not sent, so the task does that
        first = send(commands[0])
    task = asyncio.create_task(run(first))
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)


async def _insist(command: list[bytes], send: Send, answer: Awaitable[bytes] | None) -> bool:
    """Whether the command was executed; *answer* is given if it is on its way. A refusal may pass, as other workers
    free memory. After a failure the outcome may be unknown, and a repetition could make two jobs of one."""
    name, key, *words = command
    with suppress(RequestFailed):
        for _ in range(_ATTEMPTS):
            result, answer = await (answer or send(command)), None
            if result.startswith(b"-OOM"):
                result = await send([b"EVAL", _DESPITE_MAXMEMORY, b"1", key, name, *words])
            if not result.startswith(b"-"):
                return True
            if result.startswith(b"-WRONGTYPE"):
                break
            await asyncio.sleep(_PAUSE_SECONDS)
    return False
