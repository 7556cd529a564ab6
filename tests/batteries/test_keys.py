"""Two keys of a battery are one only if they are equal, or one is the plain form of the other, as JSON has it."""

from dataclasses import dataclass
from decimal import Decimal
from enum import Enum, IntEnum
from uuid import UUID

import pydantic
import pytest

import quorate

Colour, Size = Enum("Colour", "RED"), Enum("Size", "SMALL")


@dataclass(frozen=True)
class Key:
    part: object


class Model(pydantic.BaseModel, frozen=True):
    colour: Colour = Colour.RED


@pytest.mark.parametrize("hold", [lambda one: one, lambda one: (one, 1), lambda one: frozenset([one]), Key])
def test_a_member_of_another_enum_does_not_get_the_entry(replica_of, hold):
    values = replica_of(quorate.Dict).open(quorate.Dict, "d")
    values["both are in use", Size.SMALL, Colour.RED] = ""
    values[hold(Colour.RED)] = "red"
    assert (values.get(hold(Size.SMALL)), values.delete(hold(Size.SMALL))) == (None, False)
    with pytest.raises(TypeError, match="cannot tell apart"):
        values[hold(Size.SMALL)] = "small"
    assert values[hold(Colour.RED)] == "red"


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize("keys", [[(1,), frozenset([1])], [("1.5", 1), (Decimal("1.5"), 1)]])
def test_keys_with_one_plain_form_stay_apart(replica_of, keys, step):
    items = replica_of(quorate.Set).open(quorate.Set, "s")
    assert [items.add(key) for key in keys[::step]] == [True, True]
    assert (items.remove(keys[0]), items.has(keys[0]), items.items()) == (True, False, keys[1:])


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize(
    "keys",
    [
        [UUID(int=1), str(UUID(int=1))],
        [Decimal("1.5"), "1.5"],
        [(Colour.RED, "a"), [1, "a"]],
        [frozenset([1]), [1]],
        [(IntEnum("Level", "LOW").LOW, 1), (1, 1.0)],
        [Model(), Model(colour=Colour.RED)],
        [frozenset([Model()]), frozenset([Model(colour=Colour.RED)])],
    ],
)
def test_an_equal_key_or_its_plain_form_finds_the_entry(replica_of, keys, step):
    items = replica_of(quorate.Set).open(quorate.Set, "s")
    assert [items.add(key) for key in keys[::step]] == [True, False]


@pytest.mark.parametrize("keys", [[(1,), frozenset([1])], [(Colour.RED, Size.SMALL), (Size.SMALL, Colour.RED)]])
def test_format_6_merges_them_and_its_keys_are_still_found(replica_of, keys):
    items = (replica := replica_of(quorate.Set)).open(quorate.Set, "s")
    replica.state_format = 6
    assert [items.add(key) for key in keys] == [True, False]
    replica.state_format = 7
    assert [items.has(key) for key in keys] == [True, False]
