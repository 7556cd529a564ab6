"""A record whose class has changed never turns into a dictionary, even where no annotation names that class."""

import sys
from dataclasses import field, make_dataclass
from decimal import Decimal
from enum import Enum
from typing import NamedTuple

import pytest

import quorate
from quorate.objects.engine import losses
from support.objects.unions import CLASSES, head
from support.samples import crossed


def paid(more="", name="Paid", field="n: int"):
    frozen = head("dataclass", name).replace(f"@dataclass\nclass {name}", f"@dataclass(frozen=True)\nclass {name}")
    return frozen.replace("    n: int\n", f"    {field}\n    {more}\n")


UNTYPED = {
    "Any": ("x: typing.Any = None", "self.x = [Paid(1)]", "self.x[0]"),
    "list": ("x: list = []", "self.x.append(Paid(1))", "self.x[0]"),
    "dict": ("x: dict[int, typing.Any] = {}", "self.x[0] = Paid(1)", "self.x[0]"),
    "Log": ("x: quorate.Log[typing.Any] = quorate.Log()", "self.x.append(Paid(1))", "self.x[0]"),
    "Map": ("x: quorate.Map[int, list] = quorate.Map()", "self.x[0] = [Paid(1)]", "self.x[0][0]"),
    "set": ("x: set = set()", "self.x.add(Paid(1))", "next(iter(self.x))"),
    "key": ("x: quorate.Map[typing.Any, int] = quorate.Map()", "self.x[Paid(1)] = 0", "next(iter(self.x))"),
    "Dict": (
        "pass",
        "quorate.open_object(quorate.Dict, 'd')[0] = Paid(1)",
        "quorate.open_object(quorate.Dict, 'd')[0]",
    ),
}


CHANGES = {
    "a required field": (paid("unit: str"), "`Paid` does not fit"),
    "another name": (paid(name="Payment"), "`Paid` is of a class that the service no longer has"),
    "no class": (head("dataclass"), "`Paid` is of a class that the service no longer has"),
}


@crossed(place=UNTYPED, change=CHANGES)
def test_a_record_that_has_lost_its_class_is_refused_under_any_annotation(bank_of, place, change):
    bank, (body, store, value), (changed, problem) = bank_of("pass"), UNTYPED[place], CHANGES[change]
    bank.switch(body, paid())
    bank["a"].do(store)
    bank.switch(body, changed)
    with pytest.raises(TypeError, match=problem):
        bank["a"].show(f"type({value})")
    bank.switch(body, paid("unit: str = 'EUR'"))
    assert bank["a"].show(value) == "Paid(n=1, unit='EUR')"


@pytest.mark.parametrize("annotation", ["typing.Any", "list", "list[{}]"])
@pytest.mark.parametrize(
    ("name", "field"), [("Paid", "n: int; unit: str"), ("Paid", "m: int = 0"), ("Payment", "m: int = 0")]
)
def test_an_upgrade_that_would_spoil_the_argument_of_a_timer_is_refused(bank_of, annotation, name, field):
    bank, body = bank_of("pass"), f"def _ring(self, value: {annotation}): ..."
    bank.switch(body.format("Paid"), paid())
    bank["a"].do("quorate.call_later(5, self._ring, [Paid(1)])")
    with pytest.raises(ValueError, match="timer"):
        bank.switch(body.format(name), paid(name=name, field=field))
    bank.switch(body.format("Paid"), paid("unit: str = 'EUR'"))


def test_timers_that_an_upgrade_does_not_try_may_hold_any_class(bank_of, monkeypatch):
    bank, body = bank_of("pass"), "def _ring(self, value): ..."
    bank.switch(body, paid())
    bank["a"].do("quorate.call_later(1, self._ring, 0); quorate.call_later(5, self._ring, Paid(1))")
    monkeypatch.setattr(losses, "_TIMERS_TRIED", 1)
    with pytest.raises(ValueError, match="Paid has lost `n` and gained `m`"):
        bank.switch(body, paid(field="m: int = 0"))


def test_a_record_that_no_timer_holds_may_change(bank_of):
    bank, body = bank_of("pass"), "def _ring(self, value): ..."
    bank.switch(body, paid())
    bank["a"].do("quorate.call_later(1, self._ring, 0)")
    bank.switch(body, paid(field="m: int = 0"))
    assert bank["a"].show("Paid()") == "Paid(m=0)"


@pytest.mark.parametrize("kind", ["frozen", "named tuple", "enum", "integer enum"])
def test_a_map_misses_no_key_whose_class_has_a_new_name(bank_of, kind):
    def switch(name, body="x: quorate.Map[typing.Any, int] = quorate.Map()"):
        bank.switch(body, paid(name=name) if kind == "frozen" else head(kind, name))
        return CLASSES.get(kind, CLASSES["dataclass"])[1].replace("NAME", name)

    bank = bank_of("pass")
    bank["a"].do(f"self.x[{switch('Paid')}] = 1")
    key = switch("Payment")
    with pytest.raises(TypeError, match="stored when Payment had other fields or members, or another name"):
        bank["a"].show(f"self.x.get({key})")
    migration = f"def upgrade(self, old): self.y.update(({key}, one) for _, one in old['x'].items())"
    switch("Payment", f"y: quorate.Map[Payment, int] = quorate.Map()\n{migration}")
    assert bank["a"].show(f"self.y[{key}]") == "1"


