"""Follows a `quorate.Log` page by page, by watching the call that reads the next one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, Self, TypeVar

from quorate.objects.containers import Cursor
from quorate.objects.proxy.opened import call

_Items = TypeVar("_Items")


class Tail(Generic[_Items]):
    """The iterator that `tail` returns. Like a watch, it stays usable after a timeout or a cancellation."""

    def __init__(
        self,
        watch: Callable[[Any], Any],
        method: Callable[..., tuple[_Items, Cursor]],
        cursor: Cursor | None,
        arguments: tuple[Any, ...],
    ) -> None:
        self._watch_from: Callable[[Cursor | None], Any] = lambda start: watch(call(method, start, *arguments))
        self._cursor, self._pages = cursor, self._watch_from(cursor)

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> tuple[_Items, Cursor]:
        while not self._advances(*(page := next(self._pages))):
            pass
        return page  # type: ignore[no-any-return]

    async def __anext__(self) -> tuple[_Items, Cursor]:
        while not self._advances(*(page := await anext(self._pages))):
            pass
        return page  # type: ignore[no-any-return]

    def _advances(self, _: _Items, cursor: Cursor) -> bool:
        if cursor == self._cursor:
            return False
        self._cursor, self._pages = cursor, self._watch_from(cursor)
        return True
