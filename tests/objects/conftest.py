"""A cluster of one replica without a network: what the object layer does, and nothing else."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from quorate.core.ports import Context
from quorate.objects.classes import NAMES, kind_of
from quorate.objects.opened import call_of_all, deletion, open_object, perform
from quorate.objects.served import Served
from quorate.services.objects import ObjectsService


@pytest.fixture(autouse=True)
def only_needed_versions_are_used(monkeypatch):
    """A newcomer is let in with the versions that the catalogue calls needed. So no test may come to use another."""
    switch, unforeseen = Served._switch, set()

    def checked(served, version):
        catalogue = served._catalogue
        needed = {"", catalogue.version}.union(*(one.needed_versions() for one in catalogue.classes.values()))
        unforeseen.update({version} - needed)
        return switch(served, version)

    monkeypatch.setattr(Served, "_switch", checked)
    yield
    assert not unforeseen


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


@pytest.fixture
def replica_of() -> Callable[..., Replica]:
    return Replica
