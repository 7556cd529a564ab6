"""A field may be managed by a descriptor or a property, in a replicated class and in a record."""

from dataclasses import dataclass, field, make_dataclass
from itertools import permutations

import pytest

import quorate
from support.objects.migrations import HEAD, with_libraries
from support.objects.replica import Replica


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

    def keep(self, record: Item | Shelf) -> list[Item | Shelf]:
        self.records.append(record)
        self.records[0].count += 1
        return self.records

    def add(self, name: str, amount: int) -> Item:
        setattr(self, name, getattr(self, name) + amount)
        return Item(getattr(self, name))


def test_a_descriptor_of_a_field_runs():
    stock = Replica(Stock).open(Stock, "a")
    assert [stock.add("own", 5), stock.add("own", 5)] == [Item(5), Item(10)]
    with pytest.raises(ValueError, match="negative"):
        stock.add("own", -50)


@pytest.mark.parametrize("record", [Item, Shelf])
def test_a_record_with_such_a_field_is_stored_changed_and_returned(record):
    stock = Replica(Stock).open(Stock, "a")
    stock.keep(record(1))
    assert stock.keep(record(7)) == [record(3), record(7)]


DESCRIPTORS = """
import msgspec, weakref
from dataclasses import dataclass
class Under:
    def __init__(self, key, default=int): self.key, self.default = key, default
    def __get__(self, holder, cls): return 0 if holder is None else vars(holder).get(self.key, self.default())
    def __set__(self, holder, value): vars(holder)[self.key] = value
class Inherited(Under):
    def __get__(self, holder, cls): return 0 if holder is None else vars(holder).get(self.key) or holder.base
class Shared:
    value = 0
    def __get__(self, holder, cls): return self.value
    def __set__(self, holder, value): self.value = value
class Outside:
    def __init__(self, values, key): self.values, self.key = values, key
    def __get__(self, holder, cls): return 0 if holder is None else self.values.get(self.key(holder), 0)
    def __set__(self, holder, value): self.values[self.key(holder)] = value
"""
PROPERTY = """
    @property
    def count(self): return self._count
    @count.setter
    def count(self, count): self._count = count
"""
LINES = {
    "plain": "@dataclass\nclass Line:\n    count: int = 0",
    "own name": "@dataclass\nclass Line:\n    count: int = Under('count')",
    "other name": "@dataclass\nclass Line:\n    count: int = Under('_n')",
    "property": "@dataclass\nclass Line:\n    count: int" + PROPERTY,
    "model": "class Line(pydantic.BaseModel):\n    count: int = 0",
}


def with_line(bank_of, line):
    bank = bank_of("")
    bank.switch("lines: list[Line] = []", with_libraries(DESCRIPTORS + line + HEAD))
    return bank


@pytest.mark.parametrize(("before", "after"), list(permutations(LINES, 2)))
def test_an_upgrade_may_add_change_or_remove_the_descriptor_of_a_record(bank_of, before, after):
    bank = with_line(bank_of, LINES[before])
    bank["a"].do("self.lines.append(Line(count=5))")
    for expected, line in ((6, after), (7, before)):
        bank.switch("lines: list[Line] = []", with_libraries(DESCRIPTORS + LINES[line] + HEAD))
        bank["a"].do("self.lines[0].count += 1")
        bank.restart()
        assert bank["a"].show("self.lines[0].count") == str(expected)


@pytest.mark.parametrize("line", LINES)
def test_a_migration_reads_and_sets_such_a_field_by_its_name(bank_of, line):
    bank = with_line(bank_of, LINES[line])
    bank["a"].do("self.lines.append(Line(count=5))")
    upgrade = "def upgrade(self, old): old['lines'][0]['count'] *= 100; self.lines = old['lines']"
    bank.switch(f"lines: list[Line] = []\n{upgrade}", with_libraries(DESCRIPTORS + LINES[line] + HEAD))
    assert bank["a"].show("self.lines[0].count") == "500"


EQUAL = {
    "Decimal('1.5')": "Decimal('1.50')",
    "0.0": "-0.0",
    "[1]": "[True]",
    "{1: 0, 2: 0}": "{2: 0, 1: 0}",
    "time(1, tzinfo=UTC)": "time(2, tzinfo=timezone(timedelta(hours=1)))",
    "{1: (Decimal(1),)}": "{1: (Decimal('1.0'),)}",
}


@pytest.mark.parametrize("before", EQUAL)
def test_a_migration_may_set_such_a_field_to_an_equal_value(bank_of, before):
    line = "from datetime import *\nfrom decimal import Decimal\n" + LINES["property"].replace("int", "object", 1)
    bank = with_line(bank_of, line)
    bank["a"].do(f"self.lines.append(Line({before}))")
    upgrade = f"def upgrade(self, old): old['lines'][0]['count'] = {EQUAL[before]}; self.lines = old['lines']"
    bank.switch(f"lines: list[Line] = []\n{upgrade}", with_libraries(DESCRIPTORS + line + HEAD))
    assert bank["a"].show("self.lines[0].count") == bank["a"].show(EQUAL[before])


MEMBERS = ["count: typing.ClassVar[int] = 2", "def count(self): return 2", "count = property(lambda self: 2)"]


