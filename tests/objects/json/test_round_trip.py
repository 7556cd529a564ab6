"""What is read as JSON and sent back is equal, or is refused. Other values come back as they went in, too."""

import json
import math
import re
from base64 import b64decode
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from enum import Enum, StrEnum
from random import Random
from typing import Annotated, Any, Generic, NamedTuple, TypedDict, TypeVar

import attrs
import pydantic
import pytest
from pydantic import Base64Bytes, Base64Str, BaseModel, Field, Json, SecretBytes, SecretStr, SkipValidation

import quorate
from objects.validation.test_against_pydantic import draw_annotation
from quorate.core.ports import Context
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.engine.words import parse_word
from quorate.objects.json import results
from quorate.objects.json.integers import quote_large_integers
from quorate.objects.values.hints import type_of
from quorate.testing import LocalCluster
from support.objects.replica import Replica, call_json

Colour = Enum("Colour", {"RED": "BLUE", "BLUE": "RED"})
BINARY = b"\x89PNG\r\n"
Hex = Annotated[int, pydantic.BeforeValidator(lambda text: int(text, 16)), pydantic.PlainSerializer(hex)]


def desk_for(hint):
    @quorate.replicated
    class Desk:
        value: object = None

        def put(self, value: SkipValidation[hint]) -> None:
            self.value = value

        def save(self, value: hint) -> None:
            self.value = value

        @quorate.reads
        def load(self) -> hint:
            return self.value

    return Replica(Desk), Desk


def sent_back(replica, cls):
    """Load and save over JSON. Return the JSON and the refusal."""
    read = parse_word(json.dumps(quote_large_integers(call_json(replica, cls, "load"))))
    return read, call_json(replica, cls, "save", value=read)


class Note(BaseModel):
    body: Base64Bytes
    raw: bytes = BINARY
    colour: Colour = Colour.RED
    tags: set[str] = set("abcdef")


class Aliased(BaseModel):
    the_count: int = Field(0, alias="theCount")


class Mixed(BaseModel):
    number: Hex
    inner: Json[Aliased]
    notes: list[Note | Aliased]
    names: set[str]

    @pydantic.field_serializer("names", mode="wrap")
    def _as_they_are(self, names, handler):
        return handler(names)


class Configured(BaseModel, val_json_bytes="base64"):
    data: bytes


class Whole(BaseModel):
    x: int

    @pydantic.model_validator(mode="before")
    @classmethod
    def _parse(cls, given):
        return {"x": int(given)} if isinstance(given, str) else given

    @pydantic.model_serializer
    def _write(self):
        return str(self.x)


@dataclass
class Plain:
    text: Base64Str


class Pair(NamedTuple):
    text: Base64Str


class Members(TypedDict):
    text: Base64Str


@dataclass
class Holder:
    members: Members


Root = pydantic.RootModel[Base64Bytes]
NOTE = Note(body="UGF5IHRoZSAxMDAgRVVS")
MIXED = Mixed(number="0xff", inner='{"theCount": 5}', notes=[NOTE, Aliased()], names=set("abcdef"))
CASES = [
    *((type(one), one) for one in (NOTE, MIXED, Configured(data=BINARY), Whole(x=1), Root("aGk="))),
    *((type(one), one) for one in (Plain("test"), Pair("test"), Holder({"text": "test"}))),
    *((Members, {"text": "test"}), (Base64Str, "test"), (list[Base64Bytes], [BINARY]), (Note | None, NOTE)),
]


@pytest.mark.parametrize(("hint", "value"), CASES, ids=lambda one: getattr(one, "__name__", ""))
def test_a_value_with_a_serializer_survives_loading_and_saving(hint, value):
    replica, cls = desk_for(hint)
    replica.open(cls, "a").put(value)
    read, refusal = sent_back(replica, cls)
    assert (refusal, replica.open(cls, "a").load()) == (None, value)
    if value is MIXED:
        assert (read["number"], read["names"], read["notes"][0]["$type"]) == ("0xff", list("abcdef"), "Note")
        schemas = call_json(replica, cls, "*schemas")["components"]
        assert (schemas["NoteOutput" if "NoteOutput" in schemas else "TaggedNoteOutput"]["properties"]["body"]) == {
            "type": "string"
        }
        assert schemas["MixedOutput"]["properties"]["number"] == schemas["MixedOutput"]["properties"]["names"] == {}


