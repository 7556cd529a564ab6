"""The message of an exception is equal at all replicas, whatever Python has put into it."""

import json
import os
from dataclasses import dataclass
from enum import Enum
from itertools import permutations

import pytest

from quorate.objects.values.messages import equal_everywhere
from quorate.objects.wire.exceptions import write_exception

Colour = Enum("Colour", "RED BLUE GREEN")


class Role(Enum):
    ADMIN, USER = 1, 2

    def __repr__(self):
        return self.name


@dataclass(frozen=True)
class Tag:
    text: str
    colour: Colour = Colour.RED


@pytest.mark.parametrize(
    "frame",
    [
        "{}",
        "can't take {} (sorry",
        "Bob's are {}",
        "'tis {}",
        '(a 5" disk) {{ {}',
        "Order(tags=frozenset({})) is not in list",
        "{{'k': {}}}",
    ],
)
@pytest.mark.parametrize(
    "elements",
    [
        ["a", "b", "c"],
        ["it's, {", 'say "}": x', "\\'\""],
        [b"a", b"b, }", b"c"],
        [None, 1, 2],
        list(Colour),
        list(Role),
        [("a", 1), ("b", 2), ()],
        [Tag("a"), Tag("b: c"), frozenset("x")],
    ],
)
def test_the_order_of_a_set_does_not_show(frame, elements):
    texts = [frame.format("{" + ", ".join(map(repr, order)) + "}") for order in permutations(elements)]
    (equal,) = {equal_everywhere(text, ValueError()) for text in texts}
    assert equal in texts
    assert len({write_exception(ValueError(text)) for text in texts}) == 1


@pytest.mark.parametrize(
    "text",
    [
        "{'b': 1, 'a': 2}",
        '{"b":1, "a":2}',
        "{1, 2, 10}",
        "one of {b}",
        "{'b', 'a'",
        "['b', 'a']",
        "no (/tmp/a.py)",
        "{" * 9999,
    ],
    ids=range(8),
)
def test_other_text_stays(text):
    assert equal_everywhere(text, ValueError()) == text


def test_the_folders_of_modules_do_not_show():
    with pytest.raises(ImportError) as caught:
        from json import nothing  # noqa: F401
    folder = os.fsencode(json.__path__[0])
    assert folder in str(caught.value).encode()
    assert folder not in write_exception(caught.value) + write_exception(TypeError(f"{json} is no number"))


@pytest.mark.parametrize("unit", ['\\"', ' \\"', " '", " (/", "/", "{", "{'a', ", "<module 'a' from '/", " at 0x", ":"])
def test_no_text_of_a_client_holds_a_replica_up(unit):
    """A quadratic search would exceed the time limit of a test."""
    for length in (40_000, 2_000_000):
        text = "{" + unit * (length // len(unit))
        assert equal_everywhere(text, ImportError()) == (text if length < 50_000 else "...")
