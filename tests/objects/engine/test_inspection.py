"""Objects can be listed, shown and called without their source."""

from dataclasses import dataclass
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any

import msgspec
import pydantic
import pytest

import quorate
from quorate.cli.objects import _call, _parse
from quorate.core.ports import Context
from quorate.legacy.words import bind_words
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine import inspection
from quorate.objects.engine.inspection import CLASSES, SHOW
from quorate.objects.engine.words import WORDS
from quorate.objects.values import codec
from quorate.objects.values.display import as_text
from quorate.objects.values.scopes import Scope
from quorate.objects.wire.calls import Returned, decode_answer, decode_calls, encode_plain

EXACT = Decimal("1.123456789012345670")
WHOLE = {"field": None, "cursor": None, "limit": 20}


class Tier(Enum):
    BOX = "box"


@dataclass(frozen=True)
class Seat:
    number: int
    tier: Tier = Tier.BOX

    def __post_init__(self):
        if self.number < 0:
            raise ValueError("no such seat")


@quorate.replicated
class Event:
    last: Seat | None = None
    sold: quorate.Map[Seat, Decimal] = quorate.Map()
    history: quorate.Log[Seat] = quorate.Log()

    def sell(self, number: int) -> None:
        self.last = Seat(number)
        self.sold[self.last] = Decimal(number)
        self.history.append(self.last)
        quorate.call_later(60 - number, self._expire, self.last)

    def _expire(self, seat: Seat) -> None:
        del self.sold[seat]

    def echo(
        self,
        text: str | None = None,
        *,
        price: Decimal | None = None,
        day: date | None = None,
        seats: list[Seat] | None = None,
        tier: Tier | None = None,
        data: bytes = b"",
        anything: Any = None,
        parts: dict[str, tuple[Decimal, float, bytes, Any]] | None = None,
    ) -> str:
        return repr(text or price or day or seats or tier or data or anything or parts)


@pytest.fixture
def event(quorate_cluster):
    event = quorate_cluster.open(Event, "concert")
    for number in range(3):
        event.sell(number)
    quorate_cluster.open(Event, "other").sell(9)
    return event


def send(replica, operation, **context):
    """The result, or the name of the exception."""
    answer = decode_answer(replica.service.execute(operation, Context(b"c" * 32, 1, b"", 1, **context)))
    if isinstance(answer, Returned):
        return codec.read(answer.values[0], Scope())
    return codec.read(answer.error, Scope())[0]


def test_show_has_the_fields_and_the_objects_own_timers(quorate_cluster, event, monkeypatch):
    view = quorate_cluster.show(event)
    assert view["fields"] == {"last": Seat(2)}
    assert [timer["arguments"] for timer in view["timers"]] == [{"seat": Seat(number)} for number in (2, 1, 0)]
    assert view["timers"][0]["due"] == quorate_cluster.now + timedelta(seconds=58)
    assert view["has_all_timers"]
    monkeypatch.setattr(inspection, "TIMERS_SCANNED_MAX", 2)
    assert not quorate_cluster.show(event)["has_all_timers"]


@pytest.mark.parametrize(("field", "last"), [("sold", (Seat(2), Decimal(2))), ("history", (2, Seat(2)))])
def test_containers_are_shown_in_pages(quorate_cluster, event, field, last):
    first = quorate_cluster.show(event, limit=2)["containers"][field]
    assert len(first["entries"]) == 2
    rest = quorate_cluster.show(event, field=field, cursor=first["cursor"])["containers"]
    assert rest == {field: {"count": 3, "entries": [last], "cursor": None}}
    for cursor in ("", "ff", "-1"):
        with pytest.raises(LookupError, match="cursor"):
            quorate_cluster.show(event, field=field, cursor=cursor)


def test_show_needs_an_administrator_but_no_working_migration(bank_of):
    bank = bank_of("n: int = 0")
    bank["a"].do("pass")
    bank.switch("m: int = 0\ndef upgrade(self, old: dict) -> None: self.m = 1 // old['n']")
    show = _call("Account", "a", SHOW.name, WHOLE)
    assert send(bank, show, is_administrator=True)["fields"] == {"n": 0}
    assert send(bank, show) == "PermissionError"
    assert bank.service.query(show, Context(b"", 0, b"", 0)) is None
    assert send(bank, _call("Account", "b", SHOW.name, WHOLE), is_administrator=True) == "LookupError"


def test_listing_respects_the_rights_of_a_key(replica_of):
    replica, classes = replica_of(Event), _call("", "", CLASSES.name, {})
    replica.open(Event, "a").sell(1)
    assert send(replica, classes)[0]["objects"] == 1
    assert send(replica, classes, prefixes=(b"Event/b",))[0]["objects"] is None
    write = decode_calls(_call("Event", "a", "sell", {"number": 1}))[1]
    assert replica.service.only_reads(classes)
    assert not replica.service.only_reads(encode_plain([*decode_calls(classes), write]))


