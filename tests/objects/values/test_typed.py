"""The typed codecs against the general one, on random annotations, values and damaged bytes."""

import struct
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum, IntEnum
from fractions import Fraction
from math import nan
from random import Random
from typing import Any, AnyStr, Generic, Literal, NamedTuple, TypedDict
from unittest.mock import patch
from uuid import UUID

import attrs
import msgspec
import pydantic
import pytest
import typing_extensions

import quorate
from quorate.contract.service import digest_of
from quorate.objects.values import codec, converters, typed
from quorate.objects.values.hints import type_of
from quorate.objects.values.scopes import Scope
from support.needs import needs_native
from support.objects.replica import Replica
from support.samples import long_except


class Colour(Enum):
    RED = "r"
    BLUE = "b"


class Level(IntEnum):
    LOW = 1


@dataclass
class Item:
    price: Decimal = Decimal(1)
    tags: list[str] = field(default_factory=list)


@dataclass
class Gift(Item):
    pass


@dataclass(frozen=True)
class Point:
    x: float
    colour: Colour | None


@dataclass
class Checked:
    number: int

    def __post_init__(self):
        if self.number < 0:
            raise ValueError("negative")


@dataclass
class Tree:
    children: "list[Tree]"


@dataclass(slots=True)
class Slotted:
    tags: list[str]


class Struct(msgspec.Struct):
    item: Item | None = None


class Pair(NamedTuple):
    left: int
    right: Colour


class Entry(TypedDict):
    price: Decimal
    tags: list[str]


class Backported(typing_extensions.TypedDict):
    """Before Python 3.12, pydantic takes only this kind."""

    price: Decimal


@attrs.define
class Defined:
    price: Decimal = Decimal(1)


class Model(pydantic.BaseModel):
    number: int = 0
    tags: list[str] = []


class OpenModel(Model, extra="allow"):
    pass


class Seal(pydantic.BaseModel, frozen=True):
    z: int = 0
    aa: Colour = Colour.RED


class Parcel(pydantic.BaseModel):
    first: Model
    second: Model | Seal


def tampered(model, **attributes):
    for name, value in attributes.items():
        object.__setattr__(model, name, value)
    return model


OF_LIBRARIES = {
    Defined: [Defined(), Defined("free")],
    Model: [Model(), Model(tags=["a"], number=1), Model.model_construct(number="1")],
    OpenModel: [OpenModel(), OpenModel(note="extra")],
    Seal: [Seal(), Seal(z=1, aa=Colour.BLUE)],
    Parcel: [Parcel(first=Model(), second=Seal(z=1)), Parcel(first=(SHARED := Model()), second=SHARED)],
}

SCOPE = Scope([Colour, Level, Item, Gift, Point, Checked, Tree, Slotted, Struct, Pair, *OF_LIBRARIES])
(OTHER_NAN,) = struct.unpack(">d", bytes.fromhex("7ff8000000000001"))
WITH_EXTRA = Item()
WITH_EXTRA.note = "extra"
CHOICE = Literal["b", 1, Colour.RED]
SAMPLES = {
    int: [0, 1, -40, 300, 2**64 - 1, 2**64, True, Level.LOW],
    str: ["", "1", "b", "straße", "\ud800"],
    bytes: [b"", b"a", b"\xcb\xff\xf8", bytearray(b"a")],
    bool: [True, False],
    float: [1.0, -0.0, 1, nan, -nan, OTHER_NAN],
    Decimal: [Decimal("1.50"), Decimal("1e30"), Decimal("NaN"), 0, 0.5],
    UUID: [UUID(int=7)],
    date: [date(2030, 1, 2)],
    datetime: [datetime(2030, 1, 2, tzinfo=zone) for zone in (None, UTC, timezone(timedelta(hours=1)))],
    Colour: list(Colour),
    Level: list(Level),
    Item: [Item(), Item(Decimal(2), ["a"]), Item("free"), Gift(), WITH_EXTRA, Item(tags=WITH_EXTRA.tags)],
    Point: [Point(1, None), Point(0.5, Colour.RED)],
    Checked: [Checked(1)],
    Tree: [Tree([]), Tree([Tree([])])],
    Fraction: [Fraction(1, 3), 1],
    Slotted: [Slotted([]), Slotted(["a"]), Slotted([1])],
    Struct: [Struct(), Struct(Item()), Struct(1)],
    **OF_LIBRARIES,
    Pair: [Pair(1, Colour.RED), Pair(2, Colour.BLUE), Pair(1, None), (1, Colour.RED)],
    Backported: [{"price": Decimal(1)}, {"price": Decimal(1), "other": 1}, {}],
    Entry: [{"price": Decimal(1), "tags": []}, {"tags": [], "price": Decimal(1)}, {"price": Decimal(1)}],
    Any: [None, 1, "a", 0.5, [1], {"a": None}, {"a": [{2: [], True: {}}]}, [[1]] * 2, [(1,)], {0.5: [Decimal(1)]}],
    CHOICE: ["b", 1, True, 1.0, "c", Colour.RED],
}
ANYTHING = [None, [], {}, (), *(one for each in SAMPLES.values() for one in each)]


