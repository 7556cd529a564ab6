"""A check that the replicas repeat has no effects, refuses no valid code, and gives one verdict in every process."""

import subprocess
import sys
from collections.abc import Iterable
from dataclasses import InitVar, dataclass, field
from datetime import date
from functools import cache
from itertools import count
from typing import Annotated

import pydantic
import pytest

import quorate
from objects.validation.test_constraints import TOMORROW, YESTERDAY, replica_of
from quorate.objects.validation.judged import watch_constructor


@quorate.replicated
class Stock:
    made: int = 0
    limits: quorate.Map[str, list[int]] = quorate.Map()
    ids: quorate.Log[str] = quorate.Log()

    def remind(self) -> None:
        pass

    def summary(self) -> tuple[int, int, int]:
        return self.made, len(self.ids), quorate.call_later(1, self.remind)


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


def within_limit(count, info):
    if count > info.context["limit"]:
        raise ValueError("too many")
    return count


class Limited(pydantic.BaseModel):
    count: Annotated[int, pydantic.Field(ge=0), pydantic.AfterValidator(within_limit)] = 0


def known_code(code):
    return {"de": "de", "fr": "fr"}[code]


def short_code(code):
    if len(code) > 2:
        raise TypeError("too long")
    return code


class Coded(pydantic.BaseModel):
    known: Annotated[str, pydantic.BeforeValidator(known_code)] = ""
    short: Annotated[str, pydantic.BeforeValidator(short_code)] = ""
    count: int = 0
    day: Annotated[date | None, pydantic.BeforeValidator(lambda text: text and date.fromisoformat(text))] = None


class CheckedInput(pydantic.BaseModel):
    count: int

    @pydantic.model_validator(mode="before")
    @classmethod
    def _check(cls, data):
        if data["count"] < 0:
            raise TypeError("negative")
        return data


@dataclass
class Capped:
    count: int
    cap: InitVar[int | None] = 3

    def __post_init__(self, cap):
        if self.count < 0:
            raise TypeError("negative")
        if cap and self.count > cap:
            raise ValueError("too many")


def holder_of(make):
    @quorate.replicated
    class Holder:
        record: type(make()) | None = None

        def fill(self) -> None:
            self.record = make()

        def assign(self, name: str, value: object) -> None:
            setattr(self.record, name, value)

    (holder := replica_of(Holder).open(Holder, "a")).fill()
    return holder


class Tagged(pydantic.BaseModel):
    tags: list[str]

    @pydantic.field_validator("tags", mode="before")
    @classmethod
    def _split(cls, text):
        tags = text.split(",")
        assert "bad" not in tags
        return tags


class SplitInput(pydantic.BaseModel):
    tags: list[str]

    @pydantic.model_validator(mode="before")
    @classmethod
    def _split(cls, data):
        tags = data["tags"].split(",")
        assert "bad" not in tags
        return {"tags": tags}


class SplitByInit(pydantic.BaseModel):
    tags: list[str]

    def __init__(self, text):
        super().__init__(tags=text.split(","))
        assert "bad" not in self.tags


@dataclass
class SplitByHook:
    tags: list[str] | str

    def __post_init__(self):
        self.tags = self.tags.split(",")
        assert "bad" not in self.tags


@pytest.mark.parametrize(
    ("make", "name", "value"),
    [
        (lambda: Tagged(tags="a,b"), "tags", ["a", "bad"]),
        (lambda: SplitInput(tags="a,b"), "tags", ["a", "bad"]),
        (lambda: SplitByInit("a,b"), "tags", ["a", "bad"]),
        (lambda: SplitByHook("a,b"), "tags", ["a", "bad"]),
        (lambda: Limited.model_validate({"count": 1}, context={"limit": 5}), "count", 6),
        (lambda: Coded(day="2030-01-01"), "day", date(2031, 1, 1)),
    ],
)
def test_a_change_is_refused_if_its_check_cannot_run_to_its_end(make, name, value):
    holder = holder_of(make)
    with pytest.raises(TypeError, match=r"replicas check a \w+ again.*accept"):
        holder.assign(name, value)
    holder.fill()


class Tolerant(pydantic.BaseModel, extra="allow"):
    __pydantic_extra__: dict[str, pydantic.PositiveInt]
    tags: list[str]

    @pydantic.field_validator("tags", mode="before")
    @classmethod
    def _split(cls, tags):
        tags = tags.split(",") if isinstance(tags, str) else tags
        assert "bad" not in tags
        return tags