class Login(BaseModel):
    password: SecretStr = SecretStr("")
    key: SecretBytes = SecretBytes(b"")


@pytest.mark.parametrize("login", [Login(password="secret"), Login(key=b"secret")])
def test_the_stars_of_a_secret_never_overwrite_it(login):
    replica, cls = desk_for(Login)
    replica.open(cls, "a").put(login)
    assert "stars" in sent_back(replica, cls)[1]["message"]
    assert replica.open(cls, "a").load() == login


class Settings(BaseModel):
    token: str | SecretStr = ""
    others: dict[str, Any] = {}


class Hashed(BaseModel):
    password: Annotated[SecretStr, pydantic.AfterValidator(lambda one: SecretStr("#" + one.get_secret_value()))]


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Settings, Settings(token=SecretStr("secret"))),
        (Settings, Settings(others={"a": SecretStr("secret")})),
        (Hashed, Hashed(password="secret")),
        (str | SecretStr, SecretStr("secret")),
        (list[str] | list[SecretStr], [SecretStr("secret")]),
        (Any, [SecretStr("secret")]),
    ],
)
def test_stars_are_refused_wherever_a_secret_may_be(hint, value):
    replica, cls = desk_for(hint)
    replica.open(cls, "a").put(value)
    assert "stars" in sent_back(replica, cls)[1]["message"]
    assert replica.open(cls, "a").load() == value


@pytest.mark.parametrize(("hint", "state_format"), [(list[str], 7), (Any, 6)])
def test_stars_are_text_elsewhere_and_in_format_6(hint, state_format):
    replica, cls = desk_for(hint)
    replica.state_format = state_format
    assert call_json(replica, cls, "save", value=["*" * 10]) is None


Status = StrEnum("Status", {"OPEN": "open"})


@pytest.mark.parametrize(("hint", "shown"), [(list[str], "open"), (list[Status | str], "open"), (list[Status], "OPEN")])
def test_a_member_of_an_enum_keeps_its_text_where_text_is_declared(hint, shown):
    @quorate.replicated
    class Door:
        def load(self) -> hint:
            return [Status.OPEN]

    assert call_json(Replica(Door), Door, "load") == [shown]


class Ticket(BaseModel, use_enum_values=True):
    status: Status = Status.OPEN


def test_the_default_of_a_model_that_uses_the_values_of_enums_can_be_sent_back():
    replica, cls = desk_for(Ticket)
    replica.open(cls, "a").put(Ticket())
    assert (sent_back(replica, cls)[1], replica.open(cls, "a").load()) == (None, Ticket())


@attrs.define
class Cents:
    amount: int = attrs.field(converter=lambda euros: euros * 100)


@dataclass
class Scaled:
    amount: int = field(compare=False)

    def __post_init__(self):
        self.amount *= 100


@dataclass
class Constructed:
    amount: int

    def __init__(self, amount):
        self.amount = amount * 100


class Prefixed(BaseModel):
    amount: Annotated[str, pydantic.AfterValidator(lambda text: f"#{text}")] = Field("", validation_alias="sum")


class Unpacked(BaseModel, ser_json_bytes="base64"):
    """Pydantic's own JSON would come back equal."""

    amount: Annotated[bytes, pydantic.BeforeValidator(lambda text: b64decode(text))]  # noqa: PLW0108 - one parameter


@dataclass
class Booked:
    amount: int
    is_booked: bool = field(init=False, default=False)

    def __post_init__(self):
        if not self.is_booked:
            self.amount, self.is_booked = self.amount * 100, True


@dataclass
class Assigned:
    amount: int

    def __setattr__(self, name, value):
        super().__setattr__(name, value * 100)


class Created(NamedTuple("Base", [("amount", int)])):
    def __new__(cls, amount):
        return super().__new__(cls, amount * 100)


@dataclass
class Appended:
    amount: list[int]

    def __post_init__(self):
        self.amount.append(1)


class Unlimited(BaseModel):
    """Pydantic writes both None and infinity as `null`."""

    amount: Annotated[float | None, pydantic.AfterValidator(lambda one: one or math.inf)] = None


class Stamp(BaseModel):
    day: Annotated[date, pydantic.PlainSerializer(date.isoformat)] = date(2030, 1, 31)


class Stamped(Prefixed, Stamp):
    inner: Stamp = Stamp()


class Doubled(BaseModel):
    amount: Annotated[list[Stamp], pydantic.AfterValidator(lambda stamps: stamps * 2)]


