"""Calls that never end. The replicas must drop each one, answer its neighbours, and keep none of its changes."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorate.client.aio import AsyncClient, connect
from quorate.errors import CallAborted
from quorate.lab.chaos.workload import BaseWorkload
from quorate.objects.calls import Call, Returned, decode_answer, encode_plain

CALL_CPU_MS: Final = 1000
SOURCE: Final = b"""

import quorate as _quorate


@_quorate.replicated
class ChaosCounter:
    count: int = 0

    def add(self) -> int:
        self.count += 1
        return self.count

    def add_forever(self) -> None:
        while True:
            self.add()
"""
"""Appended to the copy of the user's module, since replicas never interrupt Quorate's own code."""
_TIMEOUT_SECONDS: Final = 170.0


class EndlessCalls(BaseWorkload):
    """Implements `course.Work`. No other caller may use the client in *folder*, as the replicas suspend it."""

    records: Final = ()
    patient: Final = ()

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self._folder = folder
        self._count = 0
        self.problems: list[str] = []

    def start(self) -> None:
        """Do nothing: the plan says when to `call`."""

    async def touch(self) -> None:
        """Do nothing: another workload advances the log."""

    async def close(self) -> None:
        """Do nothing: each call has its own connection."""

    async def call(self) -> None:
        """Make an endless call between two healthy ones, and check all three."""
        before, endless, after = await self._outcomes("add", "add_forever", "add")
        self.judge([endless], [before, after])

    async def read_all(self) -> None:
        """Check that no restart or restore has changed the count."""
        self.judge([], await self._outcomes("add"))

    def judge(self, endless: Sequence[object], healthy: Sequence[object]) -> None:
        """Check the results or exceptions of concurrent calls."""
        self.problems += (f"an endless call ended with {one!r}" for one in endless if not isinstance(one, CallAborted))
        expected = list(range(self._count + 1, self._count + 1 + len(healthy)))
        self._count += len(healthy)
        if any(count not in healthy for count in expected):
            self.problems.append(f"the counter of the endless calls answered {healthy}, not {expected}")

    async def _outcomes(self, *methods: str) -> list[object]:
        async with connect(self._folder, wait_seconds=0) as client:
            return await asyncio.gather(*(_call(client, method) for method in methods), return_exceptions=True)


async def _call(client: AsyncClient, method: str) -> object:
    operation = encode_plain([Call("ChaosCounter", "counter", method, msgspec.Raw(encode_plain([])))])
    answer = decode_answer(await client.invoke(operation, _TIMEOUT_SECONDS))
    return msgspec.msgpack.decode(answer.values[0]) if isinstance(answer, Returned) else answer
