"""Methods that compiled code calls, beside those that Python calls: equal answers and states, whatever is called."""

from __future__ import annotations

from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import msgspec
import pytest

import quorate
from quorate.contract.service import digest_of
from quorate.core.ports import Context
from quorate.objects.declaration.builtin_methods import DELETE, FIELDS
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.service import ObjectsService
from quorate.objects.values import codec
from quorate.objects.wire.calls import WITH_TYPES, Call, encode_plain
from support.needs import needs_native

pytestmark = needs_native

SEEDS = range(4)
OPERATIONS = 400


@quorate.replicated
class Desk:
    """Its methods do what methods may do, and what they may not."""

    number: int = 0
    text: str = ""
    tags: set[str] = set()  # noqa: RUF012 - how fields are declared

    def add(self, amount: int = 1) -> int:
        self.number += amount
        return self.number

    def tag(self, tag: str) -> set[str]:
        self.tags.add(tag)
        return self.tags

    def write(self, text: Any) -> str:
        self.text = text
        return self.text

    def draw(self) -> list[float]:
        self.number = quorate.random().randrange(100)
        return [quorate.random().random(), quorate.now().timestamp()]

    def fail(self) -> None:
        self.number = -1
        raise ValueError("no", self)

    def invent(self) -> None:
        self.colour = "red"

    def give(self) -> object:
        return self.add

    def named(self, *, text: str) -> str:
        return quorate.caller() + text

    @quorate.reads
    def look(self) -> tuple[int, str]:
        return self.number, self.text

    @quorate.reads
    def lie(self) -> None:
        self.number += 1


@quorate.replicated
class Counter:
    """Nothing but fields that compiled code reads and writes by itself."""

    number: int = 0
    name: str = ""
    data: bytes = b""

    def add(self, amount: int = 1) -> int:
        self.number += amount
        return self.number

    def describe(self, name: str, data: bytes) -> bytes:
        self.name, self.data = name, data
        return self.data

    def spoil(self) -> None:
        self.number = {1}  # type: ignore[assignment]

    def mix_up(self) -> None:
        self.name = self.data  # type: ignore[assignment]

    def tell(self) -> None:
        self.number = True

    def grow(self) -> None:
        self.number *= 3

    def slip_in(self) -> None:
        vars(self).update(number=3, colour="red")

    def count_all(self) -> int:
        Counter.number += 1
        return Counter.number

    def lose(self) -> None:
        del self.data

    def draw(self) -> int:
        try:
            self.number += 1
            self.number += quorate.random().randrange(100)
        except BaseException:  # noqa: BLE001
            self.name = "caught"
        return self.number

    def give(self) -> object:
        return {self.name, (self.data, 2**70)}

    def write(self, text: str) -> None:
        quorate.open_object(Counter, "a").name = text

    def fail(self) -> None:
        self.number = -1
        raise ValueError("no", self)

    @quorate.reads
    def lie(self) -> None:
        self.number += 1


CALLS: list[tuple[str, tuple[object, ...]]] = [
    *(("add", (5,)), ("add", ()), ("add", ("five",)), ("add", (1, 2)), ("add", (2**63 - 1,)), ("tag", ("b",))),
    *(("tag", ("a",)), ("write", ("straße",)), ("write", (7,)), ("draw", ()), ("fail", ()), ("invent", ())),
    *(("give", ()), ("named", ("x",)), ("look", ()), ("lie", ()), ("spoil", ()), ("nothing", ())),
    *(("add", (-40,)), ("add", (True,)), ("add", (2.0,)), ("add", (2**64 - 1,)), ("describe", ("x" * 40, b"y" * 300))),
    *(
        ("describe", ("x", "y")),
        ("describe", ("x",)),
        ("mix_up", ()),
        ("tell", ()),
        ("grow", ()),
        ("lose", ()),
        ("slip_in", ()),
        ("count_all", ()),
    ),
    *((DELETE, ()), (FIELDS, ())),
]