class Lowered(BaseModel, str_to_lower=True):
    amount: str = "NOK 5"


class Stripped(BaseModel):
    amount: list[Annotated[str, pydantic.StringConstraints(strip_whitespace=True)]] = ["5 "]


@dataclass
class Quote:
    text: str = "nok 5"


class Raised(BaseModel, str_to_upper=True):
    amount: Quote = Quote()


@pydantic.dataclasses.dataclass(config=pydantic.ConfigDict(str_strip_whitespace=True))
class Trimmed:
    amount: str = "5 "


@pytest.mark.parametrize(
    "value",
    [
        *(cls(1) for cls in (Cents, Scaled, Constructed, Booked, Assigned, Created)),
        *(Appended([]), Prefixed(), Prefixed(sum="1"), Unpacked(amount="dGVzdA==")),
        *(Stamped(sum="1"), Doubled(amount=[Stamp()])),
    ],
    ids=repr,
)
def test_a_result_that_its_own_code_changes_every_time_is_refused(value):
    replica, cls = desk_for(type(value))
    replica.open(cls, "a").put(value)
    assert "would change its `amount`" in call_json(replica, cls, "load")["message"]
    assert repr(replica.open(cls, "a").load()) == repr(value)


class Tidied(BaseModel):
    amount: Annotated[str, pydantic.BeforeValidator(str.strip)] = "5 "


@dataclass
class Rounding:
    amount: float = 0.0

    def __post_init__(self):
        self.amount = float(round(self.amount))


(UNROUNDED := Rounding()).amount = 1.25


@pytest.mark.parametrize(
    "value", [Lowered(), Stripped(), Raised(), Trimmed(), Tidied(), Unlimited(), UNROUNDED], ids=repr
)
def test_a_default_or_assigned_value_that_its_checks_would_convert_can_be_loaded_but_not_saved(value):
    replica, cls = desk_for(type(value))
    replica.open(cls, "a").put(value)
    read, refusal = sent_back(replica, cls)
    assert (read.pop("$inexact"), replica.open(cls, "a").load()) == ("amount", value)
    assert "replace each with new input and remove that member" in refusal["message"]
    assert (
        "$inexact" in call_json(replica, cls, "*schemas")["components"][f"{type(value).__name__}Output"]["properties"]
    )

    assert call_json(replica, cls, "save", value=read) is None
    read, refusal = sent_back(replica, cls)
    assert ("$inexact" in read, refusal) == (False, None)


class Salted(BaseModel):
    word: Annotated[str, pydantic.AfterValidator(lambda text: f"#{text}"), pydantic.PlainSerializer(lambda word: word)]


class Account(BaseModel):
    name: Annotated[str, pydantic.AfterValidator(str.lower)]
    logins: list[Salted]


Masked = Annotated[str, pydantic.PlainSerializer(lambda number: f"****{number[-4:]}")]


class Card(BaseModel):
    number: Masked


class CardMembers(TypedDict):
    number: Masked


class MeasuredCard(Card):
    length: int = 0

    def model_post_init(self, _):
        self.length = len(self.number)


class Sparse(Prefixed):
    @pydantic.model_serializer(mode="wrap")
    def _without_none(self, handler):
        return {name: one for name, one in handler(self).items() if one is not None}


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        (Card(number="12345678"), {"number": "****5678", "$inexact": "number"}),
        ({"number": "12345678"}, {"number": "****5678", "$inexact": "number"}),
        (MeasuredCard(number="12345"), {"number": "****2345", "length": 5, "$inexact": "number, length"}),
        (Sparse(sum="1"), {"amount": "#1", "$inexact": "amount"}),
        (
            Account(name="Ann", logins=[Salted(word="a")]),
            {"name": "ann", "logins": [{"word": "#a", "$inexact": "word"}]},
        ),
    ],
    ids=["mask", "TypedDict", "derived", "model_serializer", "nested"],
)
def test_a_field_that_its_serializer_does_not_keep_can_be_loaded_but_not_saved(value, shown):
    replica, cls = desk_for(CardMembers if type(value) is dict else type(value))
    replica.open(cls, "a").put(value)
    read, refusal = sent_back(replica, cls)
    assert (read, replica.open(cls, "a").load()) == (shown, value)
    assert "would come back as other values" in refusal["message"]
    schemas = call_json(replica, cls, "*schemas")["components"]
    assert any("$inexact" in schema.get("properties", ()) for schema in schemas.values())


