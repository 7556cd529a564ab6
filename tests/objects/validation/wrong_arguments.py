"""Sends JSON of every kind to parameters of many types. As a program, it prints the outcomes."""

import datetime as dt
import json
import warnings
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from ipaddress import IPv4Address
from typing import Annotated, Any, Literal, NamedTuple
from uuid import UUID

import pydantic as p
from typing_extensions import TypedDict

import quorate
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.engine.words import parse_word
from quorate.objects.wire.calls import Returned, decode_answer
from support.objects.replica import Replica

Colour = Enum("Colour", {"RED": "red"})


class Limits(TypedDict):
    a: p.PositiveInt


@dataclass
class Line:
    a: p.PositiveInt


class Point(NamedTuple):
    a: p.PositiveInt
    b: str


class Cat(p.BaseModel):
    kind: Literal["cat"]


class Dog(p.BaseModel):
    kind: Literal["dog"]
    a: p.PositiveInt = 1


def odd(number):
    assert number % 2, "it is even"
    return number


HINTS = [
    *(int, float, bool, str, bytes, Decimal, Fraction, complex, UUID, dt.date, dt.time, dt.datetime, dt.timedelta),
    *(p.UUID4, p.PositiveInt, p.NegativeFloat, p.FiniteFloat, p.StrictInt, p.StrictStr, p.StrictBool, p.ByteSize),
    *(p.AwareDatetime, p.NaiveDatetime, p.PastDate, p.FutureDatetime, p.HttpUrl, p.AnyUrl, p.PostgresDsn, IPv4Address),
    *(p.IPvAnyAddress, p.IPvAnyNetwork, p.Base64Bytes, p.Base64Str, p.Json[list[int]], p.SecretStr, Colour),
    *(p.conint(multiple_of=3, le=9), p.constr(pattern="^a+$", max_length=3), p.conbytes(min_length=3)),
    *(p.condecimal(gt=0, max_digits=3, decimal_places=1), p.condate(ge=dt.date(2020, 1, 1)), Literal["a", 1]),
    *(Annotated[dt.timedelta, p.Field(gt=dt.timedelta(1))], Annotated[int, p.AfterValidator(odd)], list[UUID]),
    *(p.conlist(int, min_length=2, max_length=2), p.conset(int, max_length=1), tuple[int, str], dict[int, UUID]),
    *(p.PositiveInt | UUID, Decimal | p.HttpUrl | None, list[p.PositiveInt] | Limits, Fraction | dt.date),
    *(Limits, Line, Dog, Cat | Dog, Annotated[Cat | Dog, p.Field(discriminator="kind")], dict[str, Dog]),
    *(Point, list[Point] | int, p.Json[Point], p.RootModel[Point], Counter[str], OrderedDict[str, p.PositiveInt]),
    *(Annotated[deque[int], p.Field(max_length=1)], defaultdict[str, int], Annotated[Fraction, p.Field(gt=0)]),
    p.condecimal(multiple_of=Decimal("0.1")),
]
VALUES: list[Any] = [
    *(None, True, 0, -1, 2, 12, 10**20, 0.3, -2.25, 1e30, "", " ", "a", "abcd", "é", "1234", "-1", "1.5", "1e3", "1/0"),
    *("nan", "2001-01-01", "2001-13-01", "2001-01-01T25:00", "2001-01-01T00:00:00Z", "12:61", "P1X", "PT1S", "::1"),
    *("1.2.3.400", "1.2.3.4/8", "http://", "http://a:x", "ftp://a/", "123e4567-e89b-12d3-a456-42661417400g"),
    *("123e4567-e89b-12d3-a456-426614174000", "aGk", "/w==", "[1, ", '["x"]', "5 parsecs", [], [0], ["x", None]),
    *(-(2**63), "0x", "1_", "--1", "2001-02-30", "1:2:3:4", "a@b", "{}", [None], [{}], {"a": None}),
    *([1, 2, 3], [[1]], {}, {"a": 0}, {"a": "x"}, {"kind": "cow"}, {"kind": "dog", "a": 0}, {"1": {"kind": "x"}}),
]


def outcomes():
    """For each type and value: whether the call is refused, and the bytes of the reply."""
    found = {}
    for number, hint in enumerate(HINTS):
        model = p.create_model("Outer", part=(hint, ...))

        @quorate.replicated
        class Desk:
            def take(self, value: model) -> None:
                pass

        replica = Replica(Desk)
        for text in (json.dumps({"part": value}) for value in VALUES):
            with warnings.catch_warnings(action="ignore"):  # pytest would raise them, unlike the other process
                reply = replica.ask(encode_call("Desk", "a", "take.json", {"value": parse_word(text)}), False)
            found[f"{number} {text}"] = [not isinstance(decode_answer(reply), Returned), repr(reply)]
    return found


if __name__ == "__main__":
    print(json.dumps(outcomes()))
