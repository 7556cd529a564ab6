"""A stored record keeps its limits, however its class declares them, and what pydantic accepts can be loaded."""

from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum
from typing import Generic, TypeVar

import pydantic
import pytest
from pydantic import BaseModel, Field, InstanceOf, PositiveInt
from typing_extensions import TypeAliasType

import quorate
from quorate.errors import ConfigurationError
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.declarations import lost_checks
from quorate.testing import LocalCluster

Status = Enum("Status", {"OPEN": "open", "PAID": "paid"})


class Order(BaseModel, use_enum_values=True):
    value: Status


@pydantic.dataclasses.dataclass
class Stock:
    value: int = field(default=1, metadata={"gt": 0, "unit": "kg"})


class Count(BaseModel):
    value: PositiveInt = 0


@dataclass
class Label:
    value: str = "a default is not checked"
    inner: "Label | None" = None


class Parcel(BaseModel, str_max_length=3):
    inner: Label


@dataclass
class Weight:
    value: int = field(metadata={"gt": 0})


class Load(BaseModel):
    inner: Weight


class Password(BaseModel, regex_engine="python-re"):
    value: str = Field(pattern="^(?!x)")


class Price(BaseModel):
    value: Decimal = 0.0


def shelf_for(hint):
    @quorate.replicated
    class Shelf:
        record: hint | None = None

        def put(self, record: hint) -> None:
            self.record = record

        def change(self, value=None):
            record = self.record
            while getattr(record, "inner", None):
                record = record.inner
            if value is not None:
                record.value = value
            return record.value

    return LocalCluster().open(Shelf, "a")


@pytest.mark.parametrize(
    ("hint", "record", "valid", "wrong"),
    [
        (Order, Order(value="open"), "paid", "bogus"),
        (Stock, Stock(), 2, -5),
        (Count, Count(), 1, 0),
        (Parcel, Parcel(inner={}), "abc", "abcd"),
        (Parcel, Parcel(inner={"inner": {}}), "abc", "abcd"),
        (Load, Load(inner={"value": 1}), 2, 0),
        (Password, Password(value="a"), "b", "x"),
        (Price, Price(), Decimal(1), Decimal("NaN")),
        (InstanceOf[Count], Count(), 1, -1),
    ],
)
def test_a_limit_holds_in_a_stored_record(hint, record, valid, wrong):
    shelf = shelf_for(hint)
    shelf.put(record)
    shelf.change(valid)
    with pytest.raises(pydantic.ValidationError):
        shelf.change(wrong)
    assert shelf.change() == valid


def test_a_float_may_be_the_default_of_a_decimal():
    shelf = shelf_for(Price)
    shelf.put(Price())
    with pytest.raises(TypeError, match="declared as a Decimal"):
        shelf.change(0.5)


Item = TypeVar("Item")
Quoted = TypeAliasType("Quoted", "PositiveInt | list[Quoted]")
Nested = TypeAliasType("Nested", PositiveInt | list["Nested"])


@dataclass
class Box(Generic[Item]):
    value: Item


class Crate(Box[PositiveInt]):
    pass


@dataclass
class Delivery:
    value: "PositiveInt"
    day: "date | None" = None  # noqa: F821


@pytest.mark.parametrize(
    ("hint", "place"), [(Crate, "Crate.value"), (list[Quoted], "Shelf.record"), (Delivery, "Delivery.value")]
)
def test_a_limit_that_replicas_would_not_see_is_refused_by_name(hint, place):
    with pytest.raises(ConfigurationError, match=f"{place} cannot be enforced"):
        shelf_for(hint)


def test_a_recursive_alias_keeps_its_limits():
    shelf = shelf_for(list[Nested])
    shelf.put([[[1]]])
    with pytest.raises(pydantic.ValidationError):
        shelf.put([[[-1]]])


def test_a_limit_in_the_type_argument_of_a_battery_is_refused():
    @quorate.replicated
    class Jobs(quorate.Queue[PositiveInt]):
        pass

    with pytest.raises(ConfigurationError, match=r"Jobs.put\(item\) cannot be enforced"):
        LocalCluster().open(Jobs, "a")
    with pytest.raises(TypeError, match="type argument of Queue cannot be enforced"):
        LocalCluster().open(quorate.Queue[PositiveInt], "a")
    for hint in (pydantic.HttpUrl, pydantic.JsonValue, Count):
        assert not LocalCluster().open(quorate.Queue[hint], "a")


def test_an_upgrade_asks_for_no_change_to_the_classes_of_quorate():
    @quorate.replicated
    class Jobs(quorate.Queue[Label]):
        pass

    assert lost_checks({"Jobs": class_info(Jobs)}) == []
