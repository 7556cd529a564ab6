"""`quorate.Index`, judged by SQLite."""

import sqlite3
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from random import Random
from typing import TypedDict

import pydantic
import pytest

import quorate
from quorate.core.ports import Context
from quorate.objects.containers import btree, index_trees
from quorate.objects.rows import INDEXED
from support.samples import short_and_long

HEAD = """
import quorate
from dataclasses import dataclass
from enum import Enum

Colour = Enum("Colour", {"RED": %d, "BLUE": 2})

@dataclass
class Row:
    a: int | None
    b: str | None
    colour: Colour
    code: int | None

@quorate.replicated
class Account:
    m: quorate.%s[int, Row] = quorate.%s()

    def change(self, steps: list, fails: bool) -> None:
        for what, key, a, b, colour, code in steps:
            if what == "put":
                self.m[key] = Row(a, b, Colour[colour], code)
            elif what == "delete":
                self.m.pop(key, None)
            elif what == "edit" and key in self.m:
                self.m[key].a, self.m[key].code = a, code
            elif what == "swap" and key in self.m and a in self.m:
                self.m[key].code, self.m[a].code = self.m[a].code, self.m[key].code
            elif what == "clear":
                self.m.clear()
            elif what == "copy":
                self.m = dict(self.m)
            elif what == "ask" and hasattr(self, "by_a"):
                assert [k for k, _ in self.by_a.find(1)] == sorted(
                    (k for k in self.m if self.m[k].a == 1), key=lambda k: (self.m[k].b is not None, self.m[k].b, k)
                )
        if fails:
            raise ZeroDivisionError

    @quorate.reads
    def page(self, index: str, prefix: list, options: dict, after: quorate.Cursor | None) -> tuple:
        found, cursor = getattr(self, index).page(*prefix, after=after, **options)
        return [key for key, _ in found], cursor

    @quorate.reads
    def size(self) -> int:
        return len(self.m)
"""
INDEXES = {"by_a": ("a", "b"), "by_colour": ("colour",), "by_code": ("code",)}
DECLARATIONS = {name: f"{name} = quorate.Index(m, *{on}, unique={name == 'by_code'})" for name, on in INDEXES.items()}


def head(red=1, kind="Map"):
    return HEAD % (red, kind, kind)


def tick(bank):
    bank.service.tick(Context(b"", bank.time, b"", 1, state_format=bank.state_format))


def settle(bank):
    while bank.service.next_deadline() == 0:
        tick(bank)


@pytest.fixture
def small_steps(monkeypatch):
    monkeypatch.setattr(btree, "FANOUT", 4)
    monkeypatch.setattr(index_trees, "ENTRIES_AT_ONCE", 4)
    monkeypatch.setattr(index_trees, "ENTRIES_IN_BACKGROUND", 4)


class Judge:
    """The same rows in SQLite, which gets each call's net changes."""

    def __init__(self, db):
        self.db, self.rows, self.red = db, {}, 1
        db.execute("create table m(key primary key, a, b, colour, code)")

    def after(self, steps):
        rows = {key: list(row) for key, row in self.rows.items()}
        for what, key, a, b, colour, code in steps:
            if what == "put":
                rows[key] = [a, b, colour, code]
            elif what == "delete":
                rows.pop(key, None)
            elif what == "edit" and key in rows:
                rows[key][0], rows[key][3] = a, code
            elif what == "swap" and key in rows and a in rows:
                rows[key][3], rows[a][3] = rows[a][3], rows[key][3]
            elif what == "clear":
                rows.clear()
        return rows

    def store(self, rows):
        with self.db:
            self.db.executemany("delete from m where key = ?", [(k,) for k in self.rows if rows.get(k) != self.rows[k]])
            changed = [(key, *row) for key, row in rows.items() if row != self.rows.get(key)]
            self.db.executemany("insert into m values(?, ?, ?, ?, ?)", changed)
        self.rows = rows

    def keys(self, index, prefix, start, stop, reverse):
        columns = [f"iif(colour = 'RED', {self.red}, 2)" if one == "colour" else one for one in INDEXES[index]]
        terms = [f"{columns[0]} is not null"] + [f"{one} = ?" for one in columns[: len(prefix)]]
        bounds = {sign: value for sign, value in ((">=", start), ("<", stop)) if value is not None}
        terms += [f"{columns[len(prefix)]} {sign} ?" for sign in bounds]
        order = ", ".join(one + " desc" * reverse for one in (*columns, "key"))
        query = f"select key from m where {' and '.join(terms)} order by {order}"
        return [key for (key,) in self.db.execute(query, [*prefix, *bounds.values()])]


