"""A float is refused where a Decimal is declared, since a later call would fail on it."""

import re
from dataclasses import dataclass
from decimal import Decimal

import pytest

import quorate
from quorate.objects.engine.words import parse_word
from support.objects.replica import Replica, call_json


@dataclass
class Line:
    price: Decimal = Decimal(0)
    tip: Decimal | None = None


@quorate.replicated
class Till:
    total: Decimal = Decimal(0)
    rate: Decimal | float = 0
    pair: tuple[str, Decimal] = ("", Decimal(0))
    prices: dict[str, Decimal] = {}  # noqa: RUF012 - how fields are declared
    lines: quorate.Log[Line] = quorate.Log()

    def put(self, field: str, amount) -> None:
        values = {"pair": ("a", amount), "prices": {"a": amount}, "lines": [Line(tip=amount)]}
        setattr(self, field, values.get(field, amount))

    def add(self, amount: Decimal, line: Line | None = None) -> Decimal:
        self.total += amount
        return self.total


@pytest.mark.parametrize(
    ("field", "place"),
    [("total", "Till.total"), ("pair", "Till.pair[1]"), ("prices", "Till.prices[...]"), ("lines", "Line.tip")],
)
def test_a_float_is_not_stored_but_an_old_one_stays(field, place):
    till = (replica := Replica(Till)).open(Till, "a")
    replica.state_format = 6
    till.put(field, 0.5)
    replica.state_format = 7
    till.put("rate", 0.25)
    for valid in (Decimal(1), 2):
        with pytest.raises(TypeError, match=re.escape(f"`{place}` is declared as a Decimal")):
            till.put(field, 0.25)
        till.put(field, valid)


def test_a_float_is_no_argument_and_a_json_number_is_exact():
    till = (replica := Replica(Till)).open(Till, "a")
    for arguments in ([0.1], [Decimal(1), Line(0.1)]):
        with pytest.raises(TypeError, match="declared as a Decimal"):
            till.add(*arguments)
    sums = [call_json(replica, Till, "add", amount=parse_word(word)) for word in ("0.1", "0.20000000000000000001")]
    assert sums == ["0.1", "0.30000000000000000001"]
