"""A stored record keeps its limits. Its own code runs again only if its class says so."""

import hashlib
from collections import defaultdict
from copy import deepcopy
from dataclasses import InitVar, dataclass, field
from datetime import date, datetime
from textwrap import dedent
from typing import Annotated, Any, Final, TypedDict, TypeVar

import pydantic
import pytest

import quorate
from objects.validation.test_constraints import ALWAYS, DAY, HEAD, TOMORROW, YESTERDAY, replica_of
from support.objects.replica import call_json

Field, PositiveInt, Count = pydantic.Field, pydantic.PositiveInt, pydantic.NonNegativeInt
runs = []
note = runs.append  # a visible change would fail the call


def note_run(value):
    note(value)
    return value


class Post(pydantic.BaseModel):
    likes: Count = 0
    day: date

    @pydantic.field_validator("day", mode="before")
    @classmethod
    def _parse(cls, text):
        return datetime.strptime(text, "%d.%m.%Y").date()


class Hashed(pydantic.BaseModel):
    likes: Count = 0
    password: str

    @pydantic.field_validator("password")
    @classmethod
    def _hash(cls, password):
        return hashlib.sha256(password.encode()).hexdigest()


class HashedLater(pydantic.BaseModel):
    likes: Count = 0
    password: str

    @pydantic.model_validator(mode="after")
    def _hash(self):
        self.password = hashlib.sha256(self.password.encode()).hexdigest()
        return self


class Confirmed(pydantic.BaseModel):
    likes: Count = 0
    password: str

    @pydantic.model_validator(mode="before")
    @classmethod
    def _compare(cls, data):
        assert data["password"] == data.pop("again", None)
        return data


class Named(pydantic.BaseModel):
    likes: Count = 0
    name: str

    def __init__(self, first, last):
        super().__init__(name=f"{first} {last}")


@dataclass
class Parsed:
    day: date | str
    likes: Count = 0

    def __post_init__(self):
        self.day = date.fromisoformat(self.day)


@pydantic.dataclasses.dataclass
class Tagged:
    tags: Annotated[list[str], pydantic.BeforeValidator(lambda text: text.split(","))]
    likes: Count = 0


class Thread(pydantic.BaseModel):
    likes: Count = 0
    first: Hashed


MAKERS = {
    Post: lambda: Post(day="01.02.2020"),
    Hashed: lambda: Hashed(password="secret"),
    HashedLater: lambda: HashedLater(password="secret"),
    Tagged: lambda: Tagged("a,b"),
    Thread: lambda: Thread(first={"password": "secret"}),
    Confirmed: lambda: Confirmed(password="a", again="a"),
    Named: lambda: Named("Ada", "Lovelace"),
    Parsed: lambda: Parsed("2020-02-01"),
}


def board_for(cls, make):
    @quorate.replicated
    class Board:
        entries: quorate.Map[str, cls] = quorate.Map()
        archive: list[cls] = field(default_factory=list)

        def add(self, likes: int = 0) -> None:
            self.entries["a"] = made = make()
            made.likes += likes

        def like(self, likes: int) -> int:
            self.entries["a"].likes += likes
            return self.entries["a"].likes

        def move(self) -> None:
            self.archive.append(self.entries.pop("a"))

        def later(self) -> None:
            quorate.call_later(1, self._keep, make())

        def _keep(self, record: cls) -> None:
            self.archive.append(record)

        def restore(self) -> None:
            self.entries["a"] = deepcopy(self.archive[0])

    return Board


@pytest.mark.parametrize("cls", MAKERS, ids=lambda cls: cls.__name__)
def test_a_record_that_parses_its_input_is_stored_changed_and_moved(cls):
    board = replica_of(board_class := board_for(cls, MAKERS[cls])).open(board_class, "a")
    board.add()
    assert board.like(1) == 1
    board.move()
    board.add(5)
    board.move()
    board.restore()
    board.later()
    assert board.like(1) == 2
    for call in (lambda: board.like(-3), lambda: board.add(-1)):
        with pytest.raises(pydantic.ValidationError, match="greater than or equal to 0"):
            call()


class Revalidated(pydantic.BaseModel, revalidate_instances="always"):
    pass


