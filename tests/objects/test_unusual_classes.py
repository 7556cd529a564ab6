"""Classes and methods that are written in less usual ways behave as in plain Python, or are refused."""

from collections import Counter, defaultdict, deque
from dataclasses import dataclass
from functools import cached_property, wraps
from typing import Any

import pytest

import quorate
from objects.conftest import Replica
from quorate.objects import codec
from quorate.objects.instances import OpenScope

MISSING = object()


@dataclass(unsafe_hash=True)
class Player:
    name: str


@dataclass
class Invoice:
    net: int

    @cached_property
    def price(self):
        return 2 * self.net


def spy(method):
    @wraps(method)
    def wrapper(self, *arguments, **named):
        self.value = repr((arguments, named))
        return method(self, *arguments, **named)

    return wrapper


@quorate.replicated
class Box:
    value: Any = None
    other: Any = None
    entries: quorate.Map[Any, Any] = quorate.Map()
    items: quorate.Log[Any] = quorate.Log()

    def do(self, code: str) -> None:
        exec(code)  # noqa: S102

    def get(self) -> Any:
        return self.value

    def is_missing(self, given: Any = MISSING) -> bool:
        return given is MISSING

    @spy
    def wipe(self, first: int, second: int = 2, *, third: int = 3) -> int:
        return first + second + third

    @spy
    def collect(self, into: list[int] = []) -> int:  # noqa: B006
        into.append(1)
        return len(into)


@pytest.fixture
def replica():
    return Replica(Box, quorate.Queue)


@pytest.fixture
def box(replica):
    return replica.open(Box, "a")


def test_a_sentinel_is_itself(box):
    assert (box.is_missing(), box.is_missing(None)) == (True, False)


@pytest.mark.parametrize("arguments", ["1", "1, 5", "1, second=5", "third=7, first=1", "second=5, first=1"])
def test_a_decorator_sees_the_arguments_as_they_were_given(replica, box, arguments):
    plain = Box()
    assert (eval(f"box.wipe({arguments})"), box.get()) == (eval(f"plain.wipe({arguments})"), plain.get())  # noqa: S307
    box.do(f"self.value = None; quorate.call_later(0, self.wipe, {arguments})")
    replica.service.tick(quorate.Context(b"", replica.service.next_deadline(), b"", 1))
    assert box.get() == plain.get()


def test_a_mutable_default_is_new_for_each_call(box):
    assert [box.collect(), box.collect()] == [1, 1]


@pytest.mark.parametrize("content", [[1, 2], (1, 2), {1, 2}, frozenset({1, 2}), {"a": [1], "b": [2]}], ids=type)
def test_a_subclass_is_stored_whatever_it_overrides(content):
    base = type(content)
    names = ["__iter__", "__getitem__", "__len__", "__reversed__", "keys", "items", "values", "copy"]
    cls = type("Odd", (base,), dict.fromkeys(names, lambda *_: 1 / 0))
    scope = OpenScope()
    back = codec.read(codec.write(cls(content), scope), scope)
    assert type(back) is cls
    assert base.__eq__(back, content)


@pytest.mark.parametrize(
    ("code", "complaint"),
    [
        ("self.value = Player('a'); self.other = {self.value}", "one Player is stored both in"),
        ("self.value = {Player('a')}; self.other = set(self.value)", "one Player is stored both in"),
        ("self.entries[0] = Player('a'); self.value = [frozenset([(self.entries[0],)])]", "one Player is stored both"),
        ("self.entries[Player('a')] = 1", "a key of Box.entries can be changed in place"),
        ("self.value = Invoice(10); self.value.price = 15", "`Invoice.price` is a cached_property"),
        ("self.items.append(Invoice(10)); self.items[0].net = self.items[0].price", "is a cached_property"),
        ("self.entries = defaultdict(list)", "would not behave like a defaultdict"),
        ("self.entries = Counter('aab')", "would not behave like a Counter"),
        ("self.items = deque([1], maxlen=2)", "would not behave like a deque"),
    ],
)
def test_what_would_change_by_being_stored_is_refused(box, code, complaint):
    with pytest.raises(TypeError, match=complaint):
        box.do(code)


def test_their_harmless_relatives_are_stored(box):
    box.do("self.value = Invoice(10); self.value.price; self.other = {Player('a')}; self.items = deque([1])")
    box.do("next(iter(self.other)).name = 'b'; self.value = self.value.price, self.other.pop().name")
    assert box.get() == (20, "b")


def test_whatever_a_queue_accepts_can_be_taken(replica):
    queue, item = replica.open(quorate.Queue, "q"), []
    for _ in range(codec.DEPTH_MAX - 30):
        item = [item]
    with pytest.raises(TypeError, match="nested more than"):  # noqa: PT012
        while True:
            queue.put(item := [item])
            assert queue.take(60).item == item
    assert queue.available() == 0


_ = Counter, defaultdict, deque  # for the code that `do` runs
