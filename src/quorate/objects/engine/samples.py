"""Generates random calls from a class's type hints, for `quorate check` and the simulator."""

from __future__ import annotations

from collections import abc
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from random import Random
from typing import Any, Final, get_args
from uuid import UUID

from msgspec import Raw

from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.values import codec
from quorate.objects.values.hints import Choice, Collection, Constrained, Dictionary, Either, Record, Row, Type
from quorate.objects.values.instances import layout_of
from quorate.objects.wire.calls import WITH_TYPES, Call, encode_plain

_BEGINNING: Final = datetime(2030, 1, 1, tzinfo=UTC)
_WORDS: Final = ("apples", "pears", "plums", "", "ä ö")
_DEEPEST: Final = 4


def sample_call(infos: dict[str, ClassInfo], random: Random) -> tuple[bytes, str]:
    """Return a random operation with one call, and its method's title, such as `Account.deposit`."""
    info = infos[random.choice(sorted(name for name in infos if infos[name].methods))]
    method = info.methods[random.choice(sorted(info.methods))]
    arguments = {name: sample(declared, random) for name, declared in method.types.items()}
    call = Call(info.full_name, random.choice("abc"), method.name, Raw(codec.write(arguments)))
    return encode_plain([WITH_TYPES, call]), method.title


def sample(declared: Type, random: Random, depth: int = 0) -> Any:
    """Generate a random value of a type. Most numbers are small and positive, as in real programs."""
    if depth > 2 * _DEEPEST:
        return None
    match declared:
        case Either() | Constrained():
            return sample(random.choice(declared.parts), random, depth)
        case Choice():
            return random.choice(get_args(declared.hint))
        case Record():
            fields = {name: sample(field, random, depth + 1) for name, field in declared.fields.items()}
            return declared.adapt(tuple(fields.values()) if issubclass(declared.cls, tuple) else fields)
        case Collection():
            return _collection(declared, random, depth + 1)
    if isinstance(declared.hint, type) and issubclass(declared.hint, Enum):
        return random.choice([*declared.hint] or [None])
    layout = layout_of(declared.hint) if isinstance(declared.hint, type) else None
    return _scalar(declared.hint, random) if layout is None else None


def _scalar(cls: Any, random: Random) -> Any:
    makers: dict[Any, Any] = {
        int: lambda: random.choice((1, 2, 3, 5, 10, 0, -1, random.getrandbits(40))),
        float: lambda: random.choice((0.5, 1.0, 2.25, -1.0, random.random())),
        str: lambda: random.choice(_WORDS),
        bytes: lambda: random.randbytes(random.randrange(4)),
        bytearray: lambda: bytearray(random.randbytes(random.randrange(4))),
        bool: lambda: random.random() < 0.5,
        datetime: lambda: _BEGINNING + timedelta(seconds=random.randrange(10**8)),
        date: lambda: date(2030, 1, 1 + random.randrange(28)),
        time: lambda: time(random.randrange(24)),
        timedelta: lambda: timedelta(seconds=random.randrange(1, 100)),
        Decimal: lambda: Decimal(random.randrange(1, 1000)) / 100,
        UUID: lambda: UUID(int=random.getrandbits(128)),
    }
    return makers[cls]() if cls in makers else None


def _collection(declared: Collection, random: Random, depth: int) -> Any:
    if isinstance(declared, Row):
        return tuple(sample(part, random, depth) for part in declared.parts)
    count = random.randrange(4) if depth < _DEEPEST else 0
    items = [[sample(part, random, depth) for part in declared.parts] for _ in range(count)]
    if isinstance(declared, Dictionary):
        return {key: value for key, value in items if isinstance(key, abc.Hashable)}
    return declared.adapt([item for (item,) in items])
