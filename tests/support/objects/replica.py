"""A cluster of one replica without a network."""

from __future__ import annotations

import re
from pkgutil import iter_modules
from typing import Any

import quorate
from quorate.core.ports import Context
from quorate.messages.access import STATE_FORMAT
from quorate.objects.declaration.builtin_methods import NAMES
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.json_calls import NO_CLASSES, describe_error, encode_call
from quorate.objects.engine.service import ObjectsService
from quorate.objects.proxy.opened import call_of_all, deletion, open_object, perform
from quorate.objects.values import codec
from quorate.objects.wire.calls import Returned, decode_answer

PINNED_MODULES = (
    *("quorate.batteries", "quorate.errors", "quorate.objects.containers", "quorate.objects.hints"),
    *("quorate.objects.instances", "quorate.objects.model_input", "quorate.objects.upgrade"),
)
"""The only modules that results may name. A class that moves out of one has to keep its `__module__`."""
_MODULES = "|".join(module.name for module in iter_modules(quorate.__path__))
_PATH = re.compile(rf"quorate\.(?:{_MODULES})\b[\w.]*".encode())


def unpinned_paths(data: bytes) -> set[str]:
    """The internal paths in a reply or a stored value that would change if a file moved."""
    return {path for path in map(bytes.decode, _PATH.findall(data)) if not path.startswith(PINNED_MODULES)}


class Replica:
    """Satisfies `quorate.objects.proxy.opened.Cluster`."""

    state_format = STATE_FORMAT

    def __init__(self, *classes: type) -> None:
        self.class_infos = {info.name: info for info in map(class_info, classes)}
        self.service = ObjectsService(self.class_infos)
        self.time = 1_800_000_000_000_000
        self.number = 0
        self.prefixes: tuple[bytes, ...] = ()
        self.is_disk_full = False
        self.asked: list[str] = []

    def ask(self, operation: bytes, only_reads: bool) -> bytes:
        answer = self._answer(operation, only_reads)
        assert not (paths := unpinned_paths(answer)), f"a reply names {paths}"
        return answer

    def _answer(self, operation: bytes, only_reads: bool) -> bytes:
        if only_reads:
            answer = self.service.query(
                operation, Context(b"", 0, b"", 0, self.prefixes, state_format=self.state_format)
            )
            if answer is not None:
                self.asked.append("read")
                return answer
        self.number += 1
        self.time += 1
        self.asked.append("ordered")
        context = Context(b"c" * 32, self.time, b"s" * 32, self.number, self.prefixes, is_disk_full=self.is_disk_full)
        return self.service.execute(operation, context._replace(state_format=self.state_format))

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


def call_json(replica: Replica, cls: type, method: str, /, **arguments: Any) -> Any:
    """Call a method of the object "a" as the gateway does. Return its result, or its exception as JSON."""
    called = method if method.startswith("*") else f"{method}.json"
    told = decode_answer(replica.ask(encode_call(cls.__name__, "a", called, arguments), False))
    return codec.read(told.values[0], NO_CLASSES) if isinstance(told, Returned) else describe_error(told)