class Span(Revalidated):
    likes: int = 0
    most: int

    @pydantic.field_validator("most")
    @classmethod
    def _not_below(cls, most, info):
        assert most >= info.data["likes"]
        return most


class CheckedBefore(Revalidated):
    likes: int = 0
    most: int

    @pydantic.model_validator(mode="before")
    @classmethod
    def _not_below(cls, data):
        assert data["most"] >= data.get("likes", 0)
        return data


class CheckedAfter(Revalidated):
    likes: int = 0
    most: Annotated[int, pydantic.BeforeValidator(lambda most: most.real)]

    @pydantic.model_validator(mode="after")
    def _not_below(self):
        assert self.most >= self.likes
        return self


class CheckedAround(Revalidated):
    likes: int = 0
    most: int

    @pydantic.model_validator(mode="wrap")
    @classmethod
    def _not_below(cls, data, handler):
        made = handler(data)
        assert made.most >= made.likes
        return made


@ALWAYS
@dataclass
class CheckedFirst:
    most: int | str
    likes: int = 0

    def __post_init__(self):
        assert self.likes <= 5
        self.most = int(self.most)


@pytest.mark.parametrize(
    "cls", [Span, CheckedBefore, CheckedAfter, CheckedAround, CheckedFirst], ids=lambda cls: cls.__name__
)
def test_a_class_can_ask_for_its_own_checks_after_each_change(cls):
    def make():
        return cls(most="5" if cls is CheckedFirst else 5)

    board_class = board_for(cls, make)
    board = replica_of(board_class).open(board_class, "a")
    board.add(1)
    assert board.like(4) == 5
    for call in (lambda: board.like(1), lambda: board.add(6)):
        with pytest.raises((pydantic.ValidationError, AssertionError)):
            call()


@dataclass
class Person:
    born: pydantic.PastDate


class Bill(pydantic.BaseModel):
    due: pydantic.FutureDate
    text: Annotated[str, pydantic.AfterValidator(note_run)] = ""
    likes: int = 0
    reminded: Annotated[date, pydantic.AfterValidator(lambda day, info: min(day, info.data.get("due", day)))] = date.min

    @pydantic.model_validator(mode="wrap")
    @classmethod
    def _not_too_popular(cls, data, handler):
        made = handler(data)
        assert made.likes <= 1
        return made


@quorate.replicated
class Office:
    calls: int = 0
    people: quorate.Map[str, Person] = quorate.Map()
    bills: list[Bill] = field(default_factory=list)
    overdue: quorate.Log[Bill] = quorate.Log()
    note: Annotated[str, pydantic.AfterValidator(note_run)] = ""

    def hire(self, born: date) -> None:
        self.people["a"] = Person(born)

    def bill(self, due: date) -> None:
        self.bills.append(Bill(due=due, text="rent", reminded=YESTERDAY))

    def like(self) -> None:
        self.calls += 1
        self.bills[0].likes += 1

    def give_up(self) -> None:
        self.overdue.append(self.bills.pop())


def test_a_record_that_has_fallen_due_can_be_changed_and_moved():
    office = (replica := replica_of(Office)).open(Office, "a")
    office.hire(YESTERDAY)
    office.bill(TOMORROW)
    for call in (lambda: office.hire(TOMORROW), lambda: office.bill(YESTERDAY)):
        with pytest.raises(pydantic.ValidationError, match="Date should be"):
            call()
    replica.time += 9 * DAY
    office.like()
    office.give_up()


def test_the_code_of_a_stored_record_runs_only_when_python_runs_it():
    office = replica_of(Office).open(Office, "a")
    office.bill(TOMORROW)
    before = len(runs)
    office.like()
    office.like()
    assert ("rent" in runs, runs[before:]) == (True, [])


STEPS = """
    balance: Amount = 1
    items: {} = []
    lines: list[Line] = []

    def put(self, balance: int, items: list[int], lines: list[int]) -> None:
        self.balance, self.items, self.lines = balance, items, [Line(one) for one in lines]
"""


