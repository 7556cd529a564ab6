"""What a class declares is enforced by the replicas."""

import re
import sys
from collections.abc import Collection, Iterable
from dataclasses import InitVar, dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from importlib import import_module, invalidate_caches
from pathlib import Path
from textwrap import dedent
from typing import Annotated, Any, Generic, NamedTuple, TypedDict, TypeVar

import annotated_types
import attrs
import pydantic
import pytest
from click.testing import CliRunner

import quorate
from quorate.cli.check import warnings_of
from quorate.cli.init import init
from quorate.errors import ConfigurationError
from quorate.messages.access import STATE_FORMAT
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.declarations import unenforceable, unsupported_annotations
from quorate.testing import LocalCluster
from support.objects.replica import Replica, call_json

Field, PositiveInt = pydantic.Field, pydantic.PositiveInt

Item = TypeVar("Item")
TODAY = date(2100, 1, 1)
"""The replica's date. By the machine's clock, the day before it is in the future."""
TOMORROW, YESTERDAY = TODAY + timedelta(1), TODAY - timedelta(1)
ALWAYS = pydantic.with_config(revalidate_instances="always")
DAY = 86_400 * 10**6


class Invoice(pydantic.BaseModel):
    amount: int = Field(gt=0)
    due: pydantic.FutureDate = TOMORROW


class Dated(pydantic.BaseModel, revalidate_instances="always"):
    due: date = TOMORROW
    amount: int = Field(gt=0, exclude=True)

    @pydantic.model_validator(mode="before")
    @classmethod
    def _not_past(cls, data):
        assert str(data.get("due", TOMORROW)) >= str(date.today())
        return data


@ALWAYS
@dataclass
class Order:
    amount: int
    due: date = TOMORROW

    def __post_init__(self):
        if self.due < datetime.now(UTC).date() or self.amount <= 0:
            raise ValueError("overdue, or no amount")


@dataclass
class Line:
    amount: PositiveInt


@dataclass
class WithField:
    amount: int = Field(1, gt=0)


@ALWAYS
@dataclass
class WithValidator:
    amount: int

    @pydantic.field_validator("amount")
    @classmethod
    def _positive(cls, amount):
        assert amount > 0
        return amount


@pydantic.dataclasses.dataclass
class OfPydantic:
    amount: int = Field(1, gt=0, alias="sum")


@ALWAYS
@attrs.define
class OfAttrs:
    amount: int = attrs.field(validator=attrs.validators.gt(0))


@attrs.define
class AttrsWithConstraint:
    amount: Annotated[int, annotated_types.Gt(0)]


@dataclass
class Box(Generic[Item]):
    amount: Item


class Pair(NamedTuple):
    amount: PositiveInt


class Totals(TypedDict):
    amount: PositiveInt


RECORDS = [Invoice, Dated, Order, Line, WithField, WithValidator, OfPydantic, OfAttrs, AttrsWithConstraint]
RECORDS += [Box[PositiveInt], Pair, Totals]


def forged(cls, amount):
    """An instance whose constructor has not seen the amount."""
    if cls in (Pair, Totals):
        return cls(amount=amount)
    made = cls() if cls is OfPydantic else cls(amount=1)
    object.__setattr__(made, "amount", amount)
    return made


def replica_of(*classes, activated_in=STATE_FORMAT, state_format=STATE_FORMAT):
    replica = Replica(*classes)
    replica.time, replica.state_format = (TODAY - date(1970, 1, 1)).days * DAY, activated_in
    replica.names(classes[0])
    replica.delete(replica.open(classes[0], "none"))
    replica.state_format = state_format
    return replica


def desk_for(cls):
    @quorate.replicated
    class Desk:
        last: cls | None = None
        entries: quorate.Map[str, cls] = quorate.Map()
        log: quorate.Log[list[cls]] = quorate.Log()

        def take(self, value: cls) -> str:
            return "taken"

        def in_field(self, amount: int) -> None:
            self.last = forged(cls, amount)

        def in_map(self, amount: int) -> None:
            self.entries["a"] = forged(cls, amount)

        def in_log(self, amount: int) -> None:
            self.log.append([forged(cls, amount)])

    return Desk


@pytest.mark.parametrize("cls", RECORDS, ids=lambda cls: cls.__name__)
def test_a_record_is_checked_wherever_it_arrives_or_is_stored(cls):
    replica = replica_of(desk_class := desk_for(cls))
    desk = replica.open(desk_class, "a")
    for _ in range(2):  # an object that exists takes the fast path
        for call in (lambda amount: desk.take(forged(cls, amount)), desk.in_field, desk.in_map, desk.in_log):
            with pytest.raises(ValueError, match=r"greater than 0|no amount|> 0|assertion_error"):
                call(-500)
            call(5)
        assert call_json(replica, desk_class, "take", value={"amount": 5}) == "taken"
        assert call_json(replica, desk_class, "take", value={"amount": -500})["origin"] == "arguments"