@pytest.mark.parametrize(
    ("place", "migration"),
    [
        ("list", "def upgrade(self, old): self.x = [Paid(one['n'], 'EUR') for one in old['x']]"),
        ("Log", "@staticmethod\ndef upgrade_x(old): return Paid(old['n'], 'EUR')"),
    ],
)
def test_a_migration_replaces_such_a_record(bank_of, place, migration):
    bank, (body, store, value) = bank_of("pass"), UNTYPED[place]
    bank.switch(body, paid())
    bank["a"].do(store)
    bank.switch(f"{body}\n{migration}", paid("unit: str"))
    assert bank["a"].show(value) == "Paid(n=1, unit='EUR')"


def test_such_a_record_is_no_argument_and_does_no_harm_in_a_removed_field(bank_of):
    bank, take = bank_of("pass"), "def take(self, value): ..."
    bank.switch(f"x: list = []\n{take}", paid())
    bank["a"].do("self.x.append(Paid(1))")
    old = sys.modules[bank.path.stem].Paid(1)
    bank.switch(f"y: list = []\n{take}", paid("unit: str"))
    bank["a"].do("self.y.append(1)")
    with pytest.raises(TypeError, match="does the client use another version"):
        bank["a"].take(old)


def test_two_classes_are_renamed_at_once_while_a_timer_holds_one(bank_of):
    bank, body = bank_of("pass"), "def _ring(self, value: {}): ..."
    bank.switch(body.format("Paid"), paid())
    bank["a"].do("quorate.call_later(5, self._ring, Paid(1))")
    bank.switch(body.format("Payment"), paid(name="Payment").replace("class Entry", "class Line"))
    assert bank["a"].show("Payment(1), Line('x')") == "(Payment(n=1), Line(text='x'))"


def record(name, hint=int):
    return make_dataclass(name, [("n", hint)], frozen=True)


def named_tuple(name):
    return NamedTuple(name, [("n", int)])


RENAMED = {
    "record": (record("Sku")(1), record("Article")(1)),
    "named tuple": (named_tuple("Sku")(1), named_tuple("Article")(1)),
    "enum": (Enum("State", "NEW").NEW, Enum("Phase", "NEW").NEW),
}
CONVERTED = {
    "number": (Decimal("19.99"), 19.99),
    "annotation": (record("User", list[str])(["x", "x"]), record("User", set[str])({"x"})),
}


@pytest.mark.parametrize("change", CONVERTED)
def test_compare_and_set_takes_what_get_has_converted(quorate_cluster, change):
    old, new = CONVERTED[change]
    quorate_cluster.open(quorate.Dict[str, type(old)], "d")["k"] = old
    values = quorate_cluster.open(quorate.Dict[str, type(new) | None], "d")
    assert values["k"] == new
    assert not values.compare_and_set("absent", new, None)
    assert [values.compare_and_set("k", new, None) for _ in range(2)] == [True, False]


JOBS = {
    "a new field": [("state", str, field(default="new"))],
    "a field that the constructor does not set": [("state", str, field(default="new", init=False))],
}


@pytest.mark.parametrize("is_typed", [False, True])
@pytest.mark.parametrize("change", JOBS)
def test_a_field_that_is_not_stored_matches_only_its_default(quorate_cluster, change, is_typed):
    job = make_dataclass("Job", [("n", int), *JOBS[change]])
    jobs, running = quorate_cluster.open(quorate.Dict[str, job] if is_typed else quorate.Dict, "d"), job(1)
    quorate_cluster.open(quorate.Dict, "d")["k"] = make_dataclass("Job", [("n", int)])(1)
    running.state = "running"
    assert not jobs.compare_and_set("k", running, job(2))
    assert [jobs.compare_and_set("k", job(1), job(2)) for _ in range(2)] == [True, False]


@pytest.mark.parametrize("change", RENAMED)
def test_the_batteries_refuse_keys_whose_class_a_client_has_renamed(quorate_cluster, change):
    old, new = RENAMED[change]
    quorate_cluster.open(quorate.Dict[type(old), int], "d")[old] = 1
    quorate_cluster.open(quorate.Set[type(old)], "s").add(old)
    values, items = (quorate_cluster.open(*one) for one in ((quorate.Dict[type(new), int], "d"), (quorate.Set, "s")))
    for use in (values.get, lambda key: values.set(key, 2), items.has, items.add):
        with pytest.raises(TypeError, match="use keys of one class"):
            use(new)
    with pytest.raises(TypeError, match="open the object with the types that it holds"):
        values.items()
    assert quorate_cluster.open(quorate.Dict[type(old), int], "d").items() == [(old, 1)]


def test_two_enums_with_equal_values_may_be_parts_of_one_key(quorate_cluster):
    colour, size = Enum("Colour", "RED BLUE"), Enum("Size", "SMALL LARGE")
    items = quorate_cluster.open(quorate.Set, "s")
    assert all(map(items.add, [colour.RED, (colour.RED, size.LARGE), (colour.BLUE, size.SMALL), size.LARGE]))
