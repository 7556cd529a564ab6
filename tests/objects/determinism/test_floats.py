"""The call that stores a float for a Decimal is named, since a later one fails on it."""

from dataclasses import dataclass
from decimal import Decimal

import pytest

import quorate
from quorate.objects.values import floats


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

    def put(self, field: str, amount: Decimal) -> None:
        values = {"pair": ("a", amount), "prices": {"a": amount}, "lines": [Line(tip=amount)]}
        setattr(self, field, values.get(field, amount))


@pytest.mark.parametrize(
    ("field", "places"),
    [
        ("total", ["Till.total"]),
        ("pair", ["Till.pair[1]"]),
        ("prices", ["Till.prices[...]"]),
        ("lines", ["Line.tip"]),
        ("rate", []),
    ],
)
def test_only_the_first_float_in_a_place_gets_a_warning(quorate_cluster, capsys, field, places):
    floats._warn_once.cache_clear()
    till = quorate_cluster.open(Till, "a")
    for amount, expected in ((Decimal(1), []), (2, []), (0.5, places), (0.25, [])):
        till.put(field, amount)
        assert [line.split("`")[1] for line in capsys.readouterr().err.splitlines()] == expected
