"""The fast path against `objects.engine.execution`: equal answers, rows and charges, however calls are grouped."""

import decimal
import gc
import sys
import weakref
from collections import Counter, deque
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum
from random import Random
from typing import Any, Literal, NamedTuple
from unittest.mock import patch

import msgspec
import pytest

import quorate
from objects.validation.test_constraints import replica_of
from quorate.contract.nesting import call_nested
from quorate.contract.service import digest_of
from quorate.core.ports import Context
from quorate.objects.call_context import current_call_context
from quorate.objects.declaration.classes import class_info
from quorate.objects.determinism.module_values import ModuleValues
from quorate.objects.engine.output import OUTPUT
from quorate.objects.engine.service import ObjectsService
from quorate.objects.values import codec
from quorate.objects.wire.calls import WITH_TYPES, Call, ReturnedWithTypes, decode_answer, encode_plain
from support.needs import needs_native
from support.samples import crossed

pytestmark = needs_native
SHARED = [1]


class Level(Enum):
    LOW = 1
    HIGH = 2


@dataclass
class Note:
    text: str = ""


class Methods:
    """What methods may do, and what they may not."""

    number: int = 0
    LIMIT = 0

    def add(self, amount: int = 1) -> int:
        self.number += amount
        return self.number

    def refuse(self, amount: int) -> None:
        self.number = amount
        raise ValueError(amount)

    def overflow(self, amount: int) -> None:
        self.number = 2**64 + amount if amount % 2 else 0

    def misfit(self, amount: int) -> None:
        self.number = str(amount)

    def draw(self, amount: int) -> int:
        self.number += 1
        return quorate.random().randrange(100) if amount > 8 else 0

    def catch(self, amount: int) -> None:
        try:
            self.number += len(quorate.name_of(self)) if amount > 8 else 0
        except BaseException:  # noqa: BLE001
            sys.exit()

    def leave(self, amount: int) -> None:
        sys.exit()

    def own_hash(self, amount: int) -> int:
        return hash(self)

    def talk(self, amount: int) -> None:
        self.number += 1
        if amount > 8:
            OUTPUT.write(current_call_context(), f"{self.number}\n")

    def shout(self, amount: int) -> str:
        self.number += 1
        return "x" * 200 * amount

    def set_limit(self, amount: int) -> None:
        self.number += 1
        Methods.LIMIT = amount

    def set_precision(self, amount: int) -> bool:
        self.number += 1
        was_inexact = decimal.getcontext().flags[decimal.Inexact]
        decimal.getcontext().prec = amount + 20
        Decimal(1) / 3
        return was_inexact

    @quorate.reads
    def look(self, amount: int) -> int:
        return quorate.now().year if amount > 8 else self.number

    @quorate.reads
    def lie(self, amount: int) -> None:
        self.number += amount


@quorate.replicated
class Simple(Methods):
    pass


@quorate.replicated
class Ordinary(Methods):
    is_open: bool = False
    price: Decimal = Decimal(1)
    level: Level = Level.LOW
    notes: list[Note] = []  # noqa: RUF012 - how fields are declared
    last: Note | None = None
    numbers: list[int] = []  # noqa: RUF012

    def note(self, amount: int) -> list[Note]:
        self.notes = [*self.notes[-2:], Note("x" * amount)]
        self.price, self.level, self.is_open = self.price + amount, Level(1 + amount % 2), not self.is_open
        self.last = self.notes[0] if amount > 8 else None
        return self.notes

    def share(self, amount: int) -> None:
        """Stores a value of the module, and may change it too."""
        self.numbers = SHARED
        if amount > 5:
            self.numbers.append(amount)
        if amount > 7:
            raise ValueError(amount)

    def pay(self, amount: Decimal) -> Decimal:
        self.price += amount
        return self.price


@quorate.replicated
class Large(Methods):
    notes: quorate.Map[int, Note] = quorate.Map()
    history: quorate.Log[int] = quorate.Log()
    last: Note | None = None

    def note(self, amount: int) -> Note:
        note = self.notes.setdefault(amount % 4, Note())
        note.text = "x" * 50 * amount
        self.history.append(amount)
        self.last = note if amount > 8 else None
        return note

    def pay(self, amount: int) -> None:
        self.notes.pop(amount, None)
        self.history.append(amount)
        if amount > 6:
            raise ValueError(amount)

    def reset(self, amount: int) -> None:
        if amount > 8:
            self.notes = {}
        elif amount > 5:
            self.history.clear()

    @quorate.reads
    def peek(self, amount: int) -> list[Note]:
        if amount > 8:
            self.notes.setdefault(1, Note()).text += "y"
        return list(self.notes.values())


class Pair(NamedTuple):
    left: int
    right: Any


@dataclass
class Checked:
    """An argument whose check does what a method might."""

    amount: int

    def __post_init__(self):
        if current_call_context() is None:
            return
        if self.amount in (5, 6):
            Methods.LIMIT ^= 1
        if self.amount in (6, 7):
            raise ValueError(quorate.now())
        if self.amount == 9:
            quorate.random()
        descend(self.amount)


def descend(depth):
    return depth and descend(depth - 1)


@quorate.replicated
class Varied(Methods):
    """The typed codecs decline some of its values."""

    state: Literal["open", "closed"] = "open"
    pair: Pair = Pair(0, None)
    recent: deque[Note] = deque(maxlen=2)  # noqa: RUF012
    counts: Counter[int] = Counter()  # noqa: RUF012
    notes: quorate.Map[int, Note] = quorate.Map()

    def note(self, amount: int) -> Pair:
        self.recent.append(note := Note("x" * amount))
        self.pair, self.state = Pair(amount, note), "closed" if amount < 9 else "lost"
        self.notes[amount] = note if amount == 8 else Note()
        return self.pair

    def pay(self, amount: Checked) -> int:
        self.counts[amount.amount] += 1
        return self.counts.total()

    def forget(self, amount: int) -> None:
        del self.pair