class Rounded(Whole):
    @pydantic.model_serializer
    def _write(self):
        return str(round(self.x, -1))


def test_a_result_that_would_change_and_has_no_place_for_the_mark_is_refused():
    replica, cls = desk_for(Rounded)
    replica.open(cls, "a").put(Rounded(x=12))
    assert "does not keep its `x`" in call_json(replica, cls, "load")["message"]


class Abridged(Prefixed):
    """Its serializer fails on what it has written."""

    number: Annotated[str, pydantic.PlainSerializer(lambda number: f"*{int(number) % 100}")]


def test_a_result_is_refused_if_it_would_be_accepted_but_cannot_be_compared():
    replica, cls = desk_for(Abridged)
    replica.open(cls, "a").put(Abridged(number="1234"))
    assert "the serializer of Abridged fails" in call_json(replica, cls, "load").get("message", "")


class Price(Stamp):
    amount: Annotated[Decimal, pydantic.AfterValidator(lambda one: round(one, 2))] = Decimal(0)


def test_an_equal_value_may_come_back_in_another_spelling():
    replica, cls = desk_for(Price)
    replica.open(cls, "a").put(Price())
    assert sent_back(replica, cls) == ({"day": "2030-01-31", "amount": "0"}, None)


DAY = date(2030, 1, 31)


class Loose(BaseModel, extra="allow"):
    meta: dict[str, Any] = {}
    key: int | str = 0
    amount: Decimal | float = Decimal(0)
    pattern: re.Pattern | None = None


class Swapped(BaseModel):
    a: int = Field(alias="b")
    b: int = Field(alias="a")


class Dated(TypedDict):
    day: date | str


@dataclass
class Event:
    when: date | str = ""
    inside: Dated | None = None


@pytest.mark.parametrize(
    ("value", "inexact"),
    [
        *((Loose(meta={"a": one}), "meta") for one in (DAY, Decimal("1.10"), 2**60, (1, 2), Colour.RED, Event())),
        (Loose(key=2**60, amount=0.1), "key, amount"),
        (Loose(pattern=re.compile("a", re.IGNORECASE), copy=DAY), "pattern, copy"),
        (Swapped(a=1, b=2), "a, b"),
        (Event(DAY, {"day": "2030-01-31"}), "when"),
        (Loose(meta={"a": [1, 0.1, "2030-01-31", None]}, key="1", pattern=re.compile("a"), copy=1), None),
        (Event("2030-01-31"), None),
    ],
)
def test_a_record_that_would_come_back_different_can_be_loaded_but_not_saved(value, inexact):
    replica, cls = desk_for(list[type(value) | Event])
    replica.open(cls, "a").put([value])
    (read,), refusal = sent_back(replica, cls)
    assert (read.pop("$inexact", None), refusal and refusal["errors"][0]["place"]) == (inexact, inexact and "value[0]")
    assert replica.open(cls, "a").load() == [value]
    assert call_json(replica, cls, "save", value=[read]) is None


class DatedPair(NamedTuple):
    count: int
    day: Any


MARKED_DAY = {"day": "2030-01-31", "$inexact": "day"}


@pytest.mark.parametrize(
    ("hint", "value", "shown"),
    [
        (Dated, {"day": DAY}, MARKED_DAY),
        (DatedPair, DatedPair(1, DAY), [1, "2030-01-31", {"$inexact": "day"}]),
        (Event, Event("", {"day": DAY}), {"when": "", "inside": MARKED_DAY}),
        (Event, Event(DAY, {"day": DAY}), {"when": "2030-01-31", "inside": MARKED_DAY, "$inexact": "when"}),
    ],
)
def test_a_typed_dict_and_a_named_tuple_are_marked_like_other_records(hint, value, shown):
    replica, cls = desk_for(hint)
    replica.open(cls, "a").put(value)
    read, refusal = sent_back(replica, cls)
    assert (read, replica.open(cls, "a").load()) == (shown, value)
    assert "would come back as other values" in refusal["message"]


def test_generated_clients_know_the_mark_of_a_record_that_may_have_it():
    replica, cls = desk_for(Event | Cents | Quote)
    schemas = call_json(replica, cls, "*schemas")["components"]
    marked = {name for name, schema in schemas.items() if "$inexact" in schema["properties"]}
    assert marked == {"TaggedEvent", "TaggedEventOutput", "Dated", "DatedOutput", "TaggedCents", "TaggedCentsOutput"}


