"""A cluster of one replica without a network."""

from __future__ import annotations

from typing import Any

from quorate.core.ports import Context
from quorate.objects.classes import NAMES, kind_of
from quorate.objects.opened import call_of_all, deletion, open_object, perform
from quorate.services.objects import ObjectsService


class Replica:
    """Satisfies `quorate.objects.opened.Cluster`."""

    def __init__(self, *classes: type) -> None:
        self.kinds = {kind.name: kind for kind in map(kind_of, classes)}
        self.service = ObjectsService(self.kinds)
        self.time = 1_800_000_000_000_000
        self.number = 0
        self.prefixes: tuple[bytes, ...] = ()
        self.asked: list[str] = []

    def ask(self, operation: bytes, only_reads: bool) -> bytes:
        if only_reads:
            answer = self.service.query(operation, Context(b"", 0, b"", 0, self.prefixes))
            if answer is not None:
                self.asked.append("read")
                return answer
        self.number += 1
        self.time += 1
        self.asked.append("ordered")
        context = Context(b"c" * 32, self.time, b"s" * 32, self.number, self.prefixes)
        return self.service.execute(operation, context)

    async def ask_later(self, operation: bytes, only_reads: bool) -> bytes:
        return self.ask(operation, only_reads)

    def open(self, cls: type, name: str) -> Any:
        return open_object(cls, name, self)

    def names(self, cls: type, after: str | None = None, count: int = 1000) -> Any:
        return self.together(call_of_all(cls, self, "", NAMES, (after, count)))[0]

    def delete(self, opened: object) -> Any:
        return self.together(deletion(opened))[0]

    def together(self, *calls: Any) -> list[Any]:
        return perform(calls, self.ask)