@quorate.replicated
class Account:
    balance: pydantic.NonNegativeInt = 100
    credit: int = Field(default=0, ge=0)

    def pay(self, to: str, amount: PositiveInt) -> int:
        quorate.open_object(Account, to).balance += amount
        self.balance -= amount
        return self.balance

    def withdraw(self, amount: int = Field(gt=0)) -> int:
        self.balance -= amount
        return self.balance

    def collect(self, payer: str) -> None:
        quorate.open_object(Account, payer).balance -= 1000

    def borrow(self) -> None:
        self.credit -= 1

    def pay_later(self, amount: int) -> None:
        quorate.call_later(1, self.pay, "bob", amount)


def test_parameters_and_fields_keep_their_constraints():
    alice = (replica := replica_of(Account)).open(Account, "alice")
    assert alice.withdraw(10) == 90
    for call, place in [
        (lambda: alice.pay("bob", -500), "Account.pay(amount)"),
        (lambda: alice.withdraw(-500), "Account.withdraw(amount)"),
        (lambda: alice.pay_later(-500), "Account.pay(amount)"),
        (lambda: alice.withdraw(500), "Account.balance"),
        (lambda: alice.collect("bob"), "Account.balance"),
        (alice.borrow, "Account.credit"),
    ]:
        with pytest.raises(pydantic.ValidationError, match=re.escape(place)):
            call()
    assert (alice.pay("bob", 90), replica.open(Account, "bob").withdraw(190)) == (0, 0)
    (error,) = call_json(replica, Account, "pay", to="bob", amount=-500)["errors"]
    assert (error["place"], error["type"]) == ("amount", "greater_than")


def test_an_older_version_gets_the_checks_with_the_state_format():
    replica = replica_of(Account, activated_in=5, state_format=6)
    assert replica.open(Account, "alice").pay("bob", -500) == 600
    assert call_json(replica, Account, "pay", to="bob", amount=-500) == 600
    replica.state_format = 7
    assert call_json(replica, Account, "pay", to="bob", amount=-500)["origin"] == "arguments"


@quorate.replicated
class Book:
    name: Annotated[str, annotated_types.MinLen(1)] = ""
    invoices: list[Invoice] = field(default_factory=list)
    anything: Any = None
    codes: quorate.Map[Annotated[str, Field(max_length=2)], Annotated[Decimal, Field(ge=0)]] = quorate.Map()

    def add(self, invoice: Invoice) -> None:
        self.invoices.append(invoice)

    def make(self, due: date) -> None:
        Invoice(amount=1, due=due)

    def change(self, amount: int) -> None:
        self.invoices[0].amount = amount

    def keep(self, amount: int) -> None:
        self.anything = {"lines": [Line(amount)]}

    def price(self, code: str, price: Decimal) -> None:
        self.codes[code] = price

    @quorate.reads
    def is_due(self, dated: Dated, at: pydantic.AwareDatetime | None = None) -> str:
        return type(at).__name__

    def untyped(self, value) -> None:
        pass


def test_validators_see_the_agreed_time():
    book = (replica := replica_of(Book)).open(Book, "a")
    for call in (
        lambda due: book.add(Invoice(amount=1, due=due)),
        book.make,
        lambda due: book.is_due(Dated(amount=1, due=due)),
    ):
        call(TOMORROW)
        with pytest.raises(pydantic.ValidationError):
            call(YESTERDAY)
    refusal = call_json(replica, Book, "add", invoice={"amount": -5, "due": str(YESTERDAY)})
    assert [one["type"] for one in refusal["errors"]] == ["greater_than", "date_future"]
    assert call_json(replica, Book, "is_due", dated={"amount": 1}, at="2030-01-01T00:00:00Z") == "datetime"
    assert call_json(replica, Book, "is_due", dated={"amount": 1}, at="soon")["errors"][0]["place"] == "at"


def test_a_stored_record_may_fall_due_and_keeps_its_other_checks():
    book = (replica := replica_of(Book)).open(Book, "a")
    book.add(Invoice(amount=1, due=TOMORROW))
    replica.time += 9 * DAY
    book.change(2)
    with pytest.raises(pydantic.ValidationError, match="greater than 0"):
        book.change(0)


def test_keys_entries_and_records_without_annotation_are_checked():
    book = replica_of(Book).open(Book, "a")
    book.keep(1)
    book.price("ab", Decimal(1))
    for call in (
        lambda: book.keep(-1),
        lambda: book.untyped([Line(-1)]),
        lambda: book.price("abc", Decimal(1)),
        lambda: book.price("ab", Decimal(-1)),
    ):
        with pytest.raises(pydantic.ValidationError):
            call()