def call(kind, name, method, arguments):
    known = class_info(Counter if kind == "Counter" else Desk).methods.get(method)
    bound = dict(zip([*(known.types if known else ()), "more"], arguments, strict=False))
    return Call(f"tests:{kind}", name, method, msgspec.Raw(codec.write(bound)))


def service(is_compiled: bool) -> ObjectsService:
    infos = {info.name: info for info in map(class_info, (Desk, Counter, Diver))}
    with patch("quorate.objects.engine.service.native", SimpleNamespace(is_used=is_compiled)):
        return ObjectsService(infos)


@pytest.mark.parametrize("seed", SEEDS)
def test_both_give_the_same(seed: int) -> None:
    random, both, checkpoint = Random(seed), [service(True), service(False)], 0
    for number in range(OPERATIONS):
        calls = []
        for _ in range(random.choice([1, 1, 1, 2])):
            (method, arguments), kind = random.choice(CALLS), random.choice(["Desk", "Counter", "Counter", "Chair"])
            name = random.choice(["a", "b", "c", "\0"])
            calls.append(call(kind, name, method, arguments))
        operation = encode_plain([WITH_TYPES, *calls]) + random.choice([b""] * 20 + [b"more"])
        prefixes: tuple[bytes, ...] = random.choice([()] * 9 + [(b"Desk/a",)])  # type: ignore[arg-type, list-item]
        context = Context(b"c" * 32, 1_800_000_000_000_000 + number, b"%d" % number, number, prefixes)
        if random.random() < 0.2:
            assert both[0].query(operation, context) == both[1].query(operation, context)
        assert both[0].execute(operation, context) == both[1].execute(operation, context)
        assert both[0].stored_checksums == both[1].stored_checksums
        if random.random() < 0.05:
            checkpoint += 1
            digests = [digest_of(each, checkpoint) for each in both]
            assert digests[0] == digests[1]
        elif random.random() < 0.05:
            for each in both:
                each.revert()


@pytest.mark.parametrize("first", [0, 1, -1, 2**63 - 1, -(2**63), 2**64 - 1])
def test_both_give_the_same_at_the_ends_of_64_bits(first: int) -> None:
    """In arguments, fields and results."""
    both, context = [service(True), service(False)], Context(b"c" * 32, 1, b"", 1)
    for number, second in enumerate((1, -1, 2**63 - 1, 2**63, -(2**63), 2**64 - 1), start=1):
        for amount in (0, first, second):
            operation = encode_plain([WITH_TYPES, call("Counter", str(second), "add", (amount,))])
            assert both[0].execute(operation, context) == both[1].execute(operation, context)
        assert digest_of(both[0], number) == digest_of(both[1], number)


def test_a_simple_call_does_not_reach_python():
    compiled, context = service(True), Context(b"c" * 32, 1, b"", 1)
    operation = encode_plain([WITH_TYPES, call("Counter", "a", "add", ())])
    compiled.execute(operation, context)
    with patch.object(compiled, "_execute", side_effect=AssertionError):
        assert msgspec.msgpack.decode(compiled.execute(operation, context)) == [2, [2]]


@quorate.replicated
class Diver:
    depth: int = 0

    def dive(self) -> int:
        def deeper(depth):
            try:
                return deeper(depth + 1)
            except RecursionError:
                return depth

        self.depth = deeper(0)
        return self.depth


@pytest.mark.parametrize("state_format", [2, 3])
def test_guard_5_a_method_may_nest_its_calls_equally_deep_however_it_is_reached(state_format):
    """The first call makes the object, so Python executes it. So it does after each restart."""
    context, depths = Context(b"c" * 32, 1, b"", 1, state_format=state_format), set()
    calls = [Call("Diver", "a", "dive", msgspec.Raw(b"\x90" if state_format == 2 else b"\x80"))]
    operation = encode_plain(calls if state_format == 2 else [WITH_TYPES, *calls])

    def execute(subject, frames):
        return execute(subject, frames - 1) if frames else subject.execute(operation, context)

    for subject in (service(True), service(False)):
        depths |= {msgspec.msgpack.decode(execute(subject, frames))[1][0] for frames in range(30)}
    assert len(depths) == 1
    assert depths.pop() > 990