def annotation(random, depth=2):
    """A random annotation, and a function that makes values of which most fit it."""
    if not depth or random.random() < 0.3:
        hint = random.choice([int, str, *SAMPLES])
        return hint, lambda: random.choice(SAMPLES[hint] if random.random() < 0.9 else ANYTHING)
    (hint, make), (other, make_other) = annotation(random, depth - 1), annotation(random, depth - 1)
    key = random.choice([int, str, int, str, float, Decimal, bool, UUID, Colour, Level, Pair, CHOICE])

    def keys():
        return random.choices(SAMPLES[key if random.random() < 0.9 else str], k=random.randrange(4))

    return random.choice(
        [
            (list[hint], lambda: [make() for _ in keys()]),
            (tuple[hint, ...], lambda: tuple(make() for _ in keys())),
            (dict[key, hint], lambda: {one: make() for one in keys()}),
            (dict, lambda: {one: make() for one in keys()}),
            (tuple[hint, hint], lambda: tuple(make() for _ in range(random.choice([1, 2, 2, 2, 3])))),
            (deque[hint], lambda: deque([make() for _ in keys()], random.choice([None, 2]))),
            (Counter[key], lambda: Counter(keys())),
            (OrderedDict[key, hint], lambda: OrderedDict((one, make()) for one in keys())),
            (defaultdict[key, hint], lambda: defaultdict(list, {one: make() for one in keys()})),
            (set[key], lambda: set(keys())),
            (frozenset[key], lambda: frozenset(keys())),
            (Sequence[hint], lambda: random.choice([list, list, tuple])(make() for _ in keys())),
            (Mapping[key, hint], lambda: {one: make() for one in keys()}),
            (hint | other, lambda: random.choice([make(), make_other()])),
            (list[hint] | list[other], lambda: [random.choice([make(), make_other()]) for _ in keys()]),
            (hint | None, lambda: random.choice([None, make()])),
        ]
    )


