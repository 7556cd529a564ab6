"""Classes as programs for state format 2 have them, with what that format allowed and Python does not.

`format-2.msgpack.xz` has the operations of `calls`, as a client of commit af37676 wrote them, with the answers and
digests of its replica. To record them again, run this file with that commit's Python.
"""

import lzma
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from pathlib import Path
from random import Random
from typing import NamedTuple
from uuid import UUID

import msgspec

import quorate

RECORD = Path(__file__).with_name("format-2.msgpack.xz")


class Colour(Enum):
    RED = "red"
    BLUE = "blue"


class Spot(NamedTuple):
    row: int
    free: set[int]


class Note(msgspec.Struct, rename="camel", tag=True):
    long_text: str


@dataclass
class Line:
    price: Decimal
    tags: set[str] = field(default_factory=set)


class Closed(Exception):
    pass


@quorate.replicated
class Shop:
    visits: int = 0
    ratio: float = 0
    opened: datetime | None = None
    colour: Colour = Colour.RED
    spots: list[Spot] = []  # noqa: RUF012
    lines: list[Line] = []  # noqa: RUF012
    note: Note | None = None
    by_price: quorate.Map[Decimal, Line] = quorate.Map()
    by_size: quorate.Map[float, list[int]] = quorate.Map()
    by_day: quorate.Map[tuple[date, UUID], str] = quorate.Map()
    fees: quorate.Map[str, int] = quorate.Map({"base": 3})
    history: quorate.Log[Line] = quorate.Log()

    def visit(self, number: int, text: str = "x") -> float:
        self.visits += number
        self.ratio, self.opened, self.note = number, quorate.now(), Note(text)
        self.colour = Colour.BLUE if number % 2 else Colour.RED
        self.spots = [*self.spots[-2:], Spot(number, {8, 1, number})]
        return quorate.random().random()

    def sell(self, number: int, *, text: str = "y") -> Line:
        line = self.by_price[Decimal(number) / 2] = Line(Decimal(number), {text, "sold"})
        self.history.append(line)
        self.lines = [*self.lines[-2:], {"price": str(number)}]
        self.by_size[float(number)] = [*self.by_size.get(float(number), ()), number]
        self.by_day[date(2030, 1, number + 1), UUID(int=number)] = text
        return line

    def tidy(self, number: int) -> int:
        for price in self.by_price:
            if price == number:
                del self.by_price[price]
        return len(self.by_price) + bool(len(self.history) > 5 and self.history.popleft())

    def fail(self, number: int) -> None:
        self.visits = -1
        raise Closed("since", number, Decimal(1)) if number % 2 else KeyError(number)

    def spoil(self, number: int) -> None:
        self.visits = "many" if number % 2 else None

    def everything(self) -> str:
        lines = [(line.price, sorted(line.tags)) for line in (*self.lines, *self.by_price.values(), *self.history)]
        spots = [(spot.row, sorted(spot.free)) for spot in self.spots]
        maps = [[(key, one[key]) for key in one] for one in (self.by_size, self.by_day, self.fees)]
        return repr(
            (self.visits, self.ratio, self.opened, self.colour, self.note, spots, lines, [*self.by_price], maps)
        )


@quorate.replicated
class Till:
    cents: int = 0
    notes: list[str] = []  # noqa: RUF012
    prices: quorate.Map[str, int] = quorate.Map()

    def upgrade(self, old: dict) -> None:
        self.cents += 100 * old["euros"]
        self.notes.extend(old["notes"])

    def add(self, number: int) -> int:
        self.cents += number
        return self.cents

    @quorate.reads
    def everything(self) -> str:
        return repr((self.cents, self.notes))


@quorate.replicated
class Orders(quorate.Queue[str]):
    tries_max: int = 2
    puts: int = 0

    def put(self, item: str) -> int:
        self.puts += 1
        return super().put(item)


def calls(cluster):
    orders = cluster.open(Orders, "orders")
    for seconds in (0, 0, 0, 60, 60):
        yield from (lambda: orders.put("tea"), lambda seconds=seconds: orders.take(seconds), lambda: orders.done(1))
    random = Random(1)
    for _ in range(300):
        shop, number = cluster.open(Shop, random.choice("abc")), random.randrange(9)
        step = random.choice([shop.visit, shop.sell] * 3 + [shop.tidy, shop.fail, shop.spoil])
        yield lambda step=step, number=number: step(number)
        if random.random() < 0.02:
            yield lambda shop=shop: cluster.delete(shop)
    yield lambda: cluster.open(Till, "used").add(1)
    yield lambda: cluster.names(Shop)
    yield from (cluster.open(cls, name).everything for cls, name in OBJECTS)


CLASSES = (Shop, Till, Orders)
OBJECTS = [(Shop, "a"), (Shop, "b"), (Shop, "c"), (Till, "used"), (Till, "asleep")]
OLD_TILL = msgspec.msgpack.encode({"euros": 5, "notes": ["old"]})
TIME = int(datetime(2030, 1, 1, tzinfo=UTC).timestamp()) * 10**6


def record():
    from objects import shop  # as the tests import it
    from quorate.core.ports import Context
    from support.objects.replica import Replica

    steps = []

    class Recorder(Replica):
        def ask(self, operation, only_reads):
            number = len(steps) + 1
            answer = self.service.execute(operation, Context(b"c" * 32, TIME + number, b"s" * 32, number, (), 2))
            steps.append((operation, answer, self.service.checkpoint(number)))
            return answer

    recorder = Recorder(*shop.CLASSES)
    for name in (b"used", b"asleep"):
        recorder.service.table.put(b"Till/" + name, OLD_TILL)
    for call in shop.calls(recorder):
        try:
            call()
        except (shop.Closed, KeyError, TypeError):
            continue
    RECORD.write_bytes(lzma.compress(msgspec.msgpack.encode(steps)))


if __name__ == "__main__":
    record()
