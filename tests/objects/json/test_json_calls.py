"""One conversion between JSON and values: results can be passed back, and errors name the field."""

import json
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from fractions import Fraction
from typing import Annotated, Any, Literal, NamedTuple, TypedDict
from uuid import UUID, uuid4

import attrs
import msgspec
import pydantic
import pytest

import quorate
from quorate.cli.objects import _parse
from quorate.objects.engine.json_calls import NO_CLASSES, describe_error, encode_call
from quorate.objects.engine.words import WORDS
from quorate.objects.values import codec
from quorate.objects.wire.calls import Returned, decode_answer
from support.objects.replica import Replica

Swapped = Enum("Swapped", {"A": "B", "B": "A"})
Rights = Flag("Rights", "READ WRITE")


@dataclass(frozen=True)
class Debit:
    amount: Decimal
    day: date = date(2030, 1, 1)

    def __post_init__(self):
        if self.amount < 0:
            raise ValueError("negative")


@dataclass(frozen=True)
class Credit:
    amount: Decimal


@dataclass
class Ticket:
    id: UUID = field(default_factory=uuid4)


class Point(NamedTuple):
    x: Decimal
    y: int = 0


class Options(TypedDict):
    limit: Decimal


class Quote(msgspec.Struct, rename="camel", tag=True):
    unit_price: Decimal


class Profile(pydantic.BaseModel):
    credit: Decimal = pydantic.Field(alias="Credit")
    seen: pydantic.AwareDatetime


@attrs.define
class Secret:
    _text: str


PRICE, NOON = Decimal("1.123456789012345678901234567890"), datetime(2030, 1, 1, 12, tzinfo=UTC)
VALUES = [
    (list[int], [1, -(1 << 70), 1 << 5000]),
    (tuple[Decimal, float, float, Fraction, complex], (PRICE, 0.1, float("inf"), Fraction(1, 3), 1 + 2j)),
    (tuple[datetime, time, timedelta, UUID], (NOON, time(1, 2), timedelta(-1, 2, 3), UUID(int=5))),
    (list[bytes], [b"\xff", rb"\xff", b""]),
    (list[str | int | None], ["1", 1, None, "\ud800"]),
    (dict[tuple[date, int], frozenset[int]], {(date(2030, 1, 1), 2): frozenset({1, 2})}),
    (tuple[Swapped, Rights, Rights, Literal["a", 1]], (Swapped.A, Rights(3), Rights(0), 1)),
    (list[Debit | Credit | Quote], [Debit(PRICE), Credit(PRICE), Quote(PRICE)]),
    (tuple[Point, Options, Secret], (Point(PRICE), {"limit": PRICE}, Secret("a"))),
    (quorate.SortedMap[int, str], quorate.SortedMap({2: "b", 1: "a"})),
    (Any, {"a": [1.5, 1e22, 100.0, None]}),
]


def box_of(hint, value=None):
    """Return a function that calls a method on both the general and the native path."""

    @quorate.replicated
    class Box:
        def get(self) -> hint:
            return value

        def put(self, it: hint) -> str:
            return ascii(it) if value is None else str(codec.write(it) == codec.write(value))

    replica = Replica(Box)
    replica.open(Box, "stored").get()

    def call(method, *words):
        arguments = {WORDS: list(map(_parse, words))}
        names = "stored", f"new {replica.number}"
        (answer,) = {replica.ask(encode_call("Box", name, f"{method}.json", arguments), False) for name in names}
        told = decode_answer(answer)
        return codec.read(told.values[0], NO_CLASSES) if isinstance(told, Returned) else describe_error(told)

    return call


@pytest.mark.parametrize("number", range(len(VALUES)))
def test_what_is_printed_can_be_passed_back(number):
    call = box_of(*VALUES[number])
    assert call("put", json.dumps(call("get"))) == "True"


def test_a_decimal_is_always_text():
    assert box_of(list[Credit | None], [Credit(0)])("get") == [{"amount": "0"}]


@pytest.mark.parametrize(
    ("hint", "word", "expected"),
    [
        (str | None, "1.10", "1.10"),
        (Decimal | float, "1.10", Decimal("1.10")),
        (Any, '"1.10"', "1.10"),
        (Any, "1e5", 1e5),
        (bytes, "12", b"12"),
        (dict[int, str], '{"1": "a"}', {1: "a"}),
        (Quote, '{"unitPrice": 2}', Quote(Decimal(2))),
        (Profile, '{"credit": 1.10, "seen": "2030-01-01T12:00:00Z"}', Profile(Credit="1.10", seen=NOON)),
    ],
)
def test_other_spellings(hint, word, expected):
    assert box_of(hint)("put", word) == ascii(expected)


@pytest.mark.parametrize(
    ("hint", "word", "message"),
    [
        (Any, "1.10", 'would make 1.1 of it: send that, or "1.10" - at `it`'),
        (dict, '{"a": [0.12345678901234567890123]}', "at `it.a[0]`"),
        (int, "true", "valid `int`"),
        (float, "1e999", "valid `float`"),
        (list[Debit] | None, "[{}]", "Missing required field of Debit - at `it[0].amount`"),
        (Debit, '{"amount": 1, "day": "2030-02-30"}', 'such as "2030-01-31" - at `it.day`'),
        (Debit, '{"amount": 1, "dya": 1}', "only these fields: amount, day - at `it.dya`"),
        (list[Debit], '[{"amount": -1}]', "negative Debit refused the value at `it[0]`"),
        (Debit | Credit, '{"amount": 1}', 'add "$type": "Credit" or'),
        (Ticket, "{}", "at `it.id`"),
        (Swapped, "C", "one of A, B"),
        (set, "[[]]", "cannot be a key"),
        (Annotated[int, msgspec.Meta(gt=0)], "0", "limits"),
    ],
)
def test_an_error_names_the_field_and_the_cause(hint, word, message):
    error = box_of(hint)("put", word)
    assert message in " ".join([error["message"], *error["notes"]])
    assert error["origin"] == "arguments"


@pytest.mark.parametrize("method", ["add.json", "*schemas"])
def test_format_4_has_no_such_calls(method):
    replica = Replica(quorate.Counter)
    replica.state_format = 4
    replica.open(quorate.Counter, "a").add()
    answer = replica.ask(encode_call("quorate.Counter", "a", method, {}), False)
    assert describe_error(decode_answer(answer))["type"] == "LookupError"
