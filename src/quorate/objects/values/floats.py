"""Warns when a `float` is stored where a `Decimal` is declared.

Existing classes rely on that being accepted. But the arithmetic that then fails is in a later call, whose traceback
does not lead to the mistake.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from decimal import Decimal
from functools import cache
from typing import Any

from quorate.objects.values.hints import Collection, Dictionary, Either, Record, Row, Type, classes_of


def warn_of_floats(declared: Type, value: Any, title: str) -> None:
    """Warn once for each place where *value* has a float instead of a Decimal. *value* must fit *declared*. A replica
    attributes the warning to the running call."""
    if _has_decimals(declared):
        for place in sorted(set(_places(declared, value, title))):
            _warn_once(place)


@cache
def _has_decimals(declared: Type) -> bool:
    return Decimal in classes_of([declared])


@cache
def _warn_once(place: str) -> None:
    print(
        f"warning: `{place}` is declared as a Decimal, but is stored as a float: use `Decimal(str(x))`", file=sys.stderr
    )


def _places(declared: Type, value: Any, place: str) -> Iterator[str]:
    if isinstance(declared, Either):
        fitting = [list(_places(part, value, place)) for part in declared.parts if part.fits(value)]
        yield from min(fitting, key=len, default=[])
    elif isinstance(declared, Row):
        for number, (part, item) in enumerate(zip(declared.parts, value, strict=False)):
            yield from _places(part, item, f"{place}[{number}]")
    elif isinstance(declared, Collection) and _has_decimals(declared) and not isinstance(value, range):
        for item in value.values() if isinstance(declared, Dictionary) else value:
            yield from _places(declared.parts[-1], item, f"{place}[...]")
    elif isinstance(declared, Record):
        for name, field in declared.fields.items():
            if (item := getattr(value, name, None)) is not None:
                yield from _places(field, item, f"{declared.name}.{name}")
    elif declared.hint is Decimal and type(value) is float:
        yield place