def test_format_3_knows_none_of_these_calls(replica_of):
    calls = [(CLASSES.name, {}), (SHOW.name, WHOLE), ("echo", {WORDS: []})]
    answers = [send(replica_of(Event), _call("Event", "a", *call), state_format=3) for call in calls]
    assert answers == ["LookupError", "LookupError", "TypeError"]


@pytest.mark.parametrize(
    ("word", "expected"),
    [
        ("5", "'5'"),
        ("null", "None"),
        ("text=a=b", "'a=b'"),
        ("price=1.10", "Decimal('1.10')"),
        ("price=2", "Decimal('2')"),
        ("day=2030-01-02", repr(date(2030, 1, 2))),
        ('seats=[{"number": 1, "tier": "box"}]', repr([Seat(1)])),
        ('seats=[{"number": -1}]', "ValueError"),
        ('seats=[{"number": 1, "teir": "box"}]', "TypeError"),
        ('seats=[{"number": 1, "tier": "BOX"}]', repr([Seat(1)])),
        ('parts={"a": [1.123456789012345670, 1.10, "x", [0.5]]}', repr({"a": (EXACT, 1.1, b"x", [0.5])})),
        ("1.10", "'1.10'"),
        ("1e9999999999999999999999", "'1e9999999999999999999999'"),
        ("data=12", "b'12'"),
        ("tier=box", repr(Tier.BOX)),
        ("tier=BOX", repr(Tier.BOX)),
        ("tier=BALCONY", "TypeError"),
        ("data=abcd", "b'abcd'"),
        ("anything=1.5", "1.5"),
        ("day=soon", "TypeError"),
        ("unknown=1", "TypeError"),
    ],
)
def test_words_are_converted_by_annotations(replica_of, word, expected):
    assert send(replica_of(Event), _call("Event", "a", "echo", {WORDS: [_parse(word)]})) == expected


class Buy(msgspec.Struct, tag=True):
    amount: float


class Sell(msgspec.Struct, tag=True):
    amount: Decimal


class Quote(msgspec.Struct, rename="camel"):
    unit_price: Decimal = Decimal(0)


class Bid(msgspec.Struct, tag=1, array_like=True):
    amount: float


class Ask(msgspec.Struct, tag=2, array_like=True):
    amount: Decimal


@quorate.replicated
class Market:
    def echo(
        self,
        order: Buy | Sell | None = None,
        quote: Quote | None = None,
        offer: Bid | Ask | None = None,
    ) -> str:
        return repr(order or quote or offer)


@pytest.mark.parametrize(
    ("word", "expected"),
    [
        ('order={"type": "Buy", "amount": 1.5}', repr(Buy(1.5))),
        (f'order={{"type": "Sell", "amount": {EXACT}}}', repr(Sell(EXACT))),
        ('order={"type": "Hold", "amount": 1}', "TypeError"),
        ('order={"type": "Buy", "amount": 1, "limit": 2}', "TypeError"),
        (f'quote={{"unitPrice": {EXACT}}}', repr(Quote(EXACT))),
        ('quote={"unit_price": 1}', "TypeError"),
        ("offer=[1, 1.5]", repr(Bid(1.5))),
        (f"offer=[2, {EXACT}]", repr(Ask(EXACT))),
        ("offer=[1, 1.5, 3]", "TypeError"),
    ],
)
def test_records_are_given_in_their_own_json_form(replica_of, word, expected):
    assert send(replica_of(Market), _call("Market", "a", "echo", {WORDS: [_parse(word)]})) == expected


def test_a_model_takes_the_extras_that_it_allows(replica_of):
    class Profile(pydantic.BaseModel, extra="allow"):
        credit: Decimal

    @quorate.replicated
    class Customer:
        def echo(self, profile: Profile) -> str:
            return repr(profile)

    call = _call("Customer", "a", "echo", {WORDS: [_parse(f'{{"credit": {EXACT}, "age": 3}}')]})
    assert send(replica_of(Customer), call) == repr(Profile(credit=EXACT, age=3))


def test_an_unknown_field_is_reported_for_the_record_that_the_tag_names():
    words = [_parse('order={"type": "Sell", "limit": 2}')]
    with pytest.raises(TypeError, match="Sell has only these fields: type, amount"):
        bind_words(class_info(Market).methods["echo"], words, Scope())


def test_values_are_printed_without_their_classes():
    value = codec.read(codec.write([Seat(1), {10, 9}, {1: Decimal("1.10")}, float("inf"), "\x1b\n"]), Scope())
    value.append(value)
    assert as_text(value) == r'[{"number": 1, "tier": "BOX"}, [9, 10], [[1, "1.10"]], "inf", "\u001b\n", "..."]'
