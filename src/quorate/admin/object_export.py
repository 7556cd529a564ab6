"""Writes all replicated objects as JSON Lines, a page at a time, for `quorate objects export`."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, BinaryIO, Final

import msgspec

from quorate.client.aio import AsyncClient
from quorate.core.quorum import quorums_of
from quorate.errors import OperationFailed, RequestFailed
from quorate.monitor.answers import Answer
from quorate.monitor.survey import ask_all_uncached
from quorate.objects.declaration.builtin_methods import NAMES
from quorate.objects.engine.inspection import CLASSES, PAGE_DEFAULT, PAGE_MAX, SHOW
from quorate.objects.engine.json_calls import NO_CLASSES, describe_error
from quorate.objects.values import codec
from quorate.objects.values.display import as_exported
from quorate.objects.wire.calls import WITH_TYPES, Call, RaisedWithFrames, Returned, decode_answer, encode_plain

_OBJECTS_PER_READ: Final = 100
_RESTARTS_MAX: Final = 3
"""How often a listing begins again because a client has deleted the place at which it was."""
_SETTLING_TRIES: Final = 10
_SETTLING_SECONDS: Final = 0.05
USE_A_COPY: Final = "export from a private copy, which `quorate restore --before` makes"


class _Gone(RequestFailed):
    """An object, or the place of a cursor, has been deleted."""


class Export:
    """Writes a line for each object, and one for each entry of its containers. *ask* executes a read-only operation.
    *progress* gets the fraction that is done."""

    def __init__(
        self, ask: Callable[[bytes], Awaitable[bytes]], file: BinaryIO, progress: Callable[[float], None]
    ) -> None:
        self._ask, self._file, self._progress = ask, file, progress
        self.objects = self.entries = 0
        self._total = 1

    async def run(self) -> None:
        """Write everything. Raises RequestFailed."""
        (classes,) = await self._read(_call("", "", CLASSES.name))
        self._total = max(1, sum(one["objects"] or 0 for one in classes))
        for kind in (one["name"] for one in classes if one["objects"] != 0):
            await self._write_class(kind)

    async def _write_class(self, kind: str) -> None:
        async def write_page(after: str | None) -> str | None:
            (names,) = await self._read(_call(kind, "", NAMES, after=after, count=_OBJECTS_PER_READ))
            await self._write_objects(kind, names)
            return names[-1] if len(names) == _OBJECTS_PER_READ else None

        await _each_page(write_page, f"the list of {kind}")

    async def _write_objects(self, kind: str, names: list[str]) -> None:
        """Read small objects together. If one of them is large or gone, the others are read without it."""
        if len(names) == 1:
            with suppress(_Gone):
                await self._write_object(kind, names[0], await self._show(kind, names[0], None, None))
            return
        try:
            views = await self._read(*(_show_call(kind, name, None, None, PAGE_DEFAULT) for name in names))
        except (_Gone, OperationFailed):
            for half in (names[: len(names) // 2], names[len(names) // 2 :]):
                await self._write_objects(kind, half)
            return
        for name, view in zip(names, views, strict=True):
            with suppress(_Gone):
                whole = view if view["has_all_timers"] else await self._show(kind, name, None, None)
                await self._write_object(kind, name, whole)

    async def _write_object(self, kind: str, name: str, view: dict[str, Any]) -> None:
        counts = {field: page["count"] for field, page in view["containers"].items()}
        self._write(kind, name, view | {"containers": counts})
        written = 0

        async def write_page(cursor: str | None) -> str | None:
            nonlocal written
            page = first_pages.pop(field, None) or (await self._show(kind, name, field, cursor))["containers"][field]
            for key, value in page["entries"]:
                self._write(kind, name, {"field": field, "key": key, "value": value})
            self.entries, written = self.entries + len(page["entries"]), written + len(page["entries"])
            self._progress((self.objects + written / max(1, written, sum(counts.values()))) / self._total)
            return page["cursor"]  # type: ignore[no-any-return]

        first_pages = view["containers"]
        for field in counts:
            await _each_page(write_page, f"{kind} {name!r}, field {field},")
        self.objects += 1
        self._progress(self.objects / self._total)

    async def _show(self, kind: str, name: str, field: str | None, cursor: str | None) -> Any:
        """Read the largest page that fits into a reply."""
        limit = PAGE_MAX
        while True:
            try:
                return (await self._read(_show_call(kind, name, field, cursor, limit)))[0]
            except OperationFailed as error:
                if not (limit := limit // 10):
                    raise OperationFailed(f"{kind} {name!r} cannot be exported: {error}") from None

    async def _read(self, *calls: Call) -> list[Any]:
        answer = decode_answer(await self._ask(encode_plain([WITH_TYPES, *calls])))
        if isinstance(answer, Returned):
            return [codec.read(one, NO_CLASSES) for one in answer.values]
        if not isinstance(answer, RaisedWithFrames):
            raise RequestFailed(f"the replicas could not read the call: {answer.kind}")
        error = describe_error(answer)
        raise (_Gone if error["type"] == LookupError.__name__ else RequestFailed)(error["message"])

    def _write(self, kind: str, name: str, members: dict[str, Any]) -> None:
        try:
            line = {"class": kind, "name": name, **as_exported(members)}
        except ValueError:
            raise RequestFailed(f"a value of {kind} {name!r} has too many parts: keep them in a Map or Log") from None
        self._file.write(json.dumps(line).encode() + b"\n")


async def _each_page(write_page: Callable[[str | None], Awaitable[str | None]], title: str) -> None:
    """Call *write_page* with each cursor that it returns, beginning with None."""
    cursor, restarts = None, 0
    while True:
        try:
            if (cursor := await write_page(cursor)) is None:
                return
        except _Gone:
            if cursor is None:
                raise
            if (restarts := restarts + 1) > _RESTARTS_MAX:
                raise RequestFailed(f"{title} changes faster than it can be read: {USE_A_COPY}") from None
            cursor = None


def _call(kind: str, name: str, method: str, **arguments: Any) -> Call:
    return Call(kind, name, method, msgspec.Raw(codec.write(arguments)))


def _show_call(kind: str, name: str, field: str | None, cursor: str | None, limit: int) -> Call:
    return _call(kind, name, SHOW.name, field=field, cursor=cursor, limit=limit)


async def is_unchanged_during(client: AsyncClient, timeout: float, work: Callable[[], Awaitable[None]]) -> bool:
    """Run *work*, and return whether a quorum of replicas was in one state and wrote nothing meanwhile. Each result
    that the work has read is confirmed by a correct one of them, so all results are of that state."""
    quorum = quorums_of(client.configuration.replica_count).quorum
    for _ in range(_SETTLING_TRIES):
        before = await _reports(client, timeout)
        if _largest_group(list(before.values())) >= quorum:
            break
        await asyncio.sleep(_SETTLING_SECONDS)
    await work()
    after = await _reports(client, timeout)
    return _largest_group([one for mark, one in before.items() if mark in after]) >= quorum


async def _reports(client: AsyncClient, timeout: float) -> dict[tuple[int, str], Answer]:
    answers = enumerate(await ask_all_uncached(client, timeout))
    return {(at, one.last_write): one for at, one in answers if isinstance(one, Answer) and one.last_write}


def _largest_group(reports: list[Answer]) -> int:
    return max(Counter(one.last_executed for one in reports).values(), default=0)
