"""Refuses a `float` where a `Decimal` is declared. It would be inexact, and make the arithmetic of a later call fail.

The type itself accepts one, so that those which were stored before state format 7 can be read.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from decimal import Decimal
from functools import cache
from typing import Any

from quorate.objects.values.hints import (
    Collection,
    Constrained,
    Dictionary,
    Either,
    Record,
    Row,
    Type,
    classes_of,
    record_of,
)
from quorate.objects.values.instances import layout_of


def refuse_floats(declared: Type, value: Any, title: str, before: Callable[[], Any] | None = None) -> None:
    """Raise TypeError for such a float, unless the value that *before* returns has it too. Both must fit *declared*."""
    if has_decimals(declared) and (found := Counter(_floats(declared, value, title))):
        with suppress(TypeError):  # it no longer fits its type
            found -= Counter(() if before is None else _floats(declared, before(), title))
        for place, _ in sorted(found):
            raise TypeError(f"`{place}` is declared as a Decimal, and a float is not exact: use `Decimal(str(x))`")


@cache
def has_decimals(declared: Type) -> bool:
    """Whether an annotation names `Decimal`, at any depth."""
    return Decimal in classes_of([declared])


def _floats(declared: Type, value: Any, place: str) -> Iterator[tuple[str, str]]:
    if value is None or not has_decimals(declared):
        return
    if isinstance(declared, Either | Constrained):
        fitting = [list(_floats(part, value, place)) for part in declared.parts if part.fits(value)]
        yield from min(fitting, key=len, default=[])
    elif isinstance(declared, Row):
        for number, (part, item) in enumerate(zip(declared.parts, value, strict=False)):
            yield from _floats(part, item, f"{place}[{number}]")
    elif isinstance(declared, Collection) and not isinstance(value, range):
        for item in value:
            yield from _floats(declared.parts[0], item, f"{place}[...]")
        for item in value.values() if isinstance(declared, Dictionary) else ():
            yield from _floats(declared.parts[1], item, f"{place}[...]")
    elif isinstance(declared, Record):
        is_dictionary = issubclass(declared.cls, dict)
        for name, field in (
            declared if is_dictionary or type(value) is declared.cls else record_of(type(value))
        ).fields.items():
            item = value.get(name) if is_dictionary else getattr(value, name, None)
            found = list(_floats(field, item, at := f"{declared.name}.{name}"))
            if found and found != _floats_in_default(type(value), name, field, at):
                yield from found
    elif declared.hint is Decimal and isinstance(value, float):
        yield place, repr(value)


def _floats_in_default(cls: type, name: str, declared: Type, place: str) -> list[tuple[str, str]]:
    """Defaults are not checked, so `price: Decimal = 0.0` is allowed."""
    make = None if (layout := layout_of(cls)) is None else layout.defaults.get(name)
    return list(_floats(declared, make(), place)) if make is not None and declared.fits(make()) else []
