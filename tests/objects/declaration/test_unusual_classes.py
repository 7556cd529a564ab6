"""Classes and methods that are written in less usual ways behave as in plain Python, or are refused."""

import gc
import os
import random
import sys
import time
from collections import Counter, defaultdict, deque
from contextlib import nullcontext
from dataclasses import dataclass, make_dataclass
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum
from functools import cached_property, wraps
from types import SimpleNamespace
from typing import Any
from uuid import uuid4

import attrs
import pydantic
import pytest

import quorate
from quorate.legacy.validation import validate
from quorate.objects.values import codec
from quorate.objects.values.hints import type_of
from quorate.objects.values.scopes import OpenScope
from support.objects.replica import Replica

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
    forgotten = quorate.Map()
    sample = Invoice(1)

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
        ("self.items = 'abc'", "assign a list, not text"),
        ("self.value = Counter(); self.value.unit = 'kg'", "cannot travel with attributes"),
        ("self.forgotten['a'] = 1", "Box.forgotten is no field"),
        ("self.sample.net += 1", "Box.sample is no field"),
        ("self.value = type('Bag', (dict,), {})(); self.value.__dict__ = self.value", "is its own `__dict__`"),
        (
            "self.entries[make_dataclass('Id', ['x'], bases=(UserId,), frozen=True, eq=False)(1, 2)] = 1",
            "cannot be the key",
        ),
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


_ = Counter, defaultdict, deque, os, random, time, uuid4  # for the code that is given as text


@quorate.replicated
class Cart:
    LIMITS = {"tea": 3}  # noqa: RUF012
    items = []  # noqa: RUF012
    total: int = 0

    def __setattr__(self, name, value):
        if value < 0:
            raise ValueError("nothing is negative")
        super().__setattr__(name, value)

    def add(self, item: str, price: int) -> None:
        self.items.append(item)
        self.total += price

    def pay(self, price: int) -> int:
        self.total += price
        return self.total + self.LIMITS["tea"] + len(self.items)

    def note(self) -> None:
        self.notes = 1


@quorate.replicated
class Basket(Cart):
    pass


@pytest.mark.parametrize("cls", [Cart, Basket])
def test_a_list_without_an_annotation_is_not_changed_and_an_own_setter_runs(cls):
    cart = Replica(cls).open(cls, "a")
    for price in (1, -1):
        with pytest.raises(TypeError, match="items is no field, and would not be stored"):
            cart.add("tea", price)
    with pytest.raises(ValueError, match="nothing is negative"):
        cart.pay(-1)
    with pytest.raises(AttributeError, match="has no field 'notes'"):
        cart.note()
    assert cart.pay(1) == 4


Colour, Size = Enum("Colour", "RED"), Enum("Size", "SMALL")
UserId, TeamId = (make_dataclass(name, ["number"], frozen=True) for name in ("UserId", "TeamId"))


@pytest.mark.parametrize("pair", [(Colour.RED, Size.SMALL), (Colour.RED, 1), (UserId(1), TeamId(1))], ids=range(3))
def test_values_of_classes_that_replicas_lack_stay_apart(pair):
    replica = Replica(quorate.Queue, quorate.Dict)
    queue, values = replica.open(quorate.Queue, "q"), replica.open(quorate.Dict, "d")
    queue.put((set(pair), dict.fromkeys(pair)))
    assert queue.take(1).item == (set(pair), dict.fromkeys(pair))
    if pair[1] != 1:  # an older client sends a member as its value
        values["k"] = values[pair[0]] = pair[0]
        assert not values.compare_and_set("k", pair[1], None)
        with pytest.raises(TypeError, match="use keys of one class") if pair[0] == UserId(1) else nullcontext():
            assert pair[1] not in values


def test_models_differ_by_their_extra_fields():
    cls = pydantic.create_model("Doc", __config__={"extra": "allow", "frozen": True})
    replica = Replica(quorate.Dict, quorate.Set)
    values, all_of = replica.open(quorate.Dict[str, cls], "d"), replica.open(quorate.Set[cls], "s")
    values["k"] = cls(n=2)
    assert [values.compare_and_set("k", cls(n=n), cls(n=3)) for n in (1, 2)] == [False, True]
    assert [all_of.add(one) for one in (cls(a=1, b=1), cls(a=1, b=2), cls(b=1, a=1))] == [True, True, False]


@dataclass
class Booking:
    until: float
    source: str

    def __post_init__(self):
        if self.until < 0:
            raise ValueError("no time is negative")
        if self.until < eval(self.source):  # noqa: S307
            raise ValueError("this is past")


@dataclass(frozen=True, eq=False)
class Ticket:
    seat: int


@quorate.replicated
class Desk:
    def book(self, booking: Booking) -> None:
        pass


