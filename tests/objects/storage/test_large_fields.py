"""A replica names the plain collections that have grown too large."""

import pytest

from quorate.objects.storage.large_fields import LARGE_BYTES


@pytest.mark.parametrize(
    ("declared", "value", "container"),
    [
        ("dict[int, str] = {}", "{1: text}", "Map"),
        ("dict | None = None", "{1: text}", "Map"),
        ("list[str] = []", "[text]", "Log"),
        ("str = ''", "text", None),
        ("quorate.Map[int, str] = quorate.Map()", "{1: text}", None),
    ],
)
def test_a_large_collection_is_named_until_it_shrinks(bank_of, declared, value, container):
    bank = bank_of(f"small: list[int] = []\nx: {declared}")
    assert bank.service.large_fields() == []
    bank["a"].do("pass")
    bank["b"].do(f"text = 'x' * {LARGE_BYTES}; self.x = {value}")
    assert bank.service.large_fields() == ([("Account.x", container)] if container else [])
    bank["b"].do(f"text = 'x'; self.x = {value}")
    assert bank.service.large_fields() == []


def test_the_remedy_needs_no_migration(bank_of):
    bank = bank_of("x: dict[int, str] = {}\ny: list[str] = []")
    bank["a"].do(f"self.x[1] = 'x' * {LARGE_BYTES}; self.y.append(self.x[1])")
    assert len(bank.service.large_fields()) == 2
    bank.switch("x: quorate.Map[int, str] = quorate.Map()\ny: quorate.Log[str] = quorate.Log()")
    bank["a"].do(f"assert len(self.x[1]) == len(self.y[0]) == {LARGE_BYTES}")
    assert bank.service.large_fields() == []
    assert len(bank.service.table.get(b"Account/a")) < 100
