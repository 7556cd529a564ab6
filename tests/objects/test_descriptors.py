"""A field may be managed by a descriptor or a property, in a replicated class and in a record."""

from dataclasses import dataclass

import pytest

import quorate
from objects.conftest import Replica


class Positive:
    def __init__(self, key):
        self.key = key

    def __get__(self, holder, cls):
        return 0 if holder is None else vars(holder).get(self.key, 0)

    def __set__(self, holder, value):
        if value < 0:
            raise ValueError("negative")
        vars(holder)[self.key] = value


@dataclass
class Item:
    count: int = Positive("_count")


@dataclass
class Shelf:
    count: int

    @property
    def count(self):
        return self._count

    @count.setter
    def count(self, count):
        self._count = count


@quorate.replicated
class Stock:
    records: list[Item | Shelf] = []  # noqa: RUF012 - the default of a field
    own: int = Positive("own")
    hidden: int = Positive("_hidden")

    def keep(self, record: Item | Shelf) -> list[Item | Shelf]:
        self.records.append(record)
        self.records[0].count += 1
        return self.records

    def add(self, name: str, amount: int) -> Item:
        setattr(self, name, getattr(self, name) + amount)
        return Item(getattr(self, name))


def test_a_descriptor_of_a_field_runs_or_is_refused():
    stock = Replica(Stock).open(Stock, "a")
    assert [stock.add("own", 5), stock.add("own", 5)] == [Item(5), Item(10)]
    with pytest.raises(ValueError, match="negative"):
        stock.add("own", -50)
    with pytest.raises(AttributeError, match="no field '_hidden'"):
        stock.add("hidden", 5)


@pytest.mark.parametrize("record", [Item, Shelf])
def test_a_record_with_such_a_field_is_stored_changed_and_returned(record):
    stock = Replica(Stock).open(Stock, "a")
    stock.keep(record(1))
    assert stock.keep(record(7)) == [record(3), record(7)]
