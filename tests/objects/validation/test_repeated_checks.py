"""A check that the replicas repeat has no effects, refuses no valid code, and gives one verdict in every process."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import date
from functools import cache
from itertools import count
from typing import Annotated

import pydantic
import pytest

import quorate
from objects.validation.test_constraints import ALWAYS, TOMORROW, YESTERDAY, replica_of


@quorate.replicated
class Stock:
    made: int = 0
    limits: quorate.Map[str, list[int]] = quorate.Map()
    ids: quorate.Log[str] = quorate.Log()

    def remind(self) -> None:
        pass

    def summary(self) -> tuple[int, int, int]:
        return self.made, len(self.ids), quorate.call_later(1, self.remind)


@ALWAYS
@dataclass
class Order:
    count: int

    def __post_init__(self):
        stock = quorate.open_object(Stock, "a")
        if self.count > stock.limits["tea"][-1]:
            raise ValueError("too many")
        stock.made += 1
        stock.ids.append(str(quorate.uuid()))
        quorate.call_later(60, stock.remind)


@quorate.replicated
class Orders:
    orders: list[Order] = field(default_factory=list)

    def add(self) -> None:
        quorate.open_object(Stock, "a").limits["tea"] = [5]
        self.orders.append(Order(1))

    def change(self, count: int, limit: int = 0) -> None:
        if limit:
            quorate.open_object(Stock, "a").limits["tea"].append(limit)
        self.orders[0].count = count


def test_a_repeated_check_sees_the_objects_of_the_call_and_changes_none():
    orders = (replica := replica_of(Orders, Stock)).open(Orders, "a")
    orders.add()
    draws = replica.service.table.get(b"\0random")
    orders.change(2)
    orders.change(7, limit=7)
    for call in (lambda: orders.change(8), lambda: orders.change(4, limit=3)):
        with pytest.raises(ValueError, match="too many"):
            call()
    assert replica.open(Stock, "a").summary() == (1, 1, 2)
    assert replica.service.table.get(b"\0random") == draws == 1


@quorate.replicated
class Adder:
    total: int = 0

    def add(self, amounts: list[pydantic.PositiveInt]) -> int:
        return sum(amounts)

    def first(self, amounts: Iterable[pydantic.PositiveInt]) -> int:
        return next(amounts)

    def add_rows(self, rows: list[list[pydantic.PositiveInt]]) -> int:
        return sum(map(sum, rows))

    def pass_on(self, low: int) -> list[int]:
        forms = (low, 3), range(low, 4), (one for one in (low, 3))
        return [*map(self.add, forms), self.first(amounts=iter([low, 3]))]

    def pass_generator(self, low: int) -> int:
        return quorate.open_object(Adder, "b").add(one for one in (3, low))

    def pass_uncheckable(self, is_nested: bool) -> int:
        return self.add_rows([iter([1])]) if is_nested else self.first(count(1))


def test_only_the_constraints_judge_what_a_method_passes_on():
    adder = replica_of(Adder).open(Adder, "a")
    for _ in range(2):  # an object that exists takes the fast path
        assert (adder.pass_on(1), adder.pass_generator(1)) == ([4, 6, 4, 1], 4)
        for call in (adder.pass_on, adder.pass_generator):
            with pytest.raises(pydantic.ValidationError, match="greater than 0"):
                call(-1)
    for is_nested in (False, True):
        with pytest.raises(TypeError, match=r"cannot be checked.*list"):
            adder.pass_uncheckable(is_nested)


def known_code(code):
    return {"de": "de", "fr": "fr"}[code]


class Coded(pydantic.BaseModel, revalidate_instances="always"):
    code: Annotated[str, pydantic.BeforeValidator(known_code)] = "de"


class Tagged(pydantic.BaseModel):
    tags: Annotated[list[pydantic.constr(max_length=3)], pydantic.BeforeValidator(lambda text: text.split(","))]


class Comment(pydantic.BaseModel):
    text: Annotated[str, pydantic.AfterValidator(lambda text: text.strip("<>"))]


class Thread(pydantic.BaseModel):
    tagged: pydantic.SkipValidation[Tagged]
    comment: Comment


@dataclass
class Doubled:
    count: int

    def __post_init__(self):
        self.count *= 2


class Login(pydantic.BaseModel):
    pin: str = pydantic.Field(min_length=4, exclude=True)
    day: Annotated[date, pydantic.PlainSerializer(lambda day: day.year)] = TOMORROW
    key: pydantic.Base64Bytes = b""


@cache
def template():
    return Tagged(tags="a,b")


@quorate.replicated
class Desk:
    coded: Coded = Coded()
    tagged: Tagged | None = None

    def take(self, value: object) -> None:
        pass

    def trust(self, both: tuple[pydantic.SkipValidation[Tagged], Comment]) -> None:
        pass

    def recode(self, code: str) -> None:
        self.coded.code = code

    def from_template(self) -> None:
        self.tagged = template().model_copy(deep=True)


def test_an_argument_has_to_pass_its_own_checks_and_come_out_equal():
    desk = replica_of(Desk).open(Desk, "a")
    for valid in (Comment(text="<b>"), Doubled(0), Login(pin="1234", day=YESTERDAY), Login(pin="1234", key="aGVsbG8=")):
        desk.take(valid)
    for invalid, why in [
        (Comment.model_construct(text="<b>"), "would change its `text`"),
        (Doubled(1), "would change its `count`"),
        (Tagged(tags="a,b"), "SkipValidation"),
        (Login.model_construct(pin="1"), "at least 4"),
    ]:
        with pytest.raises((TypeError, ValueError), match=why):
            desk.take([invalid])


def test_skip_validation_turns_off_only_the_repetition_of_its_own_records():
    desk = replica_of(Desk).open(Desk, "a")
    for call in (lambda *both: desk.trust(both), lambda one, other: desk.take(Thread(tagged=one, comment=other))):
        call(Tagged(tags="a,b"), Comment(text="a"))
        with pytest.raises(pydantic.ValidationError, match="at most 3"):
            call(Tagged.model_construct(tags=["long"]), Comment(text="a"))
        with pytest.raises(TypeError, match="would change"):
            call(Tagged(tags="a,b"), Comment.model_construct(text="<b>"))


def test_a_refusal_counts_whatever_its_exception():
    desk = replica_of(Desk).open(Desk, "a")
    for _ in range(2):
        with pytest.raises(KeyError):
            desk.recode("xx")
        desk.recode("fr")


def test_a_cached_record_gets_one_verdict_in_a_cold_and_in_a_warm_process():
    template.cache_clear()
    for _ in range(2):
        replica = replica_of(Desk)
        replica.open(Desk, "a").from_template()


CALENDAR = """
import datetime, pydantic, quorate

DUE = pydantic.TypeAdapter(list[pydantic.FutureDate])

@pydantic.validate_call
def born_on(day: pydantic.PastDate) -> None:
    pass

@quorate.replicated
class Account:
    def do(self, code: str, day: datetime.date) -> None:
        eval(code)
"""


def test_adapters_and_validated_calls_see_the_agreed_time(bank_of):
    bank = bank_of("", CALENDAR)
    bank.time = replica_of(Desk).time
    for code, valid, invalid in [
        ("DUE.validate_python([day])", TOMORROW, YESTERDAY),
        ("pydantic.TypeAdapter(pydantic.FutureDate).validate_python(day)", TOMORROW, YESTERDAY),
        ("born_on(day)", YESTERDAY, TOMORROW),
    ]:
        bank["a"].do(code, valid)
        with pytest.raises(pydantic.ValidationError, match="Date should be"):
            bank["a"].do(code, invalid)