@pytest.mark.parametrize("seed", long_except(range(4), range(2)))
def test_a_typed_codec_agrees_with_the_general_one(seed):
    random, compiler, writes, reads = Random(seed), typed.Compiler(SCOPE), 0, 0
    for _ in range(500):
        hint, make = annotation(random)
        declared = type_of(hint)
        types = {"a": declared, "b": declared}
        fields, arguments = compiler.fields(types), compiler.arguments(types, {})
        for _ in range(5):
            values, owners, expected_owners = {"a": make(), "b": make()}, codec.Owners(), codec.Owners()
            expected = codec.write(values, SCOPE, expected_owners)
            if written := fields.write(values, owners):
                writes += 1
                assert written == expected
                assert all(map(declared.fits, values.values()))
            assert set(owners) == {one for one in expected_owners if written and one != id(values)}
            damaged = bytearray(expected)
            damaged[random.randrange(1, len(damaged))] = random.randrange(256)
            for data in (expected, bytes(damaged)):
                for compiled, read in ((fields, codec.read_and_judge), (arguments, codec.read_arguments)):
                    if (found := compiled.read(data)) is not typed.UNHANDLED:
                        reads += 1
                        assert data is not expected or codec.write(found) == expected
                        general, problem = read(data, SCOPE)
                        assert (codec.write(found), "") == (codec.write(general), problem)
                        assert repr(found) == repr(general) or "nan" in repr(found).lower()  # hashed by its address
                        assert all(map(declared.fits, found.values()))
    assert writes > 300
    assert reads > 600


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Any, 1),
        (Literal["a", "b"] | None, "a"),
        (tuple[str, Decimal], ("a", Decimal(1))),
        (dict, {"a": None}),
        (deque[Item], deque([Item()], 5)),
        (Counter[str], Counter("aab")),
        (defaultdict[str, list[int]], defaultdict(list, a=[1])),
        (dict[str, Any], {"a": [1, {"b": None}]}),
        (dict[Colour, set[UUID]], {Colour.RED: {UUID(int=7)}}),
        (dict[Literal["a"], Sequence[int]], {"a": [1]}),
        (dict[tuple[str, date], int], {("a", date(2030, 1, 2)): 1}),
        (list[Item | Point], [Point(1, None), Item()]),
        *((cls, SAMPLES[cls][0]) for cls in (Slotted, Struct, Pair, Entry, Backported, Tree, *list(OF_LIBRARIES)[:2])),
        (tuple[Fraction | None, list[Fraction]], (None, [])),
    ],
)
def test_common_annotations_have_a_typed_codec(hint, value):
    compiled = typed.Compiler(SCOPE).value(type_of(hint))
    assert repr(compiled.read(compiled.write(value))) == repr(value)


@pytest.mark.parametrize(
    ("model", "is_handled"),
    [
        (Seal(z=1, aa=Colour.BLUE), True),
        (tampered(Model(), __dict__={"tags": [], "number": 1}), True),
        (tampered(Model(), __pydantic_fields_set__=["tags", "tags"]), True),
        (tampered(Model(), __pydantic_fields_set__={"number", "gone"}), True),
        (tampered(Model(), __pydantic_fields_set__={1}), False),
        (tampered(Model(), __pydantic_extra__={}), False),
        (tampered(Model(), __pydantic_private__={"_a": 1}), False),
        (tampered(Model(), __dict__={"number": 1, "tags": [], "note": 1}), False),
        (tampered(Model.__new__(Model), __dict__={"number": 1, "tags": []}), False),
        (SAMPLES[Parcel][1], False),
    ],
    ids=range(10),
)
def test_an_unusual_model_is_written_as_by_the_general_codec(model, is_handled):
    written = typed.Compiler(SCOPE).value(type_of(type(model))).write(model)
    assert written == (codec.write(model) if is_handled else None)


def test_the_set_fields_of_a_model_are_read_as_by_the_general_codec():
    compiled = typed.Compiler(SCOPE).value(type_of(Model))
    for count in range(40):
        written = codec.write(tampered(Model(), __pydantic_fields_set__={f"f{one}" for one in range(count)}))
        assert list(compiled.read(written).model_fields_set) == list(codec.read(written, SCOPE).model_fields_set)
    assert compiled.read(written.replace(b"f11", b"f12")) is typed.UNHANDLED


@dataclass
class Node(Generic[AnyStr]):
    left: "Node[AnyStr] | None"
    right: "Node[AnyStr] | None"


