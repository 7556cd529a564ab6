"""Clusters, data and clients from before state format 3, as commit af37676 has them (`legacy.objects.shop`)."""

import dataclasses
import enum
import lzma
import subprocess
import sys
from collections import namedtuple
from contextlib import suppress
from copy import copy
from dataclasses import make_dataclass
from decimal import Decimal
from fractions import Fraction
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import msgspec
import pytest

import quorate
from legacy.objects import shop
from quorate.core.ports import Context
from quorate.messages.access import STATE_FORMAT
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.active_version import VERSION_KEY
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.losses import losses_of_upgrade
from quorate.objects.engine.service import ObjectsService
from quorate.objects.rows import MemoryRows
from quorate.objects.schema.migrations import Catalogue, updated
from quorate.objects.wire.calls import decode_answer
from support.objects.old_client import fall_back_to_untyped, send_untyped
from support.objects.replica import Replica

STEPS = msgspec.msgpack.decode(lzma.decompress(shop.RECORD.read_bytes()))
VALUES = [msgspec.msgpack.decode(decode_answer(answer).values[0]) for _, answer, _ in STEPS[-len(shop.OBJECTS) :]]


@pytest.fixture(autouse=True)
def _old_client(monkeypatch):
    fall_back_to_untyped(monkeypatch)


class Older(Replica):
    state_format = 2

    def __init__(self, *classes):
        super().__init__(*classes)
        for name in (b"used", b"asleep"):
            self.service.table.put(b"Till/" + name, shop.OLD_TILL)

    def ask(self, operation, only_reads):
        context = Context(b"c" * 32, shop.TIME + self.number + 1, b"s" * 32, self.number + 1, (), self.state_format)
        answer = self.service.execute(operation, context)
        self.number += b"*3" not in operation[:8] or self.state_format > 2
        return answer

    def raise_format(self):
        """A real cluster has the version of its classes in its state."""
        table, self.state_format = self.service.table, 3
        self.service = ObjectsService(
            self.class_infos,
            SimpleNamespace(present="first", use_format=lambda _: False, class_infos=lambda _: self.class_infos),
        )
        for key in table:
            self.service.table.put(key, table.get(key))
        self.service.table.put(VERSION_KEY, "first")
        return self


def replayed():
    replica = Older(*shop.CLASSES)
    for operation, _, _ in STEPS:
        replica.ask(operation, False)
    return replica


def values_in(replica):
    return [replica.open(cls, name).everything() for cls, name in shop.OBJECTS]


def run_calls(replica):
    for call in shop.calls(replica):
        with suppress(shop.Closed, KeyError, TypeError):
            call()


def test_every_answer_and_digest_is_that_of_an_older_replica():
    replica = Older(*shop.CLASSES)
    for number, (operation, answer, digest) in enumerate(STEPS, start=1):
        assert replica.ask(operation, False) == answer
        assert replica.service.checkpoint(number) == digest


def test_objects_have_the_same_values_after_the_format_is_raised():
    replica = replayed().raise_format()
    assert values_in(replica) == VALUES
    assert VALUES[-2:] == ["(501, ['old'])", "(500, ['old'])"], "one was migrated before, and one is now"
    assert values_in(replica) == VALUES


@pytest.mark.parametrize("client", ["older", "newer"])
def test_a_version_goes_on_after_the_format_is_raised_as_it_would_have(client):
    """It stores dictionaries for dataclasses, one value in two rows, and deletes from a Map in a loop."""
    stays, raised = replayed(), replayed().raise_format()
    for replica in (stays, raised):
        if client == "newer":
            run_calls(replica)
        for operation, _, _ in STEPS if client == "older" else ():
            replica.ask(operation, False)
    expected = [text.replace("[]])", "[('base', 3)]])") for text in values_in(stays)]  # objects that were made again
    assert [one in pair for one, *pair in zip(values_in(raised), values_in(stays), expected, strict=True)] == [True] * 5


def test_a_subclass_of_a_battery_goes_on_after_the_format_is_raised():
    orders = replayed().raise_format().open(shop.Orders, "orders")
    size = orders.size()
    assert orders.done(orders.take(60).number)
    assert orders.size() == size - 1


def test_the_items_of_batteries_get_their_types_back():
    replica = Older(quorate.Dict)
    lines = replica.open(quorate.Dict[tuple[Decimal, int], shop.Line], "lines")
    lines.set((Decimal("1.50"), 2), shop.Line(Decimal(3), {"a"}))
    lines = replica.raise_format().open(quorate.Dict[tuple[Decimal, int], shop.Line], "lines")
    assert lines.get((Decimal("1.50"), 2)) == shop.Line(Decimal(3), {"a"})
    lines.set((Decimal("1.50"), 2), shop.Line(Decimal(4)))
    assert lines.items() == [((Decimal("1.50"), 2), shop.Line(Decimal(4)))]


VALUES_OF_OTHER_TYPES = [Decimal("1.50"), (Decimal(1), 2), frozenset("ab"), shop.Spot(1, frozenset()), UUID(int=5)]


def type_of(value):
    return type(value).__name__  # the repr of a set differs between processes, which must collect the same tests