def test_the_schema_of_a_named_tuple_has_room_for_the_mark():
    replica, cls = desk_for(DatedPair)
    replica.open(cls, "a").put(DatedPair(1, DAY))
    schema = call_json(replica, cls, "*schemas")["components"]["DatedPairOutput"]
    assert (schema["minItems"], schema["maxItems"], len(call_json(replica, cls, "load"))) == (2, 3, 3)


def test_a_refusal_names_the_field_that_changes_every_time():
    class Login(Lowered):
        word: Annotated[str, pydantic.AfterValidator(lambda text: f"#{text}")]

    replica, cls = desk_for(Login)
    replica.open(cls, "a").put(Login(word="a"))
    assert "would change its `word`" in call_json(replica, cls, "load")["message"]


def test_a_result_is_read_back_only_if_it_is_in_doubt_and_can_be_saved(monkeypatch):
    @dataclass
    class Row:
        day: date
        meta: dict[str, Any]

    @quorate.replicated
    class Report:
        def add(self, row: Row) -> Row:
            return row

        def last(self) -> Event:
            return Event(DAY)

    monkeypatch.delattr(results, "read_back")
    replica, row = Replica(Report), {"day": "2030-01-31", "meta": {"a": [1]}}
    assert call_json(replica, Report, "add", row=row) == row
    assert call_json(replica, Report, "last") == {"when": "2030-01-31", "inside": None}


@dataclass
class Shift:
    day: date
    colour: Colour

    def __post_init__(self):
        assert self.day.year > 2000


class Worker(BaseModel):
    email: Annotated[str, pydantic.AfterValidator(str.lower)] = Field(alias="eMail")
    shifts: list[Shift]


def test_a_result_that_its_checks_keep_is_not_read_back(monkeypatch):
    replica, cls = desk_for(Worker)
    replica.open(cls, "a").save(worker := Worker(eMail="Ann@example.org", shifts=[Shift(DAY, Colour.RED)]))
    monkeypatch.delattr(results, "read_back")
    assert (sent_back(replica, cls)[1], replica.open(cls, "a").load()) == (None, worker)


class Decoded(BaseModel):
    data: Annotated[bytes, pydantic.BeforeValidator(lambda text: b64decode(text, validate=True))]


def test_a_model_that_decodes_without_a_serializer_is_refused_one_way_or_the_other():
    replica, cls = desk_for(Decoded)
    replica.open(cls, "a").put(Decoded(data="aGVsbG8="))
    assert sent_back(replica, cls)[1]["origin"] == "arguments"
    replica.open(cls, "a").put(Decoded(data="dGVzdA=="))  # "test" is Base64 too
    assert "would change its `data`" in call_json(replica, cls, "load")["message"]


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 30))])
def test_each_result_can_be_sent_back(seed):
    random, count = Random(seed), 0
    for _ in range(25):
        hint, draw = draw_annotation(random, [])
        replica, cls = desk_for(hint)
        for _ in range(6):
            text = json.dumps(draw()[1], default=lambda one: one.decode() if type(one) is bytes else str(one))
            if call_json(replica, cls, "save", value=parse_word(text.replace("Infinity", '"inf"'))) is None:
                before, count = replica.open(cls, "a").load(), count + 1
                assert (sent_back(replica, cls)[1], replica.open(cls, "a").load()) == (None, before), (hint, text)
    assert count > 20


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 10))])
def test_a_result_has_the_same_json_as_its_copy(seed, monkeypatch):
    random, cases = Random(seed), [*CASES, (Any, [Colour.RED, Status.OPEN, 2**70, "\ud800", float("nan"), Event(DAY)])]
    cases += [(list[Loose | Event | None], [Loose(key=2**60), Loose(more=DAY), Event(DAY, {"day": DAY}), None])]
    tuples = [Span(DAY), Span(DAY, DAY), Span(DAY, Span(DAY)), Labelled(DAY), Backwards(1, 2), Created(1), (DAY, 1)]
    hints = [Any, Span, Labelled, Backwards, Created, Span | Backwards | None, tuple[date, Any], Span | list[int]]
    cases += [(hint, one) for hint in hints for one in [*tuples, tuple.__new__(Span, [DAY])]]
    for hint, draw in (draw_annotation(random, []) for _ in range(20)):
        cases.append((list[hint], [draw()[0] for _ in range(4)]))
    for hint, value in cases:

        @quorate.replicated
        class Desk:
            def save(self, value: hint) -> None: ...

            def load(self) -> hint:
                return value  # noqa: B023 - it is called in this iteration

        with monkeypatch.context() as patch:
            patch.setattr(results, "_DEPTH_MAX", 0)
            of_copy = call_json(replica := Replica(Desk), Desk, "load")
        assert json.dumps(call_json(replica, Desk, "load")) == json.dumps(of_copy), (hint, value)


