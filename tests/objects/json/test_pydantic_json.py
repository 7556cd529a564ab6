"""In class versions of state format 6, pydantic reads the JSON of its classes, and they send what it would send."""

import json
from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum
from typing import Annotated, Generic, NamedTuple, TypeVar
from uuid import UUID, uuid4

import msgspec
import pydantic
import pytest
import typing_extensions as extensions

import quorate
from quorate.objects.engine.json_calls import READ_ONLY
from quorate.objects.engine.words import WORDS, parse_word
from support.objects.replica import Replica, call_json

BaseModel, Field, TypedDict = pydantic.BaseModel, pydantic.Field, extensions.TypedDict

Item = TypeVar("Item")
Hidden = Annotated[str, Field(exclude=True)]
Kind = Enum("Kind", {"WHEEL": "wheel"})


def desk_for(hint, value=None):
    class Denied(Exception):
        def __init__(self):
            super().__init__([value])
            self.value = value

    @quorate.replicated
    class Desk:
        @quorate.reads
        def take(self, value: hint) -> str:
            return repr(value)

        def give(self) -> hint:
            return value

        def refuse(self) -> None:
            raise Denied

    return Desk


def take(hint, text):
    return call_json(Replica(cls := desk_for(hint)), cls, "take", value=parse_word(text))


def model_of(hint):
    return pydantic.create_model("Outer", part=(hint, ...))


class Limits(TypedDict, total=False):
    max_amount: Annotated[int, Field(alias="maxAmount")]


class Revalidated(BaseModel, revalidate_instances="always"):
    max_amount: int = Field(100, alias="maxAmount")


@dataclass
class Count:
    n: int = Field(3, gt=0)


class Invoice(BaseModel):
    gross: int = Field(0, alias="amount")
    amount: int = Field(0, alias="net")


class Swapped(BaseModel):
    a: int = Field(alias="b")
    b: int = Field(alias="a")


class Fee(BaseModel):
    fee: int = Field(7, validation_alias=pydantic.AliasPath("fees", "bank"))


@pytest.mark.parametrize(
    ("hint", "text"),
    [
        (model_of(Limits), '{"part": {"maxAmount": 5}}'),
        (model_of(Revalidated), '{"part": {"maxAmount": 5}}'),
        (model_of(Count), '{"part": {}}'),
        (Invoice, '{"amount": 5}'),
        (Swapped, '{"a": 1, "b": 2}'),
        (Fee, '{"fees": {"bank": 1}}'),
        (model_of(pydantic.Json[Revalidated]), '{"part": "{\\"maxAmount\\": 5}"}'),
        (pydantic.RootModel[list[Limits]], '[{"maxAmount": 5}]'),
    ],
)
def test_pydantics_own_json_means_the_same(hint, text):
    made = pydantic.TypeAdapter(hint).validate_json(text)
    assert take(hint, text) == Replica(cls := desk_for(hint)).open(cls, "a").take(made) == repr(made)


def test_a_field_of_a_plain_dataclass_in_a_model_keeps_its_constraint():
    (error,) = take(list[model_of(Count)], '[{"part": {}}, {"part": {"n": -1}}]')["errors"]
    assert (error["place"], error["type"]) == ("value[1].part.n", "greater_than")


def test_the_schema_has_the_aliases_where_names_would_be_misread():
    replica = Replica(cls := desk_for(Swapped | Invoice))
    schemas = call_json(replica, cls, "*schemas")["components"]
    assert list(schemas["TaggedInvoice"]["properties"]) == ["amount", "net", "$inexact", "$type"]
    assert list(schemas["TaggedInvoiceOutput"]["properties"]) == ["gross", "amount", "$inexact", "$type"]


@dataclass
class Debit:
    amount: int


@dataclass
class Credit:
    amount: int


class Spot(NamedTuple):
    kind: Kind
    row: int = 0


class Tagged(msgspec.Struct, rename="camel"):
    max_amount: pydantic.PositiveInt


