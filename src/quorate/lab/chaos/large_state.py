"""A large initial state for chaos, and a steady load of writes that are scattered over it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from hashlib import shake_128
from random import Random
from typing import Any, Final

from quorate.batteries import Dict
from quorate.client.aio import AsyncClient
from quorate.errors import QuorateError, RequestFailed
from quorate.lab.attack.callers import now
from quorate.lab.chaos.workload import Answer, BaseWorkload, Caller
from quorate.objects.proxy.opened import aio

ENTRY_BYTES: Final = 100
ENTRY_BYTES_MAX: Final = 256 << 10
_WRITER: Final = "entries"
_BURST_WRITES: Final = 16
_PAUSE_SECONDS: Final = 0.01
_IN_FLIGHT_MAX: Final = 512
_IN_FLIGHT_BYTES_MAX: Final = 1 << 20
_PROGRESS_STEPS: Final = 10


class DictCaller:
    """Reads and writes registers in a `quorate.Dict`, which every service of replicated classes has."""

    def __init__(self, client: AsyncClient, seconds: float) -> None:
        self._client = client
        self._seconds = seconds

    async def execute(self, operation: str) -> Answer:
        """Execute `read KEY` or `write KEY VALUE`."""
        verb, *arguments = operation.split(" ")
        entries: Any = self._client.open(Dict, "entries", timeout=self._seconds)
        return Answer(str(await aio(entries.get if verb == "read" else entries.set)(*arguments)))

    async def close(self) -> None:
        """Do nothing: the client belongs to its creator."""


class LargeState(BaseWorkload):
    """Writes *count* entries of *size* bytes, overwrites random ones during the run, and finally checks them all.

    Implements `course.Work`. Its operations are too many for the history, so it keeps only each entry's version.
    """

    records: Final = ()
    patient: Final = (_WRITER,)

    def __init__(self, caller: Caller, count: int, size: int, seed: int, report: Callable[[str], None]) -> None:
        super().__init__()
        self._caller = caller
        self._size = size
        self._report = report
        self._random = Random(f"entries {seed}")
        self._in_flight = min(_IN_FLIGHT_MAX, _IN_FLIGHT_BYTES_MAX // size)
        self._writes = 0
        self._acknowledged = [0] * count
        """The version of each entry's latest acknowledged write."""
        self._unacknowledged: dict[int, int] = {}
        """Maps the version of each write with an unknown outcome to its entry. It may take effect at any time."""
        self._wrong: list[int] = []
        self.problems: list[str] = []

    async def fill(self) -> None:
        """Write every entry once."""
        try:
            await self._visit_all(self._write, "written")
        except RequestFailed as error:
            raise QuorateError(f"the initial entries cannot be written: {error}") from error

    def start(self) -> None:
        """Start the writer."""
        self._callers.run([self._overwrite()])

    async def read_all(self) -> None:
        """Compare every entry with its latest write."""
        self._report(f"{self._writes - len(self._acknowledged):,} writes went to the initial entries")
        try:
            await self._visit_all(self._check, "checked")
        except RequestFailed as error:
            self.problems.append(f"the entries cannot be read: {error}")
        if self._wrong:
            self.problems.append(f"{len(self._wrong):,} entries have a wrong value, such as entry-{self._wrong[0]}")

    async def touch(self) -> None:
        """Make one more write."""
        await self._try_write(0)

    async def close(self) -> None:
        """Close the caller."""
        await self._caller.close()

    async def _overwrite(self) -> None:
        entries = range(len(self._acknowledged))
        while not self._callers.is_over:
            await self._visit(self._random.sample(entries, min(_BURST_WRITES, len(entries))), self._try_write)
            await asyncio.sleep(_PAUSE_SECONDS)

    async def _visit_all(self, action: Callable[[int], Awaitable[None]], verb: str) -> None:
        count = len(self._acknowledged)
        step = -(-count // _PROGRESS_STEPS)
        for first in range(0, count, step):
            end = min(first + step, count)
            await self._visit(range(first, end), action)
            self._report(f"{end:,} of {count:,} entries {verb}")

    async def _visit(self, entries: Sequence[int], action: Callable[[int], Awaitable[None]]) -> None:
        remaining = iter(entries)

        async def work() -> None:
            for entry in remaining:
                await action(entry)

        await asyncio.gather(*(work() for _ in entries[: self._in_flight]))

    async def _try_write(self, entry: int) -> None:
        invoked = now()
        with suppress(RequestFailed):
            await self._write(entry)
            self._callers.served[_WRITER] = invoked

    async def _write(self, entry: int) -> None:
        self._writes = version = self._writes + 1
        self._unacknowledged[version] = entry
        await self._caller.execute(f"write entry-{entry} {self._value(version)}")
        del self._unacknowledged[version]
        self._acknowledged[entry] = version

    async def _check(self, entry: int) -> None:
        found = (await self._caller.execute(f"read entry-{entry}")).result
        if found != self._value(self._acknowledged[entry]) and not any(
            written == entry and found == self._value(version) for version, written in self._unacknowledged.items()
        ):
            self._wrong.append(entry)

    def _value(self, version: int) -> str:
        """Pseudo-random text, so that no storage can deduplicate the values."""
        return shake_128(b"%d" % version).hexdigest(self._size // 2 + 1)[: self._size]
