"""The Redis engine in place of a cluster, for callers that are tested without one."""

from __future__ import annotations

import asyncio
import time
from random import Random

from quorate.core.ports import Context
from quorate.errors import RequestTimeout
from quorate.redis.engine import RedisService
from quorate.redis.engine.operation import Transaction, decode_operation


class Engine:
    """Executes at once, or as a fault wants it."""

    def __init__(self, fault: str = "", share: float = 0.05) -> None:
        self.fault = fault
        self.share = share
        self.is_over = False
        """The faults, when the end is read."""
        self._service = RedisService()
        self._number = 0
        self._random = Random(3)

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        """For the gateway."""
        return asyncio.ensure_future(self.invoke(operation, timeout))

    async def invoke(self, operation: bytes, timeout: float | None = None) -> bytes:
        """For the library's door."""
        await asyncio.sleep(self._random.random() * 0.002)
        strikes = self.fault if self._random.random() < self.share and not self.is_over else ""
        if strikes == "timeout before":
            raise RequestTimeout("no reply")
        if strikes == "forget" and b"SET" in operation:
            return b"*1\r\n+OK\r\n" if isinstance(decode_operation(operation), Transaction) else b"+OK\r\n"
        if strikes == "twice":
            self._execute(operation)
        result = self._execute(operation)
        if strikes == "timeout after":
            raise RequestTimeout("no reply")
        await asyncio.sleep(self._random.random() * 0.002)
        return result

    def _execute(self, operation: bytes) -> bytes:
        self._number += 1
        now = time.time_ns() // 1000 + self._number
        return self._service.execute(operation, Context(b"c" * 32, now, self._number.to_bytes(32, "big"), self._number))
