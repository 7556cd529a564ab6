"""Mistakes in a class, a method or a client are refused with a remedy, and change nothing."""

# ruff: noqa: S102, S307

import asyncio
import re
from collections import defaultdict
from datetime import datetime, timedelta, tzinfo
from fractions import Fraction
from functools import reduce
from io import BytesIO
from typing import Any
from zoneinfo import ZoneInfo

import pytest

import quorate
from quorate.core.ports import Context
from quorate.objects.engine.inspection import SHOW
from quorate.objects.engine.json_calls import READ_ONLY, describe_error, encode_call
from quorate.objects.engine.words import WORDS
from quorate.objects.wire.calls import decode_answer
from support.objects.replica import Replica, call_json


class OwnZone(tzinfo):
    def utcoffset(self, moment):
        return None if moment is None else timedelta(0)


@quorate.replicated
class Elsewhere:
    pass


@quorate.replicated
class Desk:
    count: int = 0
    anything: Any = None
    log: quorate.Log[int] = quorate.Log()
    names: quorate.Map[str, int] = quorate.Map()
    loose: quorate.Map[Any, int] = quorate.Map()
    ordered: quorate.SortedMap[int, int] = quorate.SortedMap()

    def fill(self) -> None:
        self.log.extend(range(4))
        self.names.update(a=1, b=2)
        self.ordered[1] = 1

    def do(self, code: str) -> None:
        self.count += 1
        exec(code)

    def place(self, point: tuple[int, int], extra: Any = None) -> None:
        self.count += 1

    @quorate.reads
    def show(self, code: str = "self.count") -> str:
        return repr(eval(code))

    def _private(self) -> None:
        self.count += 1


@pytest.fixture
def replica():
    replica = Replica(Desk)
    replica.open(Desk, "a").fill()
    yield replica
    assert replica.open(Desk, "a").show("self.count, list(self.log), len(self.names)") == "(0, [0, 1, 2, 3], 2)"


@pytest.mark.parametrize(
    "code",
    [
        "log[::2] = [1]",
        "log['0']",
        "names.clear(); names.popitem()",
        "for name in names: names[name + 'x'] = 0",
        "for name in names: del names[name]; names[name + 'x'] = 0",
    ],
)
def test_a_container_refuses_what_plain_python_refuses(replica, code):
    with pytest.raises((ValueError, TypeError, KeyError, RuntimeError)) as plain:
        exec(code, {"log": [0, 1, 2, 3], "names": {"a": 1, "b": 2}})
    with pytest.raises(plain.type, match=re.escape(plain.value.args[0])):
        replica.open(Desk, "a").do(f"log, names = self.log, self.names\n{code}")


IN_METHODS = {
    "list(self.ordered.range(limit=-1))": (ValueError, "limit of a range cannot be negative"),
    "self.names[1] = 1": (TypeError, "this field has other keys"),
    "self.loose[float('nan')] = 1": (TypeError, "NaN equals nothing"),
    "self.loose[nested(100, tuple)] = 1": (TypeError, "nested too deep"),
    "self.anything = Fraction(1, 2**100_000)": (TypeError, "a Fraction has at most"),
    "self.anything = defaultdict(lambda: 0)": (TypeError, "the factory of a defaultdict cannot travel"),
    "self.anything = datetime(2030, 1, 1, tzinfo=OwnZone())": (TypeError, "use zoneinfo.ZoneInfo"),
    "quorate.open_object(Desk, '')": (TypeError, "the name of an object is text"),
    "quorate.open_object(Elsewhere, 'a')": (LookupError, "has no replicated class Elsewhere"),
    "quorate.call_at(datetime(2030, 1, 1), self.fill)": (TypeError, "a datetime with a time zone"),
    "quorate.call_later(1, print)": (TypeError, "neither `self` nor from `quorate.open_object`"),
    "quorate.call_later(1, lambda: 0)": (TypeError, "neither `self` nor from `quorate.open_object`"),
    "quorate.name_of(self.log)": (TypeError, "neither `self` nor from `quorate.open_object`"),
}
NAMED_IN_CODE = defaultdict, datetime, Fraction


def nested(depth, kind):
    return reduce(lambda inner, _: kind([inner]), range(depth), 0)


@pytest.mark.parametrize("code", IN_METHODS)
def test_a_mistake_in_a_method(replica, code):
    error, words = IN_METHODS[code]
    with pytest.raises(error, match=words):
        replica.open(Desk, "a").do(code)


def test_a_time_zone_without_a_name_does_not_travel(replica):
    header = b"TZif" + bytes(32) + (1).to_bytes(4) + (4).to_bytes(4)
    zone = ZoneInfo.from_file(BytesIO(header + bytes(6) + b"UTC\0"))
    with pytest.raises(TypeError, match="differs from machine to machine"):
        replica.open(Desk, "a").place((1, 2), datetime(2030, 1, 1, tzinfo=zone))


def test_only_opened_objects_and_their_public_methods_are_sent(replica):
    with pytest.raises(TypeError, match=r"only an object that `cluster\.open` returned"):
        replica.delete("a")
    with pytest.raises(TypeError, match="no method that a client can send"):
        quorate.call(replica.open(Desk, "a")._private)
    for method in (replica.open(Desk, "a")._private, print):
        with pytest.raises(TypeError, match="method"):
            asyncio.run(quorate.aio(method)())


@pytest.mark.parametrize(
    ("key", "keep", "words"),
    [
        *((key, 1, "an idempotency key is text") for key in ("", "k" * 256, 7)),
        *(("k", keep, "at most 30 days") for keep in (0, float("nan"), timedelta(days=31))),
    ],
)
def test_an_unusable_idempotency_key(replica, key, keep, words):
    with pytest.raises(ValueError, match=words), quorate.once(key, keep=keep):
        replica.open(Desk, "a").place((1, 2))


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ("@quorate.migration\ndef upgrade(self, old): ...", "a migration needs a name"),
        ("def upgrade_log(self, old): ...", "make it a `@staticmethod`"),
        ("@quorate.migration('cents')\ndef upgrade(self): ...", "is a migration: it takes `self, old`"),
    ],
)
def test_a_migration_of_the_wrong_shape(bank_of, body, words):
    with pytest.raises(quorate.ConfigurationError, match=words):
        bank_of(f"log: quorate.Log[int] = quorate.Log()\n{body}")


@pytest.mark.parametrize(
    ("method", "arguments", "words"),
    [
        ("place", {"point": [1, 2, 3]}, "Expected 2 items, got 3"),
        ("place", {"point": [1, 2], READ_ONLY: True}, "is not marked with `@quorate.reads`"),
        ("show", {READ_ONLY: True, WORDS: 7}, "its arguments cannot be read"),
        ("show", {READ_ONLY: True, WORDS: [("other", "1", 1)]}, "Unexpected keyword argument 'other'"),
    ],
)
def test_json_that_does_not_fit(replica, method, arguments, words):
    assert words in str(call_json(replica, Desk, method, **arguments))


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ({"limit": 0}, "a page has between 1 and"),
        ({"cursor": "00"}, "a cursor belongs to one field"),
        ({"field": "other"}, "no field 'other' is stored, only "),
        ({"field": "ordered", "cursor": "no digits"}, "no entry is at this cursor"),
    ],
)
def test_a_page_that_cannot_be_shown(replica, arguments, words):
    operation = encode_call("Desk", "a", SHOW.name, {"field": None, "cursor": None, "limit": 20} | arguments)
    answer = replica.service.execute(operation, Context(b"c" * 32, replica.time, b"", 2, is_administrator=True))
    assert words in describe_error(decode_answer(answer))["message"]
