"""An object that sleeps through versions ends as one that is used under each of them."""

from itertools import product

import pytest

from support.objects.migrations import HEAD

FIELDS = {"none": "", "dict": "x: dict[str, int] = {}", "Map": "x: quorate.Map[str, int] = quorate.Map()"}
MIGRATIONS = {
    "-": "",
    "upgrade": "@quorate.migration('{0}')\ndef upgrade(self, old): self.n += {0}",
    "entries": "@staticmethod\n@quorate.migration('{0}')\ndef upgrade_x(old): return old + {0}",
}
COURSES = [
    *(
        ("Map", ("none", "upgrade"), ("Map", one), last)
        for one, last in product(MIGRATIONS, [("Map", "upgrade"), ("Map", "-")])
    ),
    *(("dict", ("dict", "upgrade"), ("Map", one), ("Map", last)) for one, last in product(MIGRATIONS, repeat=2)),
]


@pytest.mark.parametrize("course", COURSES, ids=str)
def test_a_map_that_goes_or_comes_between_migrations(bank_of, course):
    first, *later = course
    bank = bank_of(f"n: int = 0\n{FIELDS[first]}")
    for name in ("awake", "asleep"):
        bank[name].do("self.x['k'] = 5")
    for number, (field, migration) in enumerate(later, start=1):
        bank.switch(f"n: int = 0\nv{number}: int = 0\n{FIELDS[field]}\n{MIGRATIONS[migration].format(number)}")
        bank["awake"].do("pass")
    awake, asleep = (bank[name].show("self.n, dict(self.x)") for name in ("awake", "asleep"))
    assert asleep == awake
    assert ("'k'" in awake) == (first == "dict")


@pytest.mark.parametrize(
    ("first", "later", "value", "remade"),
    [
        ("Enum('T', 'A B')", "Enum('T', 'Z A B')", "T.B", "T({} + 0)"),
        ("namedtuple('T', 'a b')", "namedtuple('T', 'b a')", "T(a=1, b=2)", "T(*{})"),
    ],
)
def test_a_migration_gets_values_as_the_version_before_it_has_them(bank_of, first, later, value, remade):
    first, later = (f"from collections import *; from enum import *\nT = {one}\n{HEAD}" for one in (first, later))
    bank = bank_of(fields := "x: object = None\nlog: quorate.Log[object] = quorate.Log()\n")
    bank.switch(fields, first)
    bank["a"].do(f"self.x = {value}; self.log.append({value})")
    bank.switch(fields, later)
    of_entries = f"@staticmethod\ndef upgrade_log(old): return {remade.format('old')}\n"
    bank.switch(fields + of_entries + "def upgrade(self, old): self.x = " + remade.format("old['x']"), later)
    assert bank["a"].show(f"self.x == {value}, self.log[0] == {value}") == "(True, True)"
