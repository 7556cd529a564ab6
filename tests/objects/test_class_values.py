"""A value of a class that is no field is never changed, even if it cannot be stored or compared."""

import pytest

from objects.test_migrations import HEAD, bank_of  # noqa: F401 - a fixture

HELPERS = """
import itertools, logging, random, re, sys, types, typing
class Ids:
    def __init__(self, last): self.last = last
"""
CHANGED = {
    "itertools.count(1)": "next(self.x)",
    "itertools.cycle('ab')": "next(self.x)",
    "(n for n in range(9))": "next(self.x)",
    "random.Random(1)": "self.x.random()",
    "types.SimpleNamespace(last=0)": "self.x.last += 1",
    "Ids(0)": "self.x.last += 1",
    "Ids([])": "self.x.last.append(1)",
    "Ids(Ids(0))": "self.x.last.last = 1",
    "Ids(itertools.count())": "next(self.x.last)",
}
CONSTANT = [
    "Ids([1])",
    "Ids(re.compile('a'))",
    "Ids(object())",
    "logging.getLogger()",
    "sys.stderr",
    "random.Random(1)",
]


def bank_with(bank_of, value):  # noqa: F811
    bank = bank_of("n: int = 0")
    bank.switch(f"n: int = 0\nx: typing.ClassVar = {value}", HELPERS + HEAD)
    return bank


@pytest.mark.parametrize("value", CHANGED)
def test_a_change_is_refused_each_time(bank_of, value):  # noqa: F811
    bank = bank_with(bank_of, value)
    for _ in range(2):
        with pytest.raises(TypeError, match=r"Account\.x is no field"):
            bank["a"].do(f"self.n += 1; {CHANGED[value]}")
    bank.switch("n: int = 0")
    assert bank["a"].show("self.n") == "0"


@pytest.mark.parametrize("value", CONSTANT)
def test_one_that_stays_as_it_is_may_be_used(bank_of, value):  # noqa: F811
    bank = bank_with(bank_of, value)
    bank["a"].do("self.n += self.x is not None")
    assert bank["a"].show("self.n") == "1"