def any_step(random):
    what = random.choices(["put", "edit", "swap", "delete", "ask", "copy", "clear"], [50, 20, 10, 15, 8, 1, 0.3])[0]
    a, code = random.choice([None, *range(-2, 5)]), random.choice([None, None, *[random.randrange(150)] * 5])
    b = random.choice([None, "", "x", "xy"])
    return what, random.randrange(-5, 40), a, b, random.choice(["RED", "BLUE"]), code


def compare_a_query(bank, judge, index, random):
    values = {"a": [-1, 1, 3], "b": ["", "x", "xx"], "colour": [1, 2, 3], "code": range(150)}
    given = [random.choice(values[field]) for field in INDEXES[index]][: random.randrange(3)]
    following = [values[field] for field in INDEXES[index][len(given) :]]
    start, stop = (random.choice([None, random.choice(following[0])]) if following else None for _ in range(2))
    options, pages, cursor = {"start": start, "stop": stop, "reverse": random.random() < 0.5}, [], None
    while not pages or cursor:
        keys, cursor = bank["a"].page(index, given, options | {"limit": random.randint(1, 9)}, cursor)
        pages.append(keys)
    assert [key for page in pages for key in page] == judge.keys(index, given, **options)


@pytest.mark.parametrize("seeds", short_and_long(range(2), range(2, 30)))
def test_it_agrees_with_sqlite(bank_of, small_steps, seeds):
    for seed in seeds:
        with closing(sqlite3.connect(":memory:")) as db:
            play(bank_of("\n".join(DECLARATIONS.values()), head()), Judge(db), Random(seed))


def play(bank, judge, random):
    declared = list(INDEXES)
    judge.db.execute("create unique index by_code on m(code)")
    for turn in range(1, 300):
        steps, fails = [any_step(random) for _ in range(random.randint(1, 4))], random.random() < 0.1
        expected = ZeroDivisionError if fails else None
        try:
            bank["a"].change(steps, fails)
            error = None
        except (ZeroDivisionError, quorate.DuplicateKey, quorate.IndexNotReady) as raised:
            error = type(raised)
        if error is quorate.IndexNotReady:
            assert bank.service.unfinished_indexes()
        else:
            try:
                _ = fails or judge.store(judge.after(steps))
            except sqlite3.IntegrityError:
                expected = quorate.DuplicateKey
            assert error is expected, steps
        tick(bank)
        for index in declared:
            with suppress(*[quorate.IndexNotReady] * bool(turn % 30 < 25)):
                compare_a_query(bank, judge, index, random)
        if turn % 30 == 0:
            declared = ["by_code", *random.sample(list(INDEXES)[:2], random.randint(0, 2))]
            judge.red = judge.red if turn == 180 else turn % 4 | 1  # a new migration needs the former values
            migration = "\n@staticmethod\ndef upgrade_m(old): return dict(old)" * (turn > 150)
            kind = random.choice(["Map", "SortedMap"])
            bank.switch("\n".join(DECLARATIONS[name] for name in declared) + migration, head(judge.red, kind))
        elif turn % 30 == 2:
            bank.restart()
        elif turn % 30 == 20:
            settle(bank)
    bank.delete(bank["a"])
    settle(bank)
    assert not [key for key in bank.service.table if key.startswith(b"\0entry") and INDEXED in key]
    assert len(bank.service.table) < 10


def put(*codes):
    return [("put", key, 1, "", "RED", code) for key, code in codes]


def test_a_record_with_none_in_a_later_field_is_found_by_its_prefix_and_is_no_duplicate(bank_of):
    bank = bank_of("i = quorate.Index(m, 'a', 'b', 'code', unique=True)", head())
    rows = [(1, "x", 5), (1, None, 7), (1, None, 7), (1, None, 6), (1, "x", None), (1, "x", None), (None, "x", 5)]
    bank["a"].change([("put", key, a, b, "RED", code) for key, (a, b, code) in enumerate(rows)], False)
    bank.restart()
    assert bank["a"].page("i", [1], {}, None)[0] == [3, 1, 2, 4, 5, 0]
    assert bank["a"].page("i", [1], {"stop": "y"}, None)[0] == [4, 5, 0]
    assert bank["a"].page("i", [1, "x", 5], {}, None)[0] == [0]
    with pytest.raises(quorate.DuplicateKey):
        bank["a"].change([("edit", 4, 1, "", "", 5)], False)


