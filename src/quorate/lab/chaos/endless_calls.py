"""Calls that never end. The replicas must drop each one, answer its neighbours, and keep none of its changes.
A call that uses its machine or changes its module must fail alone."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import cycle
from pathlib import Path
from random import Random
from typing import Final

import msgspec

from quorate.client.aio import AsyncClient
from quorate.client.from_folder import connect
from quorate.errors import CallAborted
from quorate.lab.chaos.workload import BaseWorkload
from quorate.objects.wire.calls import Call, Returned, decode_answer, encode_plain

CALL_CPU_MS: Final = 1000
SOURCE: Final = b"""

import itertools as _itertools
import os as _os
import sched as _sched
import time as _time

import quorate as _quorate

_chaos_cache = {"step": 1}
_chaos_set = _chaos_cache.update  # or the replicas would see the change, and undo it
_chaos_numbers = _itertools.count()
_chaos_seen = []


class _ChaosTag:
    pass


def _chaos_refresh(work):
    _chaos_set(step=0)
    work()
    _chaos_set(step=1)


def _chaos_loop():
    while True:
        pass


@_quorate.replicated
class ChaosCounter:
    count: int = 0
    trap: int = 0

    def add(self) -> int:
        self.count += _chaos_cache["step"]
        return self.count

    def add_slowly(self) -> int:
        until = _os.times().user + 0.5  # half the limit on any machine, as a request has room for only a few calls
        while _os.times().user < until:
            sum(range(10**5))
        return self.add()

    def make_mistake(self, kind: str) -> str:
        self.add()
        return {
            "environment": lambda: _os.environ.get("HOME", ""),
            "file": lambda: open("/proc/self/stat").read(),
            "process": lambda: str(_os.getpid()),
            "sleep": lambda: str(_time.sleep(3600)),
            "id": lambda: str(id(self)),
            "hash": lambda: str(hash(_ChaosTag())),
            "repr": lambda: repr(_ChaosTag()),
            "iterator": lambda: str(next(_chaos_numbers)),
            "variable": lambda: str(_chaos_seen.append(self.count) or len(_chaos_seen)),
        }[kind]()

    def add_forever(self) -> None:
        while True:
            self.add()

    def loop_in_cache(self) -> None:
        _chaos_refresh(_chaos_loop)

    def loop_in_c(self) -> None:
        _chaos_refresh(lambda: sum(range(10**15)))

    def sleep_in_library(self) -> None:
        (scheduler := _sched.scheduler()).enter(3600, 0, int)
        _chaos_refresh(scheduler.run)

    def allocate(self) -> None:
        _chaos_refresh(lambda: [0] * 10**17)

    @_quorate.reads
    def read_forever(self) -> None:
        _chaos_refresh(_chaos_loop)

    @_quorate.reads
    def watched(self) -> None:
        if self.trap:
            _chaos_refresh(_chaos_loop)

    def set_trap(self) -> None:
        self.trap = self.count

    def remove_trap(self) -> None:
        self.trap = 0

    def set_timers(self) -> None:
        self.set_trap()
        _quorate.call_later(0, self.add)
        _quorate.call_later(0, self.fire, self.trap)
        _quorate.call_later(0, self.add)

    def fire(self, trap: int) -> None:
        if self.trap == trap:  # after the drop it fires again at the next upgrade, when replicas may be down
            self.add()
            _chaos_refresh(_chaos_loop)