class Span(NamedTuple):
    first: date
    note: Any = None


class Labelled(Span):
    """Unlike a named tuple, it can have attributes."""


class Backwards(NamedTuple):
    low: int
    high: int

    def __iter__(self):
        return iter((self.high, self.low))


def test_named_tuples_are_written_without_a_copy():
    writer = results.ResultWriter({Span})
    shown = writer.convert([Span(DAY), None, Span(DAY, DAY)], type_of(list[Span | None]))
    assert shown == [[str(DAY), None], None, [str(DAY), str(DAY), {"$inexact": "note"}]]
    assert not writer.has_copied


def test_a_result_that_contains_itself_or_has_too_many_parts_is_refused():
    @quorate.replicated
    class Maze:
        def loop(self):
            (rooms := []).extend([rooms, rooms])
            return rooms

        def grid(self):
            return [[0] * 1001] * 1000

    assert "contains itself" in call_json(Replica(Maze), Maze, "loop")["message"]
    assert "return it in pages" in call_json(Replica(Maze), Maze, "grid")["message"]


@pytest.mark.skipif(pydantic.VERSION < "2.12", reason="it always adds the slash")
def test_a_url_keeps_its_text():
    class Issuer(BaseModel, url_preserve_empty_path=True):
        url: pydantic.AnyHttpUrl

    replica, cls = desk_for(Issuer)
    replica.open(cls, "a").save(Issuer(url="https://id.example"))
    assert sent_back(replica, cls) == ({"url": "https://id.example"}, None)
    assert str(replica.open(cls, "a").load().url) == "https://id.example"


@pytest.mark.skipif(pydantic.VERSION < "2.12", reason="it always adds the slash")
def test_the_fingerprint_of_a_url_is_the_same_as_ever_in_format_6():
    adapter = pydantic.TypeAdapter(pydantic.AnyHttpUrl, config={"url_preserve_empty_path": True})
    urls = map(adapter.validate_python, ("https://id.example", "https://id.example/"))
    operations = [encode_call("Desk", "a", "save", {"value": url}) for url in urls]
    for state_format, count in ((6, 1), (7, 2)):
        service, context = desk_for(object)[0].service, Context(b"c", 1, b"s", 1, state_format=state_format)
        caller = service.caller_of(context)
        assert len({service.canonical_fingerprint(one, caller, context) for one in operations}) == count


Item = TypeVar("Item")


Shape = TypeVar("Shape", bound=pydantic.create_model("Point", x=(float, ...)))


class Feature(BaseModel, Generic[Shape]):
    part: Shape


@dataclass
class Boxed(Generic[Shape]):
    part: Shape


def test_the_bound_of_a_type_variable_is_followed():
    point = Shape.__bound__

    @quorate.replicated
    class Atlas:
        def add(self, feature: Feature, boxed: Boxed, bare: Shape) -> float:
            return feature.part.x + boxed.part.x + bare.x

    replica, one = Replica(Atlas), point(x=1)
    assert replica.open(Atlas, "a").add(Feature[point](part=one), Boxed(one), one) == 3
    assert call_json(replica, Atlas, "add", feature={"part": {"x": 1}}, boxed={"part": {"x": 1}}, bare={"x": 1}) == 3
    with pytest.raises(TypeError, match="Expected `Point`"):
        replica.open(Atlas, "a").add(Feature(part=one), Boxed(one), 5)


class Page(BaseModel, Generic[Item]):
    items: list[Item]


@quorate.replicated
class Pages:
    last: Page | None = None

    def first(self):
        self.last = self.last or Page[bytes](items=[b"a"])
        return self.last


def test_a_generic_model_arrives_as_that_model():
    pages = LocalCluster().open(Pages, "a")
    for _ in range(2):
        assert (isinstance(page := pages.first(), Page), page.items) == (True, [b"a"])