@pytest.mark.parametrize("value", [*VALUES_OF_OTHER_TYPES, shop.Line(Decimal(3), {"a"})], ids=type_of)
def test_what_was_read_from_a_dict_compares_as_equal(value):
    cls, replica = quorate.Dict[str, type(value)], Older(quorate.Dict)
    replica.open(cls, "d").set("k", value)
    values = copy(replica.raise_format()).open(cls, "d")
    assert not values.compare_and_set("k", None, value)
    assert values.compare_and_set("k", values["k"], value)
    assert dict(values) == {"k": value}


@pytest.mark.parametrize("key", VALUES_OF_OTHER_TYPES, ids=type_of)
def test_an_older_client_finds_the_keys_of_a_newer_one(key):
    replica = Replica(quorate.Dict)
    values = replica.open(quorate.Dict[type(key), int], "d")
    values[key] = 1
    for call, expected in ((quorate.call(values.get, key), 1), (quorate.call(values.delete, key), True)):
        assert send_untyped(call) == [expected]
    assert [key for key in replica.service.table if key.startswith(b"\0entry\0\1")] == []


def test_a_dict_whose_classes_gain_fields_compares_values_and_refuses_keys():
    before = make_dataclass("Job", ["to"], frozen=True)
    after = make_dataclass("Job", ["to", ("copy", str, "")], frozen=True)
    replica = Replica(quorate.Dict)
    replica.open(quorate.Dict[before, before], "keys")[before("a")] = before("b")
    replica.open(quorate.Dict[int, before], "values")[1] = before("b")
    values = replica.open(quorate.Dict[int, after], "values")
    assert [values.compare_and_set(1, one, after("c")) for one in (after("x"), values[1])] == [False, True]
    with pytest.raises(TypeError, match="open the object with the types that it holds"):
        replica.open(quorate.Dict[int, make_dataclass("Job", ["to", "cents"])], "values").get(1)
    with pytest.raises(TypeError, match="stored when Job had other fields"):
        replica.open(quorate.Dict[after, after], "keys").get(after("a"))


@quorate.replicated
class Alarm:
    def set(self) -> None:
        quorate.call_later(1, self.set)

    def refuse(self, text: str) -> None:
        raise ImportError(text)


@pytest.mark.parametrize("text", ["{'b', 'a'}", "no (/srv/a.py)", "{" * 60_000], ids=len)
def test_a_message_stays_as_older_replicas_have_it(text):
    with pytest.raises(ImportError) as caught:
        Older(Alarm).open(Alarm, "a").refuse(text)
    assert caught.value.args == (text,)


def test_what_came_later_names_the_remedy():
    with pytest.raises(NotImplementedError, match="run `quorate upgrade`"):
        Older(Alarm).open(Alarm, "a").set()


def test_sets_in_all_classes_are_written_alike_by_every_process():
    code = """
import collections, typing
from quorate.objects.wire.calls import encode
names = set("abcdefg")
class Names(list): pass
class Roles(frozenset): pass
User = typing.NamedTuple("User", [("roles", set)])
print(encode([User(names), Names([names]), Roles(names), collections.OrderedDict(a=User(names))]).hex())
"""
    run = [sys.executable, "-c", code]
    assert len({subprocess.check_output(run, env={"PYTHONHASHSEED": seed}) for seed in "123"}) == 1


def pair(names):
    return namedtuple("Pair", names)


def line(hint):
    return dataclasses.make_dataclass("Line", [("price", hint)])


@pytest.mark.parametrize(
    ("before", "after", "objection"),
    [
        (pair("a b"), pair("a b c"), ""),
        (pair("a b"), pair("b a"), "by position"),
        (enum.Enum("Status", "NEW PAID"), enum.Enum("Status", "NEW PAID LOST"), ""),
        (enum.Enum("Status", "NEW PAID"), enum.Enum("Status", {"NEW": 1, "SETTLED": 2, "PAID": 2}), ""),
        (enum.Enum("Status", "NEW PAID"), enum.Enum("Status", "NEW LOST PAID"), "by value"),
        (enum.Flag("Right", "READ WRITE"), enum.Flag("Right", "READ LIST WRITE"), "by value"),
        (enum.Enum("Status", "NEW HELD PAID"), enum.Enum("Status", "NEW PAID"), "by value"),
        (Decimal, Decimal | Fraction, "without types"),
        (int, int | str, ""),
        (Decimal, str, ""),
        (list[int], list[Any], ""),
        (Decimal, Decimal | str, "without types"),
        (list[Decimal], list[Any], "without types"),
        (quorate.Map[str, line(Decimal)], quorate.Map[str, line(Decimal | str)], "without types"),
    ],
)
def test_what_was_stored_without_types_keeps_its_meaning(before, after, objection):
    def registry(hint):
        namespace = {"__annotations__": {"x": hint | None}, "x": None}
        infos = {"Till": class_info(quorate.replicated(type("Till", (), namespace)))}
        return ClassRegistry(
            infos, updated(Catalogue(lenient="first"), infos, "second", STATE_FORMAT)[0], lambda _: infos, STATE_FORMAT
        )

    found = "".join(losses_of_upgrade(MemoryRows(), registry(before), registry(after), STATE_FORMAT))
    assert objection in found if objection else not found
