"""GUARD-5: a user's code has the same recursion limit on the fast path as in `objects.engine.execution`, wherever it
runs."""

from dataclasses import dataclass
from enum import Enum
from typing import Any

import msgspec
import pytest

import quorate
from quorate.contract.nesting import call_nested
from quorate.core.ports import Context
from quorate.objects.declaration.classes import class_info
from quorate.objects.determinism.module_values import ModuleValues
from quorate.objects.engine.service import ObjectsService
from quorate.objects.values import codec
from quorate.objects.wire.calls import WITH_TYPES, Call, RaisedWithTypes, decode_answer, encode_plain
from support.needs import needs_native

pytestmark = needs_native
LIMITS = set()
note, forget = LIMITS.add, LIMITS.clear  # a visible change would fail the call
RETURNED_NONE = b"\x92\x02\x91\xc0"


def note_limit(depth=0):
    try:
        note_limit(depth + 1)
    except RecursionError:
        note(depth)


@dataclass
class Validated:
    def __post_init__(self):
        note_limit()


class Constructed(msgspec.Struct):
    def __post_init__(self):
        note_limit()


@dataclass(frozen=True)
class Hashed:
    def __hash__(self):
        note_limit()
        return 1


class Key(Enum):
    ONE = 1

    def __hash__(self):
        note_limit()
        return 1


@dataclass(slots=True)
class Delegating:
    def __getattr__(self, name):
        note_limit()
        raise AttributeError(name)


@dataclass
class Copied:
    def __deepcopy__(self, memo):
        note_limit()
        return Copied()


def store_of(hint, make):
    """A class that keeps, takes, returns and raises values of one annotation."""
    default = make()

    class Store:
        field: hint | None = None
        entries: quorate.Map[int, hint] = quorate.Map()

        def argument(self, value: hint) -> None:
            pass

        def default_argument(self, value: Any = default) -> None:
            pass

        def set_field(self) -> None:
            self.field = make()

        def set_entry(self) -> None:
            self.entries[1] = make()

        @quorate.reads
        def get_entry(self) -> None:
            self.entries.get(1)

        def result(self) -> hint:
            return make()

        def exception(self) -> None:
            raise ValueError(make())

    return quorate.replicated(Store)


@pytest.mark.parametrize(
    "method", ["argument", "default_argument", "set_field", "set_entry", "get_entry", "result", "exception"]
)
@pytest.mark.parametrize(
    ("hint", "make"),
    [
        *((cls, cls) for cls in (Validated, Constructed, Delegating, Copied)),
        (set[Hashed], lambda: {Hashed()}),
        (dict[Key, int], lambda: {Key.ONE: 1}),
    ],
)
def test_guard_5_hooks_of_values_have_one_recursion_limit(hint, make, method, monkeypatch):
    info, context = class_info(store_of(hint, make)), Context(b"c" * 32, 1, b"", 1)
    monkeypatch.setattr(info, "module_values", ModuleValues([]))  # then the fast path also reports exceptions

    def operation(name):
        arguments = codec.write({"value": make()} if name == "argument" else {})
        return encode_plain([WITH_TYPES, Call(info.name, "a", name, msgspec.Raw(arguments))])

    def run(path):
        service, repeated = ObjectsService({info.name: info}), operation(method)
        assert service.execute(operation("set_entry"), context) == RETURNED_NONE
        forget()
        return [call_nested(getattr(service, path), repeated, context) for _ in range(2)], set(LIMITS)

    run("slow_path")  # from Python 3.13 on, a constructor takes one more frame once its call is specialised
    assert run("execute") == run("slow_path")


class Reopening(msgspec.Struct):
    def __post_init__(self):
        quorate.open_object(Cycle, "a")


@quorate.replicated
class Cycle:
    field: Reopening | None = None

    def fill(self) -> None:
        self.field = Reopening()


def test_a_hook_that_opens_its_own_object_does_not_recurse_without_end():
    service, context = ObjectsService({"Cycle": class_info(Cycle)}), Context(b"c" * 32, 1, b"", 1)
    fill = encode_plain([WITH_TYPES, Call("Cycle", "a", "fill", msgspec.Raw(b"\x80"))])
    assert service.execute(fill, context) == RETURNED_NONE
    assert isinstance(decode_answer(service.execute(fill, context)), RaisedWithTypes)
