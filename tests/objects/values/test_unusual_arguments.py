"""Arguments at the edges, and those that a client has made by hand: none may split the replicas or spoil an object."""

from bisect import bisect
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import msgspec
import pydantic
import pytest
from msgspec.msgpack import Ext

import quorate
from quorate.objects.values import codec
from quorate.objects.values.hints import type_of
from quorate.objects.wire.calls import WITH_TYPES, Call, encode_plain
from support.objects.replica import Replica


@dataclass(frozen=True)
class Node:
    inner: Any


class Pair(NamedTuple):
    inner: Any


@quorate.replicated
class Box:
    value: Any = None
    entries: quorate.Map[int, Any] = quorate.Map()

    def keep(self, value: Any) -> None:
        self.value = value

    def enter(self, value: Any) -> None:
        self.entries[0] = value

    def both(self) -> int:
        return len([self.value, *self.entries.values()])


@pytest.mark.parametrize("hint", [list[str], tuple[str, ...], deque[str], Sequence[str], Iterable[str]])
def test_a_set_stands_for_nothing_that_has_an_order(hint):
    assert type_of(hint).fits(["a"])
    assert not type_of(hint).fits({"a"})


@pytest.mark.parametrize(
    "wrap", [Node, Pair, lambda x: [x], lambda x: {1.5: x}, lambda x: frozenset([x]), lambda x: frozenset([Node((x,))])]
)
def test_whatever_is_stored_can_be_read_however_deep_it_is(wrap):
    box, values = Replica(Box).open(Box, "a"), [2**70]
    for _ in range(codec.DEPTH_MAX + 1):
        values.append(wrap(values[-1]))

    def is_refused(value):
        try:
            box.keep(value)
            box.enter(value)
        except TypeError as error:
            return "nested more than" in str(error)
        assert box.both() == 2
        return False

    assert 36 < bisect(values, False, key=is_refused) <= codec.DEPTH_MAX
    assert box.both() == 2


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (codec.write({frozenset("abcdefgh"): 1}), b"its arguments have no names"),
        (encode_plain({"value": [Ext(23, b""), 0, 10**18, 1]}), b"these bytes are no value"),
        (b"\x81\xa5value" + b"\x91" * 5000 + b"\x00", b"no list of calls"),
    ],
    ids=["a set for a name", "a range without end", "deep"],
)
def test_arguments_that_no_client_writes_are_refused(arguments, complaint):
    answer = Replica(Box).ask(encode_plain([WITH_TYPES, Call("Box", "a", "keep", msgspec.Raw(arguments))]), False)
    assert complaint in answer or b"these bytes are no value" in answer


@pytest.mark.parametrize(("state_format", "complaint"), [(6, "these bytes are no value"), (7, "repeats over 4,194")])
def test_an_argument_that_repeats_too_much_is_told_so(state_format, complaint):
    replica = Replica(Box)
    replica.state_format = state_format
    with pytest.raises(TypeError, match=complaint):
        replica.open(Box, "a").keep([[0] * 2100] * 2100)


@dataclass
class Amount:
    cents: Any

    def __post_init__(self):
        self.cents = int(self.cents.strip()) if self.cents != -1 else -1
        if self.cents < 0:
            raise ValueError("an amount is not negative")


def test_replicas_repeat_the_checks_of_an_argument():
    box, amount = Replica(Box).open(Box, "a"), Amount("5")
    with pytest.raises(TypeError, match="fails on what it has made itself"):
        box.keep(amount)
    amount.cents = -1
    with pytest.raises(ValueError, match="an amount is not negative"):
        box.keep(amount)


def test_models_of_every_kind_travel_and_frozen_ones_may_be_in_two_rows():

    class Blob(pydantic.BaseModel, frozen=True):
        data: pydantic.Base64Bytes
        number: pydantic.Json[int]

    class Numbers(pydantic.RootModel[list[int]]): ...

    @quorate.replicated
    class Shelf:
        entries: quorate.Map[int, Blob] = quorate.Map()

        def put(self, blob: Blob, numbers: Numbers) -> Blob:
            self.entries.update(dict.fromkeys(numbers.root, blob))
            return self.entries[2]

    blob = Blob(data=b"/w==", number="5")
    assert Replica(Shelf).open(Shelf, "a").put(blob, Numbers([1, 2])) == blob