@pytest.mark.parametrize(
    ("hint", "text", "expected"),
    [
        (Limits, '{"max_amount": 5}', {"max_amount": 5}),
        (Invoice, '{"gross": 119, "amount": 100}', Invoice(amount=119, net=100)),
        (Fee, '{"fee": 1}', Fee(fees={"bank": 1})),
        (Kind | None, '"WHEEL"', Kind.WHEEL),
        (dict[Kind, Decimal], '{"WHEEL": 1.10}', {Kind.WHEEL: Decimal("1.10")}),
        (dict[tuple[int, int], Revalidated], '[[[1, 2], {"max_amount": 5}]]', {(1, 2): Revalidated(maxAmount=5)}),
        (str | Decimal, "1.10", Decimal("1.10")),
        (bytes, '{"base64": "/w=="}', b"\xff"),
        (pydantic.StrictInt, '"9007199254740993"', 2**53 + 1),
        (int, '"0x10"', 16),
        (Debit | Credit, '{"$type": "Credit", "amount": 1}', Credit(1)),
        (Spot, '{"kind": "WHEEL"}', Spot(Kind.WHEEL)),
        (Spot, '["WHEEL", 1]', Spot(Kind.WHEEL, 1)),
        (pydantic.RootModel[list[int]], '{"root": [1]}', pydantic.RootModel[list[int]]([1])),
    ],
)
def test_quorates_other_spellings_are_accepted_in_a_model(hint, text, expected):
    assert take(model_of(hint), f'{{"part": {text}}}') == f"Outer(part={expected!r})"


class Ticket(BaseModel):
    number: UUID = Field(default_factory=uuid4)


@pytest.mark.parametrize(
    ("hint", "text", "message"),
    [
        (model_of(Limits), '{"part": {"maxamount": 5}}', "has only these fields"),
        (model_of(Debit | Credit), '{"part": {"amount": 1}}', "Several classes fit"),
        (Ticket, "{}", "Missing required field"),
        (list[Tagged], '[{"maxAmount": 0}]', "greater_than, gt: 0 - at `value[0].maxAmount`"),
    ],
)
def test_what_pydantic_would_drop_or_guess_is_refused(hint, text, message):
    assert message in take(hint, text)["message"]


@pytest.mark.parametrize("more", [{}, {READ_ONLY: True}], ids=["command line", "query"])
def test_a_word_that_looks_like_a_number_may_be_text(more):
    replica = Replica(cls := desk_for(Annotated[str, Field(min_length=5)]))
    assert call_json(replica, cls, "take", **{WORDS: [("value", "10115", 10115)]}, **more) == "'10115'"
    assert "errors" in call_json(replica, cls, "take", **{WORDS: [("value", "101", 101)]}, **more)


class Message(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    content: str

    @pydantic.model_validator(mode="before")
    @classmethod
    def _needs_an_object(cls, values):
        return {"content": values.get("text"), **values}


@pytest.mark.parametrize(
    ("state_format", "message"),
    [(6, "'str' object has no attribute 'get'"), (7, "Missing required field of Message - at `value.id`")],
)
def test_a_word_that_fits_neither_way_gets_the_error_of_its_json(state_format, message):
    replica, text = Replica(cls := desk_for(Message)), '{"content": "hello"}'
    replica.state_format = state_format
    assert message in call_json(replica, cls, "take", **{WORDS: [("value", text, parse_word(text))]})["message"]


class Notes(TypedDict):
    n: int
    pin: Hidden


class ReadOnlyNotes(TypedDict):
    n: int
    pin: extensions.ReadOnly[Hidden]


@dataclass
class WithOption:
    n: int
    pin: str = field(metadata={"exclude": True})


@dataclass
class Refund(Debit):
    pin: str


class Public(BaseModel):
    n: int


class Private(Public):
    pin: str


class Page(BaseModel, Generic[Item]):
    part: Item


NOTES = {"n": 1, "pin": "1234"}


@pytest.mark.filterwarnings("ignore:.*ReadOnly")
@pytest.mark.parametrize(
    ("hint", "part"),
    [
        (Notes, NOTES),
        (dict[str, list[Notes | None]], {"a": [NOTES]}),
        (ReadOnlyNotes, NOTES),
        (WithOption, WithOption(**NOTES)),
        (Public, Private(**NOTES)),
        (Debit, Refund(1, "1234")),
        (pydantic.SerializeAsAny[Public], Private(**NOTES)),
    ],
)
def test_results_and_exceptions_have_the_fields_that_pydantic_sends(hint, part):
    value = model_of(hint)(part=part)
    replica, expected = Replica(cls := desk_for(type(value), value)), value.model_dump()
    refusal = call_json(replica, cls, "refuse")
    assert call_json(replica, cls, "give") == refusal["attributes"]["value"] == expected
    assert refusal["message"] == json.dumps([expected])


@pytest.mark.parametrize(
    ("hint", "value", "expected"),
    [
        (Public, Private(**NOTES), {"n": 1}),
        (Page[Notes], Page(part=NOTES), {"part": {"n": 1}}),
        (BaseModel, Private(**NOTES), NOTES),
        (Debit, Refund(1, "1234"), {"amount": 1, "pin": "1234"}),
    ],
)
def test_the_annotation_of_a_result_decides_on_a_models_fields(hint, value, expected):
    assert call_json(Replica(cls := desk_for(hint, value)), cls, "give") == expected