def test_duplicates_keep_an_index_from_being_built_until_they_are_mended(bank_of, small_steps):
    bank = bank_of("pass", head())
    bank["a"].change(put(*((key, key % 18) for key in range(20))), False)
    bank.switch(DECLARATIONS["by_code"], head())
    tick(bank)
    tick(bank)
    assert bank.service.unfinished_indexes() == [("Account.by_code", "is being built, and has 4 of 20 entries")]
    bank["a"].change(put((20, 20)), False)
    settle(bank)
    ((_, why),) = bank.service.unfinished_indexes()
    assert "2 keys are duplicates" in why
    with pytest.raises(quorate.IndexNotReady, match="2 keys are duplicates"):
        bank["a"].page("by_code", [], {}, None)
    with pytest.raises(quorate.DuplicateKey):
        bank["a"].change(put((21, 5)), False)
    bank["a"].change([("edit", 0, 3, "", "", 0), ("edit", 19, 1, "", "", 99)], False)
    bank["a"].change([("delete", 18, 0, "", "", 0)], False)
    assert (bank["a"].page("by_code", [0], {}, None), bank.service.unfinished_indexes()) == (([0], None), [])


def test_a_unique_index_that_is_built_anew_admits_no_duplicate_meanwhile(bank_of, small_steps):
    bank = bank_of(DECLARATIONS["by_code"], head())
    bank["a"].change(put(*((key, key) for key in range(20))), False)
    migration = "\n@staticmethod\ndef upgrade_m(old): return old | {'code': old['code'] + 100}"
    bank.switch(DECLARATIONS["by_code"] + migration, head())
    with pytest.raises(quorate.IndexNotReady, match="takes no new key"):
        bank["a"].change(put((50, 100)), False)
    bank["a"].change([("edit", 0, 3, "", "", 100)], False)
    settle(bank)
    with pytest.raises(quorate.DuplicateKey):
        bank["a"].change(put((50, 100)), False)
    assert bank["a"].page("by_code", [], {"stop": 102}, None) == ([0, 1], None)


def test_the_cursor_of_another_index_is_refused(bank_of):
    bank = bank_of(DECLARATIONS["by_a"], head())
    bank["a"].change(put((1, 1), (2, 2)), False)
    _, cursor = bank["a"].page("by_a", [], {"limit": 1}, None)
    bank.switch("by_a = quorate.Index(m, 'code')", head())
    with pytest.raises(quorate.CursorExpired):
        bank["a"].page("by_a", [], {}, cursor)


def test_a_corrected_migration_builds_the_index_anew(bank_of):
    bank = bank_of(DECLARATIONS["by_code"], head())
    bank["a"].change(put((1, 1)), False)
    migration = "\n@staticmethod\n@quorate.migration('m')\ndef upgrade_m(old): return old | {'code': STEP}"
    for step in (10, 20):
        bank.switch(DECLARATIONS["by_code"] + migration, f"STEP = {step}{head()}")
        assert bank["a"].page("by_code", [step], {}, None) == ([1], None)


def test_another_default_of_a_subclass_builds_the_index_anew(bank_of):
    def version(default):
        subclass = f"\n@dataclass\nclass Special(Row):\n    size: int = {default}\n"
        return head().replace("code: int | None\n", f"code: int | None\n    size: int = 0\n{subclass}")

    bank = bank_of(
        "def add(self): self.m[1] = Special(1, '', Colour.RED, 1)",
        head().replace("@quorate.r", "@dataclass\nclass Special(Row): pass\n@quorate.r", 1),
    )
    bank["a"].add()
    for default in (1, 2):
        bank.switch("by_size = quorate.Index(m, 'size')", version(default))
        assert bank["a"].page("by_size", [default], {}, None) == ([1], None)


@pytest.mark.parametrize("annotation", ["object", "Colour | None"])
def test_another_value_of_an_enum_builds_the_index_anew(bank_of, annotation):
    def version(red):
        return head(red).replace("colour: Colour", f"colour: {annotation}")

    bank = bank_of("by_colour = quorate.Index(m, 'colour')", version(1))
    bank["a"].change(put((1, 1)), False)
    bank.switch("by_colour = quorate.Index(m, 'colour')", version(7))
    assert bank["a"].page("by_colour", [7], {}, None) == ([1], None)


def test_an_entry_that_cannot_be_read_stops_only_the_build(bank_of, small_steps):
    bank = bank_of("pass", head())
    bank["a"].change(put(*((key, key) for key in range(20))), False)
    migration = "\n@staticmethod\ndef upgrade_m(old): return old | {'a': 1 // (old['code'] - 7)}"
    bank.switch(DECLARATIONS["by_a"] + migration, head())
    settle(bank)
    with pytest.raises(quorate.IndexNotReady, match="an entry raises ZeroDivisionError"):
        bank["a"].page("by_a", [], {}, None)
    bank["a"].change(put((7, 7)), False)
    settle(bank)
    assert bank["a"].page("by_a", [1], {}, None) == ([7, 8], None)