"""
"""Added to the copy of the user's module, since replicas never interrupt Quorate's own code. A process that goes on
after an interrupt has a torn cache, and counts wrongly."""
_SLOW_CALLS: Final = 6
TIMEOUT_SECONDS: Final = 170.0
_Kind = Callable[[AsyncClient], Awaitable[None]]


class EndlessCalls(BaseWorkload):
    """Implements `course.Work`. *folder* is an administrator's client. Only the native extension *ends_c_code*."""

    records: Final = ()
    patient: Final = ()
    mistakes: tuple[str, ...] = (
        "environment",
        "file",
        "process",
        "sleep",
        "id",
        "hash",
        "repr",
        "iterator",
        "variable",
    )

    def __init__(self, folder: Path, seed: int = 0, *, ends_c_code: bool = False) -> None:
        super().__init__()
        methods = [
            "add_forever",
            "loop_in_cache",
            "sleep_in_library",
            "allocate",
            *(["loop_in_c"] if ends_c_code else []),
        ]
        kinds: list[_Kind] = [partial(self._in_write, method) for method in methods]
        kinds += self._in_read, self._in_watch, self._in_timer, self._in_many_calls
        self._kinds = cycle(Random(f"endless calls {seed}").sample(kinds, len(kinds)))
        self._folder = folder
        self._random = Random(f"mistakes {seed}")
        self._count = 0
        self.problems: list[str] = []

    def start(self) -> None:
        """Do nothing: the plan says when to `call`."""

    async def touch(self) -> None:
        """Do nothing: another workload advances the log."""

    async def close(self) -> None:
        """Do nothing: each call has its own connection."""

    async def call(self) -> None:
        """Make the next kind of endless call between healthy ones, and check them all."""
        async with connect(self._folder, wait_seconds=0) as client:
            await self._make_mistakes(client)
            await next(self._kinds)(client)
            await client.access.lift_penalties()  # or the replicas would refuse the next one without running it

    async def read_all(self) -> None:
        """Check that no restart or restore has changed the count."""
        async with connect(self._folder, wait_seconds=0) as client:
            await self._add(client)

    def judge(self, endless: Sequence[object], healthy: Sequence[object]) -> None:
        """Check the results or exceptions of concurrent calls."""
        self.problems += (f"an endless call ended with {one!r}" for one in endless if not isinstance(one, CallAborted))
        expected = list(range(self._count + 1, self._count + 1 + len(healthy)))
        self._count += len(healthy)
        if any(count not in healthy for count in expected):
            self.problems.append(f"the counter of the endless calls answered {healthy}, not {expected}")

    async def _make_mistakes(self, client: AsyncClient) -> None:
        for kind in self._random.sample(self.mistakes, len(self.mistakes) // 2):
            answer = await client.invoke(_operation("make_mistake", kind), TIMEOUT_SECONDS)
            if b"cannot" not in answer:
                self.problems.append(f"a call with the mistake `{kind}` was not refused: {answer!r}")
            await self._add(client)

    async def _in_write(self, method: str, client: AsyncClient) -> None:
        before, endless, after = await self._outcomes(client, "add", method, "add")
        self.judge([endless], [before, after])

    async def _in_read(self, client: AsyncClient) -> None:
        read = client.ask_later(_operation("read_forever"), True, TIMEOUT_SECONDS)
        self.judge(await asyncio.gather(read, return_exceptions=True), await self._outcomes(client, "add"))

    async def _in_watch(self, client: AsyncClient) -> None:
        await self._add(client)
        known = await client.ask_later(operation := _operation("watched"), True, TIMEOUT_SECONDS)
        watch = asyncio.create_task(asyncio.wait_for(client.next_answer(operation, known), TIMEOUT_SECONDS))
        await self._add(client)  # meanwhile the replicas get the watch
        await self._outcomes(client, "set_trap")
        self.judge(await asyncio.gather(watch, return_exceptions=True), await self._outcomes(client, "add"))
        await self._outcomes(client, "remove_trap")

    async def _in_timer(self, client: AsyncClient) -> None:
        await self._add(client)
        await self._outcomes(client, "set_timers")
        self._count += 2  # the endless timer's neighbours run before the next call
        await self._add(client)
        await self._outcomes(client, "remove_trap")

    async def _in_many_calls(self, client: AsyncClient) -> None:
        self.judge([], await self._outcomes(client, *["add_slowly"] * _SLOW_CALLS))

    async def _add(self, client: AsyncClient) -> None:
        self.judge([], await self._outcomes(client, "add"))

    async def _outcomes(self, client: AsyncClient, *methods: str) -> list[object]:
        return await asyncio.gather(*(self._call(client, method) for method in methods), return_exceptions=True)

    async def _call(self, client: AsyncClient, method: str) -> object:
        answer = decode_answer(await client.invoke(_operation(method), TIMEOUT_SECONDS))
        return msgspec.msgpack.decode(answer.values[0]) if isinstance(answer, Returned) else answer


def _operation(method: str, *arguments: str) -> bytes:
    return encode_plain([Call("ChaosCounter", "counter", method, msgspec.Raw(encode_plain(arguments)))])
