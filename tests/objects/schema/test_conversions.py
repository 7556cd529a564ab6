"""A changed annotation converts what it concerns and nothing else, also in values that sleep through versions."""

import pytest

from quorate.core.ports import Context
from support.objects.migrations import HEAD

IMPORTS = (
    "from collections import *\nfrom collections.abc import *\nfrom enum import *\nfrom typing import NamedTuple\n"
)
RECORD = "@dataclass\nclass T:\n    "
PAIR = "class T(NamedTuple):\n    "
PLACES = """
x: {0} | None = None
m: quorate.Map[str, {0}] = quorate.Map()
log: quorate.Log[{0}] = quorate.Log()
rung: list[object] = []
def _ring(self, value: {0}): self.rung.append(value)
"""
FILL = "self.x = {0}; self.m['k'] = {0}; self.log.append({0}); quorate.call_later(5, self._ring, {0})"
CHAINS = {
    "int, enum, renumbered": (
        "2",
        [("", "int"), ("T = Enum('T', 'A B')", "T"), ("T = Enum('T', 'Z A B')", "T")],
        "T.B",
    ),
    "renumbered, int": ("T.B", [("T = Enum('T', 'A B')", "T"), ("T = Enum('T', 'Z A B')", "T"), ("", "int")], "3"),
    "tuple, named, reordered": (
        "(1, 2)",
        [("", "tuple[int, int]"), (PAIR + "a: int; b: int", "T"), (PAIR + "b: int; a: int", "T")],
        "T(a=1, b=2)",
    ),
    "list, set, list": ("[3, 1, 3]", [("", "list[int]"), ("", "set[int]"), ("", "list[int]")], "[1, 3]"),
    "int, float, Decimal": ("5", [("", "int"), ("", "float"), ("", "Decimal")], "Decimal('5.0')"),
    "a mistake that is corrected": ("5", [("", "int"), ("", "bytes"), ("", "float")], "5.0"),
    "in a record": (
        "T([3, 1, 3])",
        [(RECORD + f"a: {one}[int]", "T") for one in ("list", "set", "list")],
        "T([1, 3])",
    ),
    "in a subclass": (
        "U(1, [3, 3])",
        [(RECORD + f"n: int\n@dataclass\nclass U(T):\n    a: {one}[int]", "T") for one in ("list", "set")],
        "U(1, {3})",
    ),
    "to the default's length and factory": (
        "T([1], {})",
        [
            (RECORD + "a: list[int]; b: dict[str, int]", "T"),
            (
                RECORD + "a: deque[int] = field(default_factory=lambda: deque(maxlen=3))\n"
                "    b: defaultdict[str, int] = field(default_factory=lambda: defaultdict(int))",
                "T",
            ),
        ],
        "T(deque([1], 3), defaultdict(int))",
    ),
}
STAND_INS = {
    "MutableSequence[int]": "deque([1, 2], maxlen=2)",
    "list[int]": "(1,)",
    "set[int]": "[2, 2]",
    "tuple[float, int]": "[1, 2]",
    "float": "5",
    "float | None": "5",
    "Decimal": "5",
    "dict[str, float]": "{'a': 1}",
    "Counter[str]": "{'a': 1}",
    "list[set[float]]": "([1],)",
}


def switch(bank, classes, hint, more=""):
    head = HEAD.replace("@quorate.replicated", f"{IMPORTS}{classes}\n@quorate.replicated")
    bank.switch(PLACES.format(hint) + more, head)


def assert_all_are(bank, expected):
    bank.time += 10_000_000
    bank.service.tick(Context(b"", bank.time, b"", 1))
    bank.restart()
    for _ in range(2):
        shown = bank["a"].show("self.x, self.m['k'], self.log[0], self.rung[0]")
        assert shown == bank["a"].show(f"({expected},) * 4")
        bank["a"].do("self.m['k'], self.log[0]")


@pytest.mark.parametrize("name", CHAINS)
def test_a_sleeping_value_goes_through_each_conversion(bank_of, name):
    value, (first, *later), expected = CHAINS[name]
    bank = bank_of("n: int = 0")
    switch(bank, *first)
    bank["a"].do(FILL.format(value))
    for version in later:
        if name.startswith("a mistake") and version[1] == "bytes":  # no timer would take that
            bank.switch(PLACES.format("bytes").replace("value: bytes", "value: int"))
        else:
            switch(bank, *version)
    assert_all_are(bank, expected)


def test_a_value_does_not_go_through_conversions_from_before_it(bank_of):
    bank = bank_of("n: int = 0")
    for hint in ("list[int]", "set[int]", "list[int]"):
        switch(bank, "", hint)
    bank["a"].do(FILL.format("[3, 1, 3]"))
    switch(bank, "", "tuple[int, ...]")
    assert_all_are(bank, "(3, 1, 3)")


def test_the_conversions_of_a_migration_that_is_rolled_back_do_not_count(bank_of):
    bank = bank_of(first := "x: list[int] = []")
    bank["a"].do("self.x = [3, 1, 3]")
    bank.switch("x: set[int] = set()\ndef upgrade(self, old): self.x = {len(old['x'])}")
    bank.switch(first)
    assert bank["a"].show("self.x") == "[3, 1, 3]"


@pytest.mark.parametrize("hint", STAND_INS)
def test_an_annotation_that_stays_converts_nothing(bank_of, hint):
    value, bank = STAND_INS[hint], bank_of("n: int = 0")
    switch(bank, RECORD + f"a: {hint}; b: int", f"tuple[{hint}, list[T]]")
    bank["a"].do(FILL.format(f"({value}, (T({value}, 1),))"))
    gained = f"c: {hint} = field(default_factory=lambda: 0 or {value if value[0] != 'd' else '(1,)'})"
    switch(bank, RECORD + f"a: {hint}; b: float; {gained}", f"tuple[{hint}, list[T]]")
    assert_all_are(bank, f"({value}, (T({value}, 1.0),))")


@pytest.mark.parametrize(
    ("first", "later", "value", "seen"),
    [
        (("T = Enum('T', 'A B')", "T"), ("T = Enum('T', 'Z A B')", "T"), "T.B", "3"),
        ((PAIR + "a: int; b: int", "T"), (PAIR + "b: int; a: int", "T"), "T(1, 2)", "(2, 1)"),
        ((RECORD + "a: int", "T"), (RECORD + "a: int; b: int = 7", "T"), "T(1)", "{'a': 1, 'b': 7}"),
        (("", "int"), ("", "Decimal"), "1", "Decimal('1')"),
    ],
)
def test_old_has_entries_as_the_version_before_has_them(bank_of, first, later, value, seen):
    bank = bank_of("n: int = 0")
    switch(bank, *first)
    bank["a"].do(FILL.format(value))
    switch(bank, *later)
    switch(
        bank, *later, "seen: str = ''\ndef upgrade(self, old): self.seen = repr([old['x'], old['m']['k'], *old['log']])"
    )
    assert bank["a"].show("self.seen") == repr(f"[{seen}, {seen}, {seen}]")


def test_a_defaultdict_that_becomes_a_map_asks_for_a_migration(bank_of):
    bank = bank_of("d: defaultdict[str, int] = defaultdict(int)")
    bank["a"].do("self.d['k'] += 1")
    bank.switch(fields := "d: quorate.Map[str, int] = quorate.Map()\n")
    with pytest.raises(TypeError, match=r"would not behave like a defaultdict.*def upgrade"):
        bank["a"].do("pass")
    bank.switch(fields + "def upgrade(self, old): self.d = dict(old['d'])")
    assert bank["a"].show("self.d") == "{'k': 1}"
