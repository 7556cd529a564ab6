"""A call is accepted exactly if pydantic accepts its argument: as it is from Python, and as JSON over HTTP.

docs/reference/constraints.md lists the intended differences. Two of them apply here: a number may stand in for
another, and what a model's validators change is discarded.
"""

import json
from dataclasses import make_dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from ipaddress import ip_address
from random import Random
from typing import Annotated, Any, NamedTuple

import annotated_types as limits
import pydantic
import pytest
from typing_extensions import TypedDict

import quorate
from quorate.objects.engine.words import parse_word
from support.objects.replica import Replica, call_json

Field = pydantic.Field


def even(number):
    assert number % 2 == 0
    return number


NUMBERS = [
    limits.Gt(0),
    limits.Le(6),
    limits.Interval(ge=-1, lt=4),
    Field(ge=2),
    Field(multiple_of=3),
    Field(strict=True),
]
LENGTHS = [limits.MinLen(1), limits.Len(1, 2), Field(max_length=1)]
TO_LOWER, ABSOLUTE = CONVERTING = pydantic.StringConstraints(to_lower=True), pydantic.AfterValidator(abs)
URL = "https://example.org/a"
TIMES = [datetime(2001, 1, 1, tzinfo=UTC), datetime(2201, 1, 1, tzinfo=UTC), datetime(2201, 1, 1)]
LEAVES = [
    (int, [*NUMBERS, pydantic.AfterValidator(even), ABSOLUTE], [*range(-2, 8), 3 * 10**30]),
    (float, [*NUMBERS, Field(allow_inf_nan=False)], [-1.5, 0.0, 3.0, 6.5, float("inf")]),
    (
        Decimal,
        [*NUMBERS, Field(decimal_places=1), Field(max_digits=2)],
        [*map(Decimal, ["-1", "3", "2.5", "0.25", "120"])],
    ),
    (
        str,
        [*LENGTHS, Field(pattern="^[a-z]+$"), TO_LOWER, limits.Predicate(str.isascii)],
        ["", "a", "ab", "Ab", "äbc", "3"],
    ),
    (bytes, LENGTHS, [b"", b"a", b"abc"]),
    (date, [Field(gt=date(2020, 1, 1))], [date(2001, 1, 1), date(2201, 1, 1)]),
    *(
        (cls, [], [date(2001, 1, 1), date(2201, 1, 1), "2201-01-01"])
        for cls in (pydantic.PastDate, pydantic.FutureDate)
    ),
    *((cls, [], TIMES) for cls in (pydantic.AwareDatetime, pydantic.NaiveDatetime, pydantic.FutureDatetime)),
    (pydantic.HttpUrl, [], [pydantic.HttpUrl(URL), pydantic.AnyUrl("s3://a/b"), URL]),
    (pydantic.IPvAnyAddress, [], [ip_address("192.0.2.1"), ip_address("::1"), "::1"]),
]
STRAYS = [None, "x", 3, 2.5, True, [], {}]


class Drawn(NamedTuple):
    hint: Any
    value: Any
    """Draws the argument, the same with dictionaries for records, and whether it stands in for another number."""


def draw_leaf(random, is_in_model):
    cls, notes, values = random.choice(LEAVES)
    notes = [note for note in notes if not (is_in_model and note in CONVERTING)]
    hint = Annotated[cls, *random.sample(notes, random.randint(1, min(2, len(notes))))] if notes else cls

    def value():
        one = random.choice(STRAYS if random.random() < 0.15 else values)
        is_other_number = cls in (int, float, Decimal) and type(one) in (bool, int, float) and type(one) is not cls
        return one, one, is_other_number

    return Drawn(hint, value)


def draw_annotation(random, classes, depth=0, is_in_model=False):
    shape = random.choice(["leaf"] * (1 + 2 * depth) + ["list", "dict", "optional", "typed", "dataclass", "model"])
    if shape == "leaf" or depth == 3:
        return draw_leaf(random, is_in_model)
    inner = draw_annotation(random, classes, depth + 1, is_in_model or shape == "model")
    name = f"Record{len(classes)}"

    def several(make):
        drawn = [inner.value() for _ in range(random.randrange(3))]
        return make(one[0] for one in drawn), make(one[1] for one in drawn), any(one[2] for one in drawn)

    def record(make):
        value, plain, is_other_number = inner.value()
        return make(part=value), {"part": plain}, is_other_number

    if shape == "list":
        return Drawn(Annotated[list[inner.hint], random.choice(LENGTHS)], lambda: several(list))
    if shape == "dict":
        return Drawn(dict[str, inner.hint], lambda: several(lambda items: dict(zip("ab", items, strict=False))))
    if shape == "optional":
        return Drawn(inner.hint | None, inner.value)
    if shape == "model":
        classes.append(cls := pydantic.create_model(name, part=(inner.hint, ...)))
        return Drawn(cls, lambda: record(cls.model_construct))
    fields = {"part": inner.hint}
    classes.append(cls := TypedDict(name, fields) if shape == "typed" else make_dataclass(name, fields.items()))
    return Drawn(cls, lambda: record(cls))


def desk_for(hint):
    @quorate.replicated
    class Desk:
        entries: quorate.Map[int, hint] = quorate.Map()

        def take(self, value: hint) -> str:
            return repr(value)

        def store(self, key: int, value) -> None:
            self.entries[key] = value

    return Desk


def outcome(function, *arguments):
    try:
        return [function(*arguments)]
    except (TypeError, ValueError):
        return []


def as_plain(value):
    if hasattr(value, "part"):
        return {"part": as_plain(value.part)}
    if type(value) is dict:
        return {key: as_plain(one) for key, one in value.items()}
    return list(map(as_plain, value)) if type(value) is list else value


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(4, 60))])
def test_a_call_is_accepted_exactly_if_pydantic_accepts_it(seed):
    random, verdicts = Random(seed), set()
    for _ in range(25):
        hint, draw = draw_annotation(random, [])
        judge, replica = pydantic.TypeAdapter(hint), Replica(cls := desk_for(hint))
        desk = replica.open(cls, "a")
        for key in range(8):
            value, plain, is_other_number = draw()
            is_valid = [repr(as_plain(one)) for one in outcome(judge.validate_python, plain)] == [repr(plain)]
            if not is_other_number:
                assert bool(outcome(desk.take, value)) == is_valid, (hint, value)
                assert not is_valid or outcome(desk.store, key, value), (hint, value)
            text = json.dumps(plain, default=lambda one: one.decode() if type(one) is bytes else str(one))
            text = text.replace("Infinity", '"inf"')
            expected = [
                repr(one).replace("TzInfo(0)", "datetime.timezone.utc") for one in outcome(judge.validate_json, text)
            ]
            answer = call_json(replica, cls, "take", value=parse_word(text))
            assert ([answer] if type(answer) is str else []) == expected, (hint, text, answer)
            verdicts.add((is_valid, bool(expected)))
    assert verdicts >= {(True, True), (False, True), (False, False)}
