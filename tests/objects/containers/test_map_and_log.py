"""`quorate.Map` and `quorate.Log`: they behave as dictionaries and lists do, and store each entry by itself."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

import quorate
from quorate.core.ports import Context
from quorate.objects.containers import Map


@quorate.replicated
class Shop:
    """Fields of both kinds."""

    name: str = ""
    prices: quorate.Map[str, list[int]] = quorate.Map()
    history: quorate.Log[str] = quorate.Log()

    def price(self, thing: str, *, amount: int) -> int:
        self.prices.setdefault(thing, [])
        self.prices[thing].append(amount)
        self.history.append(f"{thing} {amount}")
        return len(self.history)

    def drop(self, thing: str) -> None:
        del self.prices[thing]

    def oldest(self) -> str:
        return self.history.popleft()

    @quorate.reads
    def all(self) -> dict[str, list[int]]:
        return dict(self.prices)

    @quorate.reads
    def last(self) -> str:
        return self.history[-1]

    @quorate.reads
    def sneaks(self) -> None:
        self.prices["apples"].append(0)

    def replaces(self) -> None:
        self.prices = {}  # type: ignore[assignment]

    def wrong(self) -> None:
        self.prices["x"] = "y"  # type: ignore[assignment]


def test_each_entry_is_a_row(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(Shop)
    shop = replica.open(Shop, "s")
    assert [shop.price("apples", amount=3), shop.price("pears", amount=4), shop.price("apples", amount=5)] == [1, 2, 3]
    assert shop.all() == {"apples": [3, 5], "pears": [4]}
    assert (shop.last(), shop.oldest(), shop.oldest(), shop.last()) == ("apples 5", "apples 3", "pears 4", "apples 5")
    shop.drop("apples")
    assert shop.all() == {"pears": [4]}
    assert shop.oldest()
    shop.drop("pears")
    left = [key for key in replica.service.table if b"\0prices\0" in key or b"pears" in key]
    assert left == [], "what is removed leaves nothing behind"
    with pytest.raises(KeyError, match="pears"):
        shop.drop("pears")
    with pytest.raises(IndexError, match="pop from empty list"):
        shop.oldest()


@pytest.mark.parametrize("count", [1000, 1001])
def test_all_objects_are_listed_unless_a_count_is_given(quorate_cluster, monkeypatch, count):
    names = [str(number) for number in range(count)]
    for part in (names[:500], names[500:]):
        quorate_cluster.together(*(quorate.call(quorate_cluster.open(quorate.Counter, name).add) for name in part))
    assert quorate_cluster.names(quorate.Counter) == names
    for module in ("containers.names", "proxy.opened"):  # the replicas, and the client
        monkeypatch.setattr(f"quorate.objects.{module}.NAMES_MAX", 300)
    assert quorate_cluster.names(quorate.Counter, count=1000) == names[:1000]


def test_objects_can_be_listed_and_deleted(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(Shop)
    for name in "cab":
        replica.open(Shop, name).price("apples", amount=3)
    assert replica.open(Shop, "d").all() == {}, "an object that was only looked at is not there"
    assert (replica.names(Shop), replica.names(Shop, "c", 1)) == (["c", "a", "b"], ["a"])
    a = replica.open(Shop, "a")
    assert [replica.delete(a), replica.delete(a), a.all(), replica.names(Shop)] == [True, False, {}, ["c", "b"]]
    for name in "cb":
        replica.delete(replica.open(Shop, name))
    replica.service.tick(Context(b"", replica.time, b"", 1))
    assert [key for key in replica.service.table if key.startswith(b"Shop") or b"apples" in key] == []
    replica.prefixes = (b"Shop/c",)
    with pytest.raises(PermissionError):
        replica.names(Shop)


def test_mistakes_with_containers_change_nothing(replica_of: Callable[..., Any]) -> None:
    shop = replica_of(Shop).open(Shop, "s")
    shop.price("apples", amount=3)
    with pytest.raises(TypeError, match=r"Shop.sneaks changes the object"):
        shop.sneaks()
    with pytest.raises(TypeError, match=r"this field holds something else: Expected `list\[int\]`, got `str`"):
        shop.wrong()
    assert shop.all() == {"apples": [3]}
    shop.replaces()
    assert shop.all() == {}


def test_it_works_without_a_cluster() -> None:
    one, other = Shop(), Shop()
    one.price("apples", amount=3)
    one.price("apples", amount=4)
    assert (one.all(), other.all()) == ({"apples": [3, 4]}, {})


@given(st.lists(st.tuples(st.integers(0, 6), st.sampled_from(["set", "delete", "pop", "clear"]), st.integers())))
def test_a_map_does_what_a_dictionary_does(steps: list[tuple[int, str, int]]) -> None:
    expected: dict[int, int] = {}
    found: Map[int, int] = Map()
    for key, step, value in steps:
        for one in (expected, found):
            if step == "set":
                one[key] = value % 1000
            elif step == "delete" and key in one:
                del one[key]
            elif step == "pop":
                one.pop(key, None)
            elif step == "clear" and value % 7 == 0:
                one.clear()
        assert list(found.items()) == list(expected.items())
        assert len(found) == len(expected)
        assert (key in found) == (key in expected)
