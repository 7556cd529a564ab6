"""The names that every generated program has. Classes whose point is their code are written out here."""

# ruff: noqa: F401
from collections import Counter, OrderedDict, defaultdict, deque
from copy import copy, deepcopy
from dataclasses import InitVar, dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag, IntEnum, IntFlag, StrEnum
from fractions import Fraction
from typing import Any, Generic, Literal, NamedTuple, TypedDict, TypeVar, Union
from uuid import UUID
from zoneinfo import ZoneInfo

from msgspec import UNSET, Raw, Struct, UnsetType
from msgspec.msgpack import Ext
from pydantic import BaseModel

Colour = Enum("Colour", {"RED": 1, "GREEN": "green", "BLUE": (0, 0, 255), "NONE": None, "CRIMSON": 1})
Level = IntEnum("Level", {"LOW": 1, "HIGH": 2**70})
Mode = StrEnum("Mode", {"A": "a", "B": "b"})
Right = Flag("Right", ["READ", "WRITE", "RUN"])
Bits = IntFlag("Bits", ["ONE", "TWO"])
Item = TypeVar("Item")


class Planet(Enum):
    EARTH = (5.97, "blue")
    MARS = (0.64, "red")

    def __init__(self, mass, colour):
        self.mass, self.colour = mass, colour


class Coin(Decimal, Enum):
    DIME = "0.10"
    DOLLAR = "1"


class Name(str):
    def __str__(self):
        return "a name"


class Cents(int):
    pass


class Metres(float):
    pass


class Blob(bytes):
    pass


class Money(Decimal):
    pass


class Pair(tuple):
    def __new__(cls, left, right):
        return super().__new__(cls, (left, right))

    def __getnewargs__(self):
        return tuple(self)


class Tags(frozenset):
    pass


class Bag(set):
    pass


class Stack(list):
    def __init__(self, label, items):
        super().__init__(items)
        self.label = label


class Settings(dict):
    __slots__ = ("label",)


@dataclass
class Charged:
    cents: int
    fee: InitVar[int] = 30

    def __post_init__(self, fee):
        self.cents += fee
        self.history = [fee]


@dataclass
class Box(Generic[Item]):
    item: Item
    count: int = field(default=0, init=False, compare=False)


class Taxed(Struct):
    cents: int

    def __post_init__(self):
        self.cents += 7


class Short(Exception):
    def __init__(self, what, missing):
        super().__init__("something is missing")
        self.what, self.missing = what, missing


class NoAccount(KeyError):
    def __init__(self, name):
        super().__init__(f"no account {type(name) is str}", name)


class Refused(OSError):
    def __init__(self, *, reason):
        super().__init__(13, "refused", "a file")
        self.reason = reason