@pytest.mark.parametrize("member", MEMBERS)
def test_a_lost_field_of_a_record_does_not_hide_a_member_of_its_class(bank_of, member):
    bank, head = with_line(bank_of, LINES["plain"]), "import typing\n" + DESCRIPTORS + "@dataclass\nclass Line:\n    "
    bank["a"].do("self.lines.append(Line(5))")
    with pytest.raises(Exception, match=r"`Line\.count` was a field"):
        bank.switch("lines: list[Line] = []", head + member + HEAD)
    bank.switch("lines: list[Line] = []", head + "pass" + HEAD)
    bank.switch("lines: list[Line] = []", head + member + HEAD)
    with pytest.raises(TypeError, match=r"has `count`.*migration"):
        bank["a"].show("self.lines")
    upgrade = "def upgrade(self, old): del old['lines'][0]['count']; self.lines = old['lines']"
    bank.switch(f"lines: list[Line] = []\n{upgrade}", head + member + HEAD)
    assert bank["a"].show("[vars(one) for one in self.lines]") == "[{}]"


def test_a_field_of_the_object_moves_behind_a_property_only_by_a_migration(bank_of):
    bank, hidden = bank_of("count: int = 0"), "_count: int = 0\ncount = property(lambda self: self._count)"
    bank["a"].do("self.count = 7")
    bank.assert_suspect(r"`Account\.count` was a field.*`_count`", hidden)
    bank.switch(f"{hidden}\ndef upgrade(self, old): self._count = old['count']")
    assert bank["a"].show("self.count") == "7"


def test_a_descriptor_without_a_default_and_a_frozen_dataclass_are_told_what_to_change():
    class Itself(Positive):
        def __get__(self, holder, cls):
            return self

    with pytest.raises(TypeError, match="`__get__`"):
        quorate.replicated(type("Stock", (), {"__annotations__": {"own": int}, "own": Itself("own")}))
    with pytest.raises(TypeError, match="@dataclass"):
        quorate.replicated(make_dataclass("Stock", [("tags", list, field(default_factory=list))], frozen=True))


def test_a_new_descriptor_gets_a_list_that_equals_its_default(bank_of):
    bank = with_line(bank_of, "@dataclass\nclass Line:\n    tags: list")
    bank["a"].do("self.lines.append(Line([]))")
    line = "@dataclass\nclass Line:\n    tags: list = Under('_tags', list)"
    bank.switch("lines: list[Line] = []", with_libraries(DESCRIPTORS + line + HEAD))
    bank["a"].do("self.lines[0].tags.append(1)")
    assert bank["a"].show("self.lines[0].tags") == "[1]"


def test_reading_a_record_runs_no_setter(bank_of):
    counting = PROPERTY.replace("self._count = count", "self._count = count; self.sets += 1")
    bank = with_line(bank_of, "@dataclass\nclass Line:\n    sets = 0\n    count: int" + counting)
    bank["a"].do("self.lines.append(Line(5))")
    bank["a"].do("self.lines[0].count += 1")
    assert bank["a"].show("vars(self.lines[0])") == "{'_count': 6, 'sets': 2}"


def test_a_record_that_becomes_a_model_was_given_its_fields(bank_of):
    bank = with_line(bank_of, LINES["plain"])
    bank["a"].do("self.lines.append(Line(5))")
    line = "class Line(pydantic.BaseModel, extra='allow'):\n    count: int\n    note: str = ''"
    bank.switch("lines: list[Line] = []", with_libraries(DESCRIPTORS + line + HEAD))
    bank["a"].do("self.lines[0].more = 1")
    assert bank["a"].show("self.lines[0].model_dump(exclude_unset=True)") == "{'count': 5, 'more': 1}"


ELSEWHERE = ["Shared()", "Outside({}, id)", "Outside(weakref.WeakKeyDictionary(), lambda holder: holder)"]
NOT_READ_BACK = {
    **{one: f"@dataclass(eq=False)\nclass Line:\n    count: int = {one}" for one in ELSEWHERE},
    "fallback": "@dataclass\nclass Line:\n    count: int = Inherited('count')\n    base: int = 3",
    "attribute under a property": "@dataclass\nclass Line:\n    n: int\n    count = Under('count')",
    "struct": "class Line(msgspec.Struct):\n    count: int\n    def __post_init__(self): assert self.count == 0",
}


@pytest.mark.parametrize("line", NOT_READ_BACK)
def test_a_record_that_would_not_be_read_back_is_not_stored(bank_of, line):
    bank = with_line(bank_of, NOT_READ_BACK[line])
    with pytest.raises(TypeError, match=r"would not be (read back|stored)|rename one"):
        bank["a"].do("self.lines += [Line(0), Line(0)]; self.lines[0].count = 5")
    assert bank["a"].show("self.lines") == "[]"


@pytest.mark.parametrize("descriptor", [*ELSEWHERE, "Under('_count')", "Inherited('count')"])
def test_a_descriptor_that_would_hide_a_field_of_the_object_is_refused(bank_of, descriptor):
    bank = bank_of("count: int = 0")
    bank["a"].do("self.count = 5")
    with pytest.raises(Exception, match=r"Account\.count would not show what is stored"):
        bank.switch(f"count: int = {descriptor}\nbase: int = 0", DESCRIPTORS + HEAD)
    bank.switch("count: int = Under('count')", DESCRIPTORS + HEAD)
    assert bank["a"].show("self.count") == "5"
