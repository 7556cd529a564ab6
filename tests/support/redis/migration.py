"""Moves data from a real redis-server into the service."""

from __future__ import annotations

import asyncio
from typing import Any

from quorate.redis import rdb
from quorate.redis.migration.comparing import Comparison, compare_all
from quorate.redis.migration.reading import Reading
from quorate.redis.migration.server import ServerEndpoint, TlsFiles, parse_url
from quorate.redis.migration.writing import write_all

IN_2050 = 2_524_608_000_000


class Service:
    """Satisfies `Invoker` with a service of this process."""

    def __init__(self, subject: Any) -> None:
        self._subject = subject

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        result = asyncio.get_running_loop().create_future()
        self._subject.asked += 1
        result.set_result(self._subject.service.execute(operation, self._subject.context()))
        return result


def nothing(keys: int, done: float) -> None:
    """Nobody wants to know how far it is."""


def server(port: int) -> ServerEndpoint:
    return ServerEndpoint(parse_url(f"redis://127.0.0.1:{port}"), TlsFiles())


async def move(origin: Any, target: Any, skipped: list[rdb.Skipped] | None = None) -> Comparison:
    reading = await Reading("origin", origin).for_target(target)
    await write_all(reading if skipped is None else reading._replace(skip=skipped.append), target, nothing)
    return await compare_all(reading._replace(skip=lambda _: None), target, nothing)