def test_an_old_violation_stands_only_as_it_is(bank_of):
    bank = bank_of(dedent(STEPS).format("list[int]"), HEAD.format("int"))
    bank["a"].put(-20, [-1, 1, 2, 3], [-20])
    bank.switch(dedent(STEPS).format("pydantic.conlist(Amount, max_length=2)"), HEAD.format("pydantic.NonNegativeInt"))
    for worse in [
        (-500, [-1, 1, 2, 3], [-20]),
        (-20, [-1, 1, 2, 3, 4], [-20]),
        (-20, [-1, -1, 2], [-20]),
        (-20, [-2, 1, 2, 3], [-20]),
        (-20, [-1, 1, 2, 3], [-500]),
        (-20, [-1, 1, 2, 3], [-20, -20]),
        (-20, [-1, 1, 2, 3], [-10]),
        (-10, [-1, 1, 2, 3], [-20]),
        (-20, [-1, 1, 2], [-20]),
    ]:
        with pytest.raises(pydantic.ValidationError):
            bank["a"].put(*worse)
    for better in [(-20, [-1, 1, 2, 3], [1, -20]), (-20, [1], [-20]), (0, [1], [1])]:
        bank["a"].put(*better)


@dataclass
class Payment:
    amount: PositiveInt


@quorate.replicated
class Wallet:
    balance: int = 1000

    def pay(self, amount: PositiveInt) -> int:
        self.balance -= amount
        return self.balance

    def settle(self, payment: Payment) -> None:
        self.balance -= payment.amount

    def tip(self, amount: int) -> int:
        return self.pay(amount)

    def charge(self, amount: int) -> int:
        return quorate.open_object(Wallet, "other").pay(amount=amount)

    def invoice(self, amount: int) -> None:
        quorate.open_object(Wallet, "other").settle(Payment(amount))


def test_a_parameter_keeps_its_constraint_when_a_method_makes_the_call():
    wallet = replica_of(Wallet).open(Wallet, "a")
    for balance in (999, 998):  # an object that exists takes the fast path
        for call in (wallet.tip, wallet.charge, wallet.invoice):
            with pytest.raises(pydantic.ValidationError, match="greater than 0"):
                call(-500)
        assert (wallet.tip(1), wallet.charge(1)) == (balance, balance)
    assert Wallet().tip(-500) == 1500


class Amounts(list[PositiveInt]):
    pass


@pydantic.dataclasses.dataclass(config={"extra": "forbid"})
class Counted:
    count: PositiveInt = field(init=False, default=1)


class Event(pydantic.BaseModel):
    payload: pydantic.JsonValue
    count: PositiveInt


@dataclass
class Scaled:
    count: PositiveInt
    factor: InitVar[int]

    def __post_init__(self, factor):
        self.count *= factor


class Short(pydantic.BaseModel, str_max_length=1):
    text: str


class Tolerant(pydantic.BaseModel, extra="allow"):
    __pydantic_extra__: dict[str, PositiveInt]


class Tree(TypedDict):
    count: PositiveInt
    below: list["Tree"]


VALUES = [
    (Event, lambda count: Event.model_construct(payload={"a": [1]}, count=count)),
    (defaultdict[str, PositiveInt], lambda count: defaultdict(int, a=count)),
    (Amounts, lambda count: Amounts([count])),
    (TypeVar("Bounded", bound=PositiveInt), int),
    (pydantic.SkipValidation[Scaled], lambda count: Scaled(1, count)),
    (Tolerant, lambda count: Tolerant.model_construct(extra=count)),
    (Short, lambda count: Short.model_construct(text=str(count))),
    (Tree, lambda count: {"count": 1, "below": [{"count": count, "below": []}]}),
    (PositiveInt | Event, int),
]


@pytest.mark.parametrize(("hint", "make"), VALUES, ids=[str(hint)[-16:] for hint, _ in VALUES])
def test_a_valid_argument_is_stored_and_an_invalid_one_is_refused(hint, make):
    @quorate.replicated
    class Shelf:
        values: quorate.Map[str, hint] = quorate.Map()

        def put(self, value: hint) -> None:
            self.values["a"] = value

    shelf = replica_of(Shelf).open(Shelf, "a")
    shelf.put(make(2))
    with pytest.raises(ValueError, match=r"greater than 0|at most 1"):
        shelf.put(make(-1))