def test_a_record_is_compiled_once_however_many_paths_lead_to_it():
    records = [Node[str]]
    for level in range(4):
        records.append(make_dataclass(f"Level{level}", [(name, records[-1] | None) for name in "abcdef"]))
    compiler = typed.Compiler(Scope([Node, *records[1:]]))
    with patch.object(converters, "plain_record", wraps=converters.plain_record) as compile_record:
        for _ in range(2):
            compiler.value(type_of(records[-1] | None))
    assert compile_record.call_count == 4 + 6  # a generic record is a new type in each annotation


@quorate.replicated
class Shop:
    is_open: bool = False
    colour: Colour = Colour.RED
    best: Item | None = None
    items: quorate.Map[str, Item] = quorate.Map()

    def add(self, name: str, item: Item) -> Decimal:
        self.items[name], self.best = item, Item(item.price)
        return item.price

    def share(self, name: str, item: Item) -> None:
        self.items[name] = self.best = item

    def spoil(self, name: str, item: Item) -> None:
        self.colour = name

    @quorate.reads
    def look(self, name: str, item: Item) -> Item | None:
        return self.items.get(name)

    @quorate.reads
    def lie(self, name: str, item: Item) -> None:
        self.best = item


@pytest.mark.parametrize("state_format", [3, 4])
def test_answers_states_and_charges_are_those_of_the_general_codec(state_format):
    def history():
        random, replica, seen = Random(0), Replica(Shop), []
        replica.state_format, service, ask = state_format, replica.service, replica.ask
        replica.ask = lambda *request: seen.append(ask(*request)) or seen[-1]
        for _ in range(150):
            method = getattr(replica.open(Shop, "a"), random.choice(["add", "share", "spoil", "look", "lie"]))
            with suppress(TypeError):
                method(random.choice("xy"), random.choice(SAMPLES[Item]))
        assert len(seen) > 100
        return seen, service.stored_checksums[0], service.request_budget[0], digest_of(service, 1)

    with patch.object(typed, "_DEPTH_MAX", -1):
        expected = history()
    assert history() == expected


def test_an_ordinary_class_needs_no_general_codec_for_its_row():
    shop = Replica(Shop).open(Shop, "a")
    shop.add("x", Item())
    with patch.multiple("quorate.objects.storage.stored.StoredClass", read=None, write=None):
        assert shop.add("x", Item(Decimal(3))) == 3
        assert shop.look("x", Item()) == Item(Decimal(3))


@quorate.replicated
class Keyed:
    counts: quorate.Map[tuple[str, Colour | Decimal], int] = quorate.Map()

    def add(self, name: str, part: Any) -> list[Any]:
        self.counts[name, part] = len(self.counts)
        return list(self.counts.items())


def test_keys_are_stored_and_refused_as_by_the_general_codec():
    def history():
        replica, seen = Replica(Keyed), []
        for part in (Colour.RED, Point(1.5, None), Decimal("1.50"), 2, 2**64, 0.25, "text", Level.LOW, None):
            for name in ("a", "\ud800"):
                try:
                    seen.append(repr(replica.open(Keyed, "a").add(name, part)))
                except TypeError as error:
                    seen.append(error.args)
        assert {type(one) for one in seen} == {str, tuple}
        return seen, digest_of(replica.service, 1)

    with patch.object(typed, "_DEPTH_MAX", -1):
        expected = history()
    assert history() == expected


def test_a_read_accepts_a_row_that_would_be_written_otherwise():
    replica = Replica(Shop)
    shop, table = replica.open(Shop, "a"), replica.service.table
    shop.add("x", Item(Decimal("1E+30")))
    table.put(b"Shop/a", table.get(b"Shop/a").replace(b"1E+30", b"1e+30"))
    assert shop.look("y", Item()) is None


@needs_native
def test_the_native_check_of_types_agrees_with_python():
    random, values = Random(1), [1, True, "a", None, 1.0, IntEnum("Number", "ONE").ONE, [1]]
    for _ in range(500):
        types = frozenset(map(type, random.sample(values, random.randrange(len(values)))))
        some = random.choices(values, k=random.randrange(5))
        assert converters.have_types(iter(some), types) == converters.have_types_in_python(some, types)