CLASSES = Simple, Ordinary, Large, Varied


def new_service():
    service = ObjectsService({cls.__name__: class_info(cls) for cls in CLASSES})
    service.reply_bytes_max = 1000
    return service


def operation(kind, method, amount, name="a"):
    amount = Checked(amount) if (kind, method) == ("Varied", "pay") else amount
    return encode_plain([WITH_TYPES, Call(kind, name, method, msgspec.Raw(codec.write({"amount": amount})))])


def history(seed, state_format, *, is_fast, request_size):
    random, service, seen = Random(seed), new_service(), []
    if not is_fast:
        service.execute = service.slow_path
    with patch.object(OUTPUT, "emit", lambda line: seen.append(line[1:])), patch.object(OUTPUT, "replayed_until", 0):
        for number in range(1200):
            cls = random.choice(CLASSES)
            method = random.choice(sorted(class_info(cls).methods))
            each = operation(cls.__name__, method, random.choice([*range(10), True]), random.choice("ab"))
            if number % request_size == 0:
                prefixes = (b"Ordinary/a", b"Simple/") if number // 20 % 3 == 0 else ()
                context = Context(b"c" * 32, 1, b"s", 1, prefixes, state_format, is_disk_full=number // 20 == 7)
            seen.append(service.query(each, context))
            service.request_budget[0], service.disk_headroom[0] = 0, random.choice([0, 1 << 40, 1 << 40])
            try:
                seen.append(service.execute(each, context))
            except SystemExit:
                seen.append("exit")
            seen.append((service.request_budget[0], service.disk_headroom[0], service.stored_checksums[0]))
    return seen, digest_of(service, 1)


@crossed(has_module_values=[False, True], state_format=[3, 4, 5])
def test_it_gives_what_the_general_path_gives(has_module_values, state_format, monkeypatch):
    seed = state_format + 2 * has_module_values
    if not has_module_values:  # then the fast path also reports exceptions
        for cls in CLASSES:
            monkeypatch.setattr(class_info(cls), "module_values", ModuleValues([]))
        monkeypatch.delitem(class_info(Ordinary).methods, "share")
    expected = history(seed, state_format, is_fast=False, request_size=1)
    assert history(seed, state_format, is_fast=True, request_size=1) == expected
    assert history(seed, state_format, is_fast=True, request_size=20) == expected


@pytest.mark.parametrize("kind", ["Simple", "Ordinary", "Large"])
@pytest.mark.parametrize(("method", "change", "back"), [("set_limit", 1, 0), ("set_precision", 1, 8)])
def test_a_change_is_refused_although_the_next_call_of_the_request_would_take_it_back(kind, method, change, back):
    service, context = new_service(), Context(b"c" * 32, 1, b"", 1)
    service.execute(operation(kind, "add", 1), context)
    answers = [decode_answer(service.execute(operation(kind, method, amount), context)) for amount in (change, back)]
    assert [isinstance(answer, ReturnedWithTypes) for answer in answers] == [False, True]


def test_a_change_of_the_decimal_context_between_requests_is_blamed_on_no_call():
    service = new_service()
    with decimal.localcontext() as arithmetic:
        for number in range(1, 5):
            arithmetic.prec += 1
            answer = service.execute(operation("Ordinary", "add", 1), Context(b"c" * 32, 1, b"", number))
            assert msgspec.msgpack.decode(answer) == [2, [number]]


@pytest.mark.parametrize("kind", ["Ordinary", "Large", "Varied"])
@pytest.mark.parametrize("prefixes", [(), (b"Ordinary/", b"Large/", b"Varied/")])
def test_an_ordinary_class_takes_it(kind, prefixes):
    service, context = new_service(), Context(b"c" * 32, 1, b"", 1, prefixes)
    service.execute(operation(kind, "note", 1), context)
    with patch.object(service, "_execute", side_effect=AssertionError):
        for method in ("note", "look", "pay"):
            service.execute(operation(kind, method, 1), context)


def test_the_check_of_an_argument_has_the_same_effects_and_recursion_limit():
    fast, general, context = new_service(), new_service(), Context(b"c" * 32, 1, b"", 1)
    for amount in (*range(9), *range(960, 1000), 9):
        each = operation("Varied", "pay", amount)
        assert call_nested(fast.execute, each, context) == general.slow_path(each, context), amount


def test_a_call_that_raises_takes_it(monkeypatch):
    monkeypatch.setattr(class_info(Simple), "module_values", ModuleValues([]))
    service, context = new_service(), Context(b"c" * 32, 1, b"", 1)
    service.execute(operation("Simple", "add", 1), context)
    with patch.object(service, "_execute", side_effect=AssertionError):
        assert not isinstance(
            decode_answer(service.execute(operation("Simple", "refuse", 1), context)), ReturnedWithTypes
        )


def test_services_that_have_used_it_do_not_pile_up():
    @quorate.replicated
    class Tally:
        count: int = 0

        def add(self) -> None:
            self.count += 1

    services = weakref.WeakSet()
    for _ in range(5):
        replica = replica_of(Tally)
        for _ in range(3):
            replica.open(Tally, "a").add()
        services.add(replica.service)
    del replica
    gc.collect()
    assert len(services) <= 1