PRICES = quorate.Map[str, PositiveInt]


@pytest.mark.parametrize("hint", [Annotated[PRICES, "doc"], Final[PRICES], PRICES | None], ids=str)
def test_a_map_inside_another_annotation_checks_its_entries(hint):
    @quorate.replicated
    class Shop:
        prices: hint = quorate.Map()

        def put(self, price: int) -> None:
            self.prices["a"] = price

    shop = replica_of(Shop).open(Shop, "a")
    shop.put(1)
    with pytest.raises(pydantic.ValidationError):
        shop.put(-1)


@dataclass
class Total:
    count: int
    total: int = field(init=False)

    def __post_init__(self):
        self.total = 2 * self.count


class Cart(pydantic.BaseModel):
    total: Total
    counted: Counted


@quorate.replicated
class Till:
    def echo(self, cart: Cart) -> Cart:
        cart.counted.count += 1
        return cart


def test_json_with_fields_that_the_constructor_does_not_take_can_be_passed_back():
    replica = replica_of(Till)
    first = call_json(replica, Till, "echo", cart={"total": {"count": 2}, "counted": {}})
    assert call_json(replica, Till, "echo", cart=first) == {"total": {"count": 2, "total": 4}, "counted": {"count": 3}}
    assert call_json(replica, Till, "echo", cart=first | {"counted": {"count": -5}})["origin"] == "arguments"


@quorate.replicated
class Drawer:
    anything: Any = None

    def keep(self, likes: int) -> None:
        self.anything = Hashed(password=f"secret {likes}")
        self.anything.likes = likes


def test_a_record_under_any_is_judged_alike_on_the_fast_path():
    drawer = replica_of(Drawer).open(Drawer, "a")
    for likes in range(3):
        drawer.keep(likes)
    with pytest.raises(pydantic.ValidationError, match="likes"):
        drawer.keep(-1)


def test_checked_calls_keep_the_order_of_overrides():
    class Base:
        def take(self, amount: PositiveInt) -> int:
            return amount

        def take_again(self, amount: int) -> int:
            return self.take(amount)

    class Limited(Base):
        def take(self, amount: PositiveInt) -> int:
            return min(amount, 100)

    savings = quorate.replicated(type("Savings", (Base,), {"__module__": __name__}))
    youth = quorate.replicated(type("Youth", (savings, Limited), {"__module__": __name__}))
    assert replica_of(savings, youth).open(youth, "a").take_again(500) == youth().take(500) == 100


def test_an_old_violation_of_one_record_excuses_none_in_another(bank_of):
    def head(hint):
        item = f"class Item(pydantic.BaseModel):\n    name: str\n    stock: {hint}\n@quorate.replicated"
        return HEAD.replace("@quorate.replicated", item)

    bank = bank_of(
        body := "items: quorate.Map[str, Item] = quorate.Map()\ndef do(self, code: str): exec(code)", head("int")
    )
    bank["a"].do("self.items.update(old=Item(name='old', stock=-1), new=Item(name='new', stock=0))")
    bank.switch(body, head("pydantic.NonNegativeInt"))
    with pytest.raises(pydantic.ValidationError):
        bank["a"].do("self.items['new'].stock = self.items['old'].stock")


@pytest.mark.parametrize("place", ["self.counts", "self.shelf.counts"])
def test_an_old_violation_stays_with_its_key(bank_of, place):
    def head(hint):
        shelf = "class Shelf(pydantic.BaseModel):\n    counts: dict[str, list[Amount]] = {{}}\n@quorate.replicated"
        return HEAD.replace("@quorate.replicated", shelf).format(hint)

    body = "counts: dict[str, list[Amount]] = {}\nshelf: Shelf = Shelf()\ndef do(self, code: str): exec(code)"
    bank = bank_of(body, head("int"))
    bank["a"].do(f"{place} = dict(a=[-1], b=[1])")
    bank.switch(body, head("pydantic.NonNegativeInt"))
    bank["a"].do(f"{place} = dict(b=[2], a=[5, -1])")
    with pytest.raises(pydantic.ValidationError):
        bank["a"].do(f"{place} = dict(a=[1], b=[-1])")
