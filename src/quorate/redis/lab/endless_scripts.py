"""The endless call of `quorate chaos` for Redis: a Lua script."""

from __future__ import annotations

from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Final

from quorate.admin.members import change_settings
from quorate.admin.watching import Options
from quorate.client.aio import AsyncClient
from quorate.lab.chaos.endless_calls import CALL_CPU_MS, TIMEOUT_SECONDS, EndlessCalls
from quorate.lab.chaos.plan import SMALL_WORK_MS
from quorate.redis.tools import redis_operation

_SCRIPT: Final = "while true do redis.call('INCR', KEYS[1]) end"


class EndlessScripts(EndlessCalls):
    """Runs a script that never ends between two increments of its counter."""

    mistakes = ()

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self._kinds = cycle([partial(self._in_write, _SCRIPT)])

    async def call(self) -> None:
        """Raise the budget of work for this call, as it would end the script before the limit does."""
        await change_settings(Options(self._folder), {"operation_work_ms": 5 * CALL_CPU_MS})
        await super().call()
        await change_settings(Options(self._folder), {"operation_work_ms": SMALL_WORK_MS})

    async def _call(self, client: AsyncClient, method: str) -> object:
        words = [b"INCR"] if method == "add" else [b"EVAL", method.encode(), b"1"]
        reply = await client.invoke(redis_operation([*words, b"chaos-counter"]), TIMEOUT_SECONDS)
        return int(reply[1:]) if reply.startswith(b":") else reply
