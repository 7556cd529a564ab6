"""Calls that never end. The replicas must drop each one, answer its neighbours, and keep none of its changes."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import cycle
from pathlib import Path
from random import Random
from typing import Final

import msgspec

from quorate.client.aio import AsyncClient, connect
from quorate.errors import CallAborted
from quorate.lab.chaos.workload import BaseWorkload
from quorate.objects.calls import Call, Returned, decode_answer, encode_plain
from quorate.objects.penalties import RESUME

CALL_CPU_MS: Final = 1000
SOURCE: Final = b"""

import quorate as _quorate

_chaos_cache = {"step": 1}


def _chaos_refresh(work):
    _chaos_cache["step"] = 0
    work()
    _chaos_cache["step"] = 1


def _chaos_loop():
    while True:
        pass


@_quorate.replicated
class ChaosCounter:
    count: int = 0

    def add(self) -> int:
        self.count += _chaos_cache["step"]
        return self.count

    def add_forever(self) -> None:
        while True:
            self.add()

    def loop_in_cache(self) -> None:
        _chaos_refresh(_chaos_loop)

    def loop_in_c(self) -> None:
        _chaos_refresh(lambda: sum(range(10**15)))

    def allocate(self) -> None:
        _chaos_refresh(lambda: [0] * 10**17)

    @_quorate.reads
    def read_forever(self) -> None:
        _chaos_refresh(_chaos_loop)
"""
"""Appended to the copy of the user's module, since replicas never interrupt Quorate's own code. A process that goes on
after an interrupt has a torn cache, and counts wrongly."""
_IN_C, _READ = "loop_in_c", "read_forever"
METHODS: Final = ("add_forever", "loop_in_cache", "allocate", _READ, _IN_C)
_TIMEOUT_SECONDS: Final = 170.0


class EndlessCalls(BaseWorkload):
    """Implements `course.Work`. *folder* is an administrator's client. Only the native extension *ends_c_code*."""

    records: Final = ()
    patient: Final = ()

    def __init__(self, folder: Path, seed: int = 0, *, ends_c_code: bool = False) -> None:
        super().__init__()
        methods = [one for one in METHODS if ends_c_code or one != _IN_C]
        self._methods = cycle(Random(f"endless calls {seed}").sample(methods, len(methods)))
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
        if (method := next(self._methods)) == _READ:  # behind a write it would be ordered at once
            before, endless, after = [(await self._outcomes(one))[0] for one in ("add", method, "add")]
        else:
            before, endless, after = await self._outcomes("add", method, "add")
        self.judge([endless], [before, after])
        await self._outcomes(RESUME.name)  # or the replicas would refuse the next one without running it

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
    answer = decode_answer(await client.ask_later(operation, method == _READ, _TIMEOUT_SECONDS))
    return msgspec.msgpack.decode(answer.values[0]) if isinstance(answer, Returned) else answer
