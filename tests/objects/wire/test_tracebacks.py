"""A caller sees where its own code raised, and all replicas send the same frames."""

import re
import traceback

import msgspec
import pytest

import quorate
from quorate.core.ports import Context
from quorate.objects.proxy.opened import written
from quorate.objects.wire.calls import RaisedWithTypes, decode_answer, encode_plain
from quorate.objects.wire.tracebacks import FRAMES_MAX

BODY = """
count: int = 0

def nested(self) -> None:
    self._divide()

def comprehension(self) -> None:
    values = [
        self._divide()
        for _ in range(1)
    ]

def generator(self) -> None:
    sum(self._divide() for _ in range(1))

def library(self) -> None:
    import json
    json.dumps(self, default=lambda _: self._divide(), indent=1)

def deep(self, depth: int) -> None:
    self.deep(depth - 1) if depth else self._divide()

def _divide(self):
    # a comment
    return (
        1 / self.count
    )
"""
CONSTANT = """
def fail(self) -> None:
    raise SOLD_OUT

def catch(self) -> None:
    try:
        self.fail()
    except KeyError:
        pass

def catch_in_generator(self) -> None:
    def generate():
        try:
            yield self.fail()
        except KeyError:
            pass
    list(generate())
"""


def statements(bank, call, *arguments):
    with pytest.raises((ArithmeticError, RecursionError)) as caught:
        call(*arguments)
    frames = re.findall(r'File "(.*)", line (\d+), in (.*)', caught.value.__notes__[-1])
    assert all(file == str(bank.path) for file, _, _ in frames)
    lines = bank.path.read_text().splitlines()
    return [(function, lines[int(line) - 1].strip()) for _, line, function in frames]


def answer(bank, method, state_format=4):
    operation, _ = written((quorate.call(method),))
    return bank.service.execute(operation, Context(b"c" * 32, 1, b"", 1, state_format=state_format))


@pytest.mark.parametrize(
    ("method", "statement"),
    [
        ("nested", "self._divide()"),
        ("comprehension", "values = ["),
        ("generator", "sum(self._divide() for _ in range(1))"),
        ("library", "json.dumps(self, default=lambda _: self._divide(), indent=1)"),
    ],
)
def test_frames_name_the_statements_of_the_users_functions(bank_of, method, statement):
    bank = bank_of(BODY)
    for _ in range(2):  # the native extension calls only objects that exist
        assert statements(bank, getattr(bank["a"], method)) == [(method, statement), ("_divide", "return (")]
        bank["a"].do("pass")


def test_frames_are_bounded(bank_of):
    bank = bank_of(BODY)
    assert len(statements(bank, bank["a"].deep, 100)) == FRAMES_MAX
    assert statements(bank, bank["a"].deep, -1) == []


def test_frames_are_of_the_version_in_force_and_have_no_paths(bank_of):
    bank = bank_of(BODY)
    bank["a"].do("pass")
    before = answer(bank, bank["a"].nested)
    bank.write("\n\n" + BODY)
    bank.restart()
    bank["a"].do("pass")
    assert answer(bank, bank["a"].nested) == before
    assert bytes(bank.path.parent) not in before


@pytest.mark.parametrize("earlier", ["fail", "catch", "catch_in_generator"])
def test_an_exception_that_is_raised_again_has_no_frames_of_earlier_calls(bank_of, earlier):
    bank = bank_of(CONSTANT + "global SOLD_OUT; SOLD_OUT = KeyError()")
    answer(bank, getattr(bank["a"], earlier))
    assert [function for _, _, function in decode_answer(answer(bank, bank["a"].fail)).frames] == ["fail"]


def test_format_3_has_no_frames_and_older_clients_ignore_them(bank_of):
    bank = bank_of(BODY)
    bank["a"].do("pass")
    old, new = (answer(bank, bank["a"].nested, state_format) for state_format in (3, 4))
    assert old != new
    assert encode_plain(msgspec.msgpack.decode(new, type=RaisedWithTypes)) == old


@quorate.replicated
class Shelf:
    def take(self, item: str) -> None:
        try:
            {}[item]
        except KeyError as error:
            raise ValueError("sold out") from error


def test_the_fixture_keeps_the_real_traceback(quorate_cluster):
    with pytest.raises(ValueError, match="sold out") as caught:
        quorate_cluster.open(Shelf, "a").take("tea")
    *_, (frame, _) = traceback.walk_tb(caught.value.__traceback__)
    assert (frame.f_code.co_name, frame.f_locals["item"]) == ("take", "tea")
    assert isinstance(caught.value.__cause__, KeyError)
