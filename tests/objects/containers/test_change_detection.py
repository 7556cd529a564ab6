"""Containers find every change in place, without reading or encoding more than they have to."""

from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from enum import Enum
from random import Random
from typing import NamedTuple
from unittest.mock import patch

import pytest

from quorate import Map
from quorate.contract.service import digest_of
from quorate.objects.containers.base import Contents
from quorate.objects.rows import ChangedRows, MemoryRows
from quorate.objects.values import codec
from quorate.objects.values.hints import type_of
from quorate.objects.values.scopes import Scope
from quorate.objects.values.typed import Compiler
from support.objects.migrations import HEAD


class Side(Enum):
    DEBIT = 1


@dataclass(frozen=True)
class Frozen:
    number: int


@dataclass(frozen=True, slots=True)
class Slotted:
    number: int


@dataclass(frozen=True)
class Tagged:
    tags: list[int]


class Pair(NamedTuple):
    day: date
    side: Side


class OpenPair(Pair):
    """Unlike its base, it has a `__dict__`."""


SCOPE = Scope([Side, Frozen, Slotted, Tagged, Pair, OpenPair])


def open_map(rows, hint):
    declared = type_of(hint)
    return Map._attached(
        rows, b"m", Contents("m", type_of(int), declared, SCOPE, typed=Compiler(SCOPE).value(declared))
    )


def rows_with(hint, *values):
    entries = open_map(rows := MemoryRows(), hint)
    entries.update(enumerate(values))
    entries.flush()
    return rows


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Decimal | None, Decimal(1)),
        (tuple[str, frozenset[int]], ("a", frozenset({1}))),
        (Pair, Pair(date(2030, 1, 2), Side.DEBIT)),
        (Frozen, Frozen(1)),
        (Slotted, Slotted(1)),
    ],
)
def test_an_immutable_entry_is_not_encoded_again(hint, value):
    entries = open_map(rows_with(hint, value), hint)
    assert entries[0] is entries[0] == value
    with patch.object(entries._contents.typed, "write", side_effect=AssertionError):
        entries.flush()


@pytest.mark.parametrize(
    ("hint", "value", "change"),
    [
        (Frozen, Frozen(1), lambda one: object.__setattr__(one, "number", True)),
        (Frozen, Frozen(1), lambda one: vars(one).update(extra=1)),
        (Slotted, Slotted(1), lambda one: object.__setattr__(one, "number", 2)),
        (tuple[Frozen], (Frozen(1),), lambda one: vars(one[0]).update(number=2)),
        (Tagged, Tagged([]), lambda one: one.tags.append(1)),
        (tuple[int, ...], [1], lambda one: one.append(2)),
        (bytes, bytearray(), lambda one: one.append(2)),
        (OpenPair, OpenPair(date(2030, 1, 2), Side.DEBIT), lambda one: vars(one).update(extra=1)),
    ],
)
def test_a_change_of_a_seemingly_immutable_entry_is_stored(hint, value, change):
    entries = open_map(rows := rows_with(hint, value), hint)
    change(entries[0])
    entries.flush()
    assert codec.write(open_map(rows, hint)[0]) == codec.write(entries[0]) != codec.write(value)


def test_changing_all_entries_reads_each_row_once():
    entries = open_map(rows := rows_with(list[int], [], [], []), list[int])
    with patch.object(rows, "get", wraps=rows.get) as get:
        for items in entries.values():
            items.append(1)
        entries.flush()
    assert get.call_count == 1 + 3
    assert list(open_map(rows, list[int]).values()) == [[1]] * 3


def test_cached_rows_follow_insertions_and_removals():
    random, rows, expected = Random(0), MemoryRows(), {}
    for number in range(200):
        entries = open_map(changed := ChangedRows(rows), list[int])
        for _ in range(6):
            key, step = random.randrange(5), random.randrange(20)
            for one in (entries, expected):
                if step == 0:
                    one.clear()
                elif step < 7:
                    one.pop(key, None)
                elif step < 12:
                    one[key] = [number]
                else:
                    one.setdefault(key, []).append(number)
        entries.flush()
        changed.pass_on()
        found = open_map(rows, list[int])
        assert [*found.items(), *reversed(found)] == [*expected.items(), *reversed(expected)]


@pytest.mark.parametrize("state_format", [4, 5])
def test_only_format_4_rewrites_a_member_whose_value_has_another_type(bank_of, state_format):
    body = "x: quorate.Map[int, list[Colour]] = quorate.Map()"
    bank = bank_of(body, HEAD.replace('"red"', "1"))
    bank.state_format = state_format
    bank["a"].do("self.x[0] = [Colour.RED]")
    bank.switch(body, HEAD.replace('"red"', "1.0"))
    bank["a"].do("pass")
    before = digest_of(bank.service, 1)
    bank["a"].do("self.x[0]")
    assert (digest_of(bank.service, 2) == before) == (state_format == 5)