@pytest.mark.parametrize(
    "source",
    [
        "time.time()",
        "datetime.now(UTC).year",
        "datetime.today().year",
        "random.randint(1, 9)",
        "uuid4().int",
        "os.stat('.').st_mode",
    ],
)
def test_before_format_6_a_check_is_repeated_as_far_as_all_replicas_agree_on_it(source):
    (replica := Replica(Desk)).state_format = 5
    desk, booking = replica.open(Desk, "a"), Booking(1e99, source)
    booking.until = 0
    desk.book(booking)
    booking.until = -1
    with pytest.raises(ValueError, match="no time is negative"):
        desk.book(booking)
    assert sys.getprofile() is None


def test_a_collection_of_garbage_is_not_taken_for_a_part_of_a_check():
    """Its callbacks and finalizers may read the clock, and it runs at another moment at each replica."""

    def look_at_the_clock(*_):
        time.monotonic()

    def check(_):
        kept = [[] for _ in range(1000)]
        time.time()
        raise ValueError(f"it went on after the clock, with {len(kept)} lists")

    thresholds = gc.get_threshold()
    gc.callbacks.append(look_at_the_clock)
    gc.set_threshold(1)
    try:
        validate(SimpleNamespace(cls=object, validate=check), None, ())
    finally:
        gc.set_threshold(*thresholds)
        gc.callbacks.remove(look_at_the_clock)
    assert gc.isenabled()


def test_the_times_of_pydantic_are_accepted_whenever_they_are_executed():
    for hint in (pydantic.AwareDatetime, pydantic.FutureDatetime):
        cls = pydantic.create_model("Slot", at=(hint, ...))
        slot, scope = cls.model_construct(at=datetime(2000, 1, 1, tzinfo=UTC)), OpenScope()
        assert type_of(cls).fits(codec.read_arguments(codec.write(slot, scope), scope)[0])


@pytest.mark.parametrize("given", [{}, {"one": "red", "many": ["red"]}])
def test_a_model_may_keep_the_values_of_its_enums(given):
    colour = Enum("Colour", {"RED": "red"})
    fields = {"one": (colour, colour.RED), "many": (list[colour] | None, None)}
    cls = pydantic.create_model("Paint", __config__={"use_enum_values": True}, **fields)
    paint, scope = cls(**given), OpenScope()
    arrived = codec.read_arguments(codec.write(paint, scope), scope)[0]
    type_of(cls).check(arrived)
    assert repr(type_of(cls).adapt(arrived)) == repr(paint)


@pytest.mark.parametrize("place", ["self.other = [{}]", "self.entries[1] = {}", "self.items.append({})"])
@pytest.mark.parametrize("owner", ["self.value", "self.entries[0]"])
def test_the_attributes_of_a_stored_record_cannot_be_stored_beside_it(box, owner, place):
    box.do(f"{owner} = Player('a')")
    with pytest.raises(TypeError, match="a copy"):
        box.do(place.format(f"vars({owner})"))
    box.do(place.format(f"dict(vars({owner}))"))
    box.do(place.format("vars(Player('b'))"))


@pytest.mark.parametrize(
    "make", ["set({})", "frozenset({})", "dict.fromkeys({})", "Counter({})", "{{(one,) for one in {}}}"]
)
def test_keys_cannot_be_changed_until_they_are_equal(box, make):
    keys = make.format("both")
    with pytest.raises(TypeError, match="have become equal"):
        box.do(f"both = [Player('a'), Player('b')]; self.value = {keys}; both[1].name = 'a'")


def test_a_stored_exception_does_not_show_the_order_of_a_set():
    assert codec.write(ValueError("{'a', 'b'} is not in list")) == codec.write(ValueError("{'b', 'a'} is not in list"))


def test_what_equals_only_itself_stays_itself(box):
    box.do("self.value = Ticket(1); self.other = [self.value]")
    box.do("assert self.value in self.other")


def test_a_cached_hash_does_not_travel():
    value = attrs.make_class("Name", ["text"], frozen=True, unsafe_hash=True, cache_hash=True)("a")
    before = codec.write(value)
    hash(value)
    assert codec.write(value) == before


def test_a_cache_in_a_slot_does_not_travel():

    @attrs.define
    class Order:
        net: int

        @cached_property
        def price(self):
            return 2 * self.net

    order, scope = Order(1), OpenScope()
    codec.write(order, scope, codec.Owners())
    order.net = order.price
    assert codec.read(codec.write(order, scope), scope).price == 4
    with pytest.raises(TypeError, match="is a cached_property"):
        codec.write(order, scope, codec.Owners())


def test_what_a_dict_gives_is_what_it_expects():
    values = Replica(quorate.Dict).open(quorate.Dict[str, Decimal | dict | UserId], "d")
    values["empty"] = {}
    assert not values.compare_and_set("empty", UserId(1), {})
    prices = Replica(quorate.Dict).open(quorate.Dict[str, Decimal], "d")
    prices["tea"] = 0.1
    assert prices.compare_and_set("tea", prices["tea"], Decimal(1))