@pytest.mark.parametrize("migration", ["self.m[99] = dict(old['m'][1], a=9)", "self.m = {99: dict(old['m'][1], a=9)}"])
def test_an_index_follows_what_an_object_s_migration_writes(bank_of, small_steps, migration):
    bank = bank_of(DECLARATIONS["by_a"], head())
    bank["a"].change(put(*((key, key) for key in range(20))), False)
    bank.switch(f"{DECLARATIONS['by_a']}\ndef upgrade(self, old): {migration}", head())
    assert bank["a"].page("by_a", [9], {}, None) == ([99], None)


def test_adding_or_removing_an_index_loses_nothing_and_builds_no_other(bank_of, small_steps):
    bank = bank_of(DECLARATIONS["by_a"] + "\n" + DECLARATIONS["by_code"], head())
    bank["a"].change(put(*((key, key) for key in range(20))), False)
    assert not bank.plan(DECLARATIONS["by_a"], head()).warnings
    bank.switch(DECLARATIONS["by_a"], head().replace("code: int | None\n", "code: int | None\n    note: str = ''\n"))
    assert bank["a"].page("by_a", [1], {"limit": 2}, None)[0] == [0, 1]
    assert bank.asked[-1] == "read"


@dataclass(frozen=True)
class Plain:
    when: datetime
    size: float = 0.0


class Model(pydantic.BaseModel):
    when: datetime
    size: float = 0.0


class Typed(TypedDict, total=False):
    when: datetime
    size: float


@quorate.replicated
class Calendar:
    events: quorate.Map[str, Plain | Model | Typed] = quorate.Map()
    by_time = quorate.Index(events, "when", unique=True)
    by_size = quorate.Index(events, "size")

    def add(self, name: str, event: Plain | Model | Typed) -> None:
        self.events[name] = event

    @quorate.reads
    def since(self, start: object) -> list[str]:
        return [name for name, _ in self.by_time.find(start=start)]

    @quorate.reads
    def has(self, when: datetime | None) -> bool:
        return self.by_time.get(when) is not None


@pytest.mark.parametrize("is_in_cluster", [True, False])
def test_all_kinds_of_records_are_indexed_and_odd_bounds_are_refused(quorate_cluster, is_in_cluster):
    calendar = quorate_cluster.open(Calendar, "c") if is_in_cluster else Calendar()
    days = [datetime(2030, 1, day, tzinfo=UTC) for day in range(1, 5)]
    for name, event in {"c": Plain(days[2]), "b": Model(when=days[1]), "a": Typed(when=days[0]), "-": {}}.items():
        calendar.add(name, event)
    assert (calendar.since(days[1]), calendar.since(None)) == (["b", "c"], ["a", "b", "c"])
    assert [calendar.has(day) for day in days[2:]] == [True, False]
    for bound in (datetime(2020, 1, 1), "2020"):
        with pytest.raises(TypeError, match="cannot be compared"):
            calendar.since(bound)
    with pytest.raises(ValueError, match="never by None"):
        calendar.has(None)


def test_a_key_without_order_fails_the_call(quorate_cluster):
    calendar, day = quorate_cluster.open(Calendar, "c"), datetime(2030, 1, 1, tzinfo=UTC)
    calendar.add("a", Plain(day))
    for event in (Plain(datetime(2030, 1, 2)), Plain(day.replace(day=3), float("nan"))):
        with pytest.raises((TypeError, ValueError), match="key"):
            calendar.add("b", event)
    assert calendar.since(None) == ["a"]
    with pytest.raises(AttributeError, match="only inside a method"):
        calendar.by_time.find()


@pytest.mark.parametrize(
    ("declaration", "complaint"),
    [
        ("i = quorate.Index(m, 'nothing')", "but Row has only a, b"),
        ("i = quorate.Index({}, 'a')", "is no Map or SortedMap field"),
        ("i: quorate.Index = quorate.Index(m, 'a')", "remove its annotation"),
        ("n: quorate.Map[int, int] = quorate.Map()\ni = quorate.Index(n, 'a')", "needs a map of records"),
        ("i = quorate.Index(m)", "names of fields"),
    ],
)
def test_a_wrong_declaration_is_refused_at_load(bank_of, declaration, complaint):
    with pytest.raises(quorate.ConfigurationError, match=complaint):
        bank_of(declaration, head())


def test_format_6_has_no_indexes(bank_of):
    bank = bank_of(DECLARATIONS["by_a"], head())
    bank.state_format = 6
    with pytest.raises(NotImplementedError, match="quorate upgrade"):
        bank["a"].change(put((1, 1)), False)