HEAD = """
from dataclasses import dataclass
import pydantic, quorate
Amount = {}

@dataclass
class Line:
    amount: Amount

@quorate.replicated
class Account:
"""
LEDGER = """
    total: Amount = 1
    amounts: list[Amount] = []
    lines: list[Line] = []
    entries: quorate.Map[int, Line] = quorate.Map()

    def add(self, where: str, amount: int) -> None:
        if where == "entries":
            self.entries[len(self.entries)] = Line(amount)
        else:
            getattr(self, where).append(Line(amount) if where == "lines" else amount)

    def set_first(self, amount: int) -> None:
        self.total = self.amounts[0] = self.lines[0].amount = self.entries[0].amount = amount

    def first(self) -> list[int]:
        return [self.total, self.amounts[0], self.lines[0].amount, self.entries[0].amount]
"""


def test_a_stored_value_that_breaks_a_new_constraint_can_be_read_and_corrected(bank_of):
    bank, places = bank_of(dedent(LEDGER), HEAD.format("int")), ("amounts", "lines", "entries")
    for where in places:
        bank["a"].add(where, 1)
    bank["a"].set_first(-5)
    bank.switch(dedent(LEDGER), HEAD.format("pydantic.PositiveInt"))
    ledger = bank["a"]
    assert ledger.first() == [-5] * 4
    for where in places:
        ledger.add(where, 2)
        with pytest.raises(pydantic.ValidationError):
            ledger.add(where, -6)
        with pytest.raises(pydantic.ValidationError):
            ledger.add(where, -5)
    with pytest.raises(pydantic.ValidationError):
        ledger.set_first(-4)
    ledger.set_first(3)
    assert ledger.first() == [3] * 4


@dataclass
class Login:
    password: InitVar[str]

    def __post_init__(self, password):
        assert password


class Upload(pydantic.BaseModel):
    source: pydantic.FilePath
    size: pydantic.ByteSize = 0


class Connection:
    pass


@quorate.replicated
class Odd:
    link: Connection | None = None
    last: Login | None = None
    when: Annotated[datetime, annotated_types.Timezone(...)] | None = None

    def count(self, numbers: Collection[PositiveInt]) -> None:
        pass

    def add_up(self, numbers: Iterable[PositiveInt]) -> None:
        pass

    def upload(self, upload: Upload) -> None:
        pass

    def log_in(self, login: Login) -> None:
        pass


def test_what_cannot_be_enforced_or_stored_is_named_and_refused():
    warnings = unsupported_annotations({cls.__name__: class_info(cls) for cls in (Odd, Book, Account)})
    places = [
        "Odd.link",
        "Odd.when",
        "Odd.count(numbers)",
        "Odd.log_in(login)",
        "Upload.source",
    ]
    assert sorted(place for text in warnings for place in places if place in text) == sorted(places)
    assert len(warnings) == len(places)
    odd = (replica := replica_of(Odd)).open(Odd, "a")
    with pytest.raises(TypeError, match=r"Odd.count\(numbers\) cannot be enforced"):
        odd.count([1])
    odd.log_in(Login("x"))
    with pytest.raises(pydantic.ValidationError):
        odd.add_up([1, -1])
    assert call_json(replica, Odd, "log_in", login={})["origin"] == "arguments"
    assert "cannot be enforced" in call_json(replica, Odd, "upload", upload={"source": __file__})["message"]


def test_up_upgrade_and_the_fixture_name_the_field(bank_of):
    bank, body = bank_of("balance: int = 0"), "source: pydantic.FilePath | None = None"
    head, named = HEAD.format("int"), "Account.source cannot be enforced"
    assert named in str(bank.plan(body, head).unreadable)
    (path := bank.path.with_stem(f"{bank.path.stem}_new")).write_text(f"{head}    {body}\n")
    invalidate_caches()
    assert named in str(warnings_of(path.stem))
    refused = CliRunner().invoke(init, ["data", "--service", path.stem])
    assert named in f"{refused.exception} {refused.output}"
    assert not Path("data").exists()
    with pytest.raises(ConfigurationError, match=named):
        LocalCluster().open(sys.modules[path.stem].Account, "a")


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="pydantic.v1 does not run there")
def test_pydantic_1_is_refused_by_the_name_of_its_place():
    first = import_module("pydantic.v1")
    for hint in (first.PositiveInt, Annotated[int, first.Field(le=5)], list[first.create_model("Old", count=1)]):

        @quorate.replicated
        class Shop:
            def pay(self, amount: hint) -> None:
                pass

        assert "Shop.pay(amount) cannot be enforced, as it uses `pydantic.v1`" in str(
            unenforceable({"": class_info(Shop)})
        )


class Quota(pydantic.BaseModel):
    size: pydantic.ByteSize


def test_a_value_of_a_pydantic_class_needs_no_import():
    @quorate.replicated
    class Disk:
        quota: pydantic.BaseModel | None = None

        def limit(self, quota: pydantic.BaseModel) -> str:
            self.quota = quota
            return quota.size.human_readable()

    disk, quota = replica_of(Disk).open(Disk, "a"), Quota(size="1KiB")
    assert disk.limit(quota) == "1.0KiB"
    with pytest.raises(AttributeError, match="ByteSize"):
        replica_of(Disk, activated_in=5, state_format=6).open(Disk, "a").limit(quota)