@pytest.mark.parametrize(
    ("make", "name", "valid", "invalid", "error"),
    [
        (Coded, "known", "fr", "xx", KeyError),
        (lambda: Coded(known="de"), "known", "fr", "xx", KeyError),
        (Coded, "short", "fr", "long", TypeError),
        (lambda: CheckedInput(count=1), "count", 2, -1, TypeError),
        (lambda: Tolerant(tags="a,b"), "tags", ["a"], ["a", "bad"], pydantic.ValidationError),
        (lambda: Tolerant(tags="a,b"), "extra", 1, -1, pydantic.ValidationError),
        (lambda: Capped(1, 10), "count", 5, -1, TypeError),
    ],
)
def test_a_refusal_counts_whatever_its_exception(make, name, valid, invalid, error):
    holder = holder_of(make)
    for _ in range(2):
        with pytest.raises(error):
            holder.assign(name, invalid)
        holder.assign(name, valid)


def test_a_watched_hook_hides_no_override():
    @dataclass
    class Base:
        count: int

        def __post_init__(self):
            pass

    class Positive(Base):
        def __post_init__(self):
            assert self.count > 0

    class Plain(Base):
        pass

    class Both(Plain, Positive):
        pass

    for cls in (Plain, Both):
        watch_constructor(cls, True)
    with pytest.raises(AssertionError):
        Both(0)


class Hashed(pydantic.BaseModel):
    password: Annotated[str, pydantic.Field(max_length=30), pydantic.AfterValidator(lambda text: text * 10)]


@cache
def cached_account():
    return Hashed(password="secret")


class Accounts:
    @staticmethod
    @cache
    def guest():
        return Hashed(password="guest")


@pytest.mark.parametrize("make", [cached_account, Accounts.guest])
def test_a_cached_record_gets_one_verdict_in_a_cold_and_in_a_warm_process(make):
    @quorate.replicated
    class Holder:
        record: Hashed | None = None

        def fill(self) -> None:
            self.record = make().model_copy()

    make.cache_clear()
    for _ in range(2):
        with pytest.raises(pydantic.ValidationError, match="at most 30"):
            replica_of(Holder).open(Holder, "a").fill()


SCRIPT = """
import pydantic, quorate
from quorate.testing import LocalCluster

class Limited(pydantic.BaseModel):
    count: int
    def model_post_init(self, context):
        assert self.count <= context["limit"]

    @pydantic.field_validator("count")
    @classmethod
    def _double(cls, count):
        assert count == 1
        return 2

@quorate.replicated
class Holder:
    record: Limited | None = None
    def fill(self) -> None:
        self.record = Limited.model_validate({"count": 1}, context={"limit": 5})

LocalCluster().open(Holder, "a").fill()
"""


def test_the_classes_of_a_script_are_the_users_own(tmp_path):
    (path := tmp_path / "script.py").write_text(SCRIPT)
    assert subprocess.run([sys.executable, path], capture_output=True, check=False).stderr == b""


DUE = pydantic.TypeAdapter(list[pydantic.FutureDate])


@pydantic.validate_call
def born_on(day: pydantic.PastDate) -> date:
    return day


@quorate.replicated
class Calendar:
    def adapt(self, day: date) -> None:
        DUE.validate_python([day])

    def adapt_anew(self, day: date) -> None:
        pydantic.TypeAdapter(pydantic.FutureDate).validate_json(f'"{day}"')

    def call(self, day: date) -> None:
        born_on(day)


def test_adapters_and_validated_calls_see_the_agreed_time():
    calendar = replica_of(Calendar).open(Calendar, "a")
    for method, valid, invalid in [
        (calendar.adapt, TOMORROW, YESTERDAY),
        (calendar.adapt_anew, TOMORROW, YESTERDAY),
        (calendar.call, YESTERDAY, TOMORROW),
    ]:
        method(valid)
        with pytest.raises(pydantic.ValidationError, match="Date should be"):
            method(invalid)
    assert DUE.validate_python([YESTERDAY]) == [YESTERDAY]
    old = (replica := replica_of(Calendar, activated_in=5)).open(Calendar, "a")
    replica.state_format = 5
    old.adapt(YESTERDAY)
