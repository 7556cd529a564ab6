"""Finds default arguments. Python evaluates each once, so a mutable one is state that no replica stores."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import cached_property
from types import FunctionType
from typing import Any, Final

CHANGED_DEFAULT: Final = (
    "the call has changed a default argument of {name}, which would not be stored: make the default None, and create "
    "the value in the function"
)


def defaults_of(member: Any, modules: Collection[str]) -> Iterator[Any]:
    """Yield the default arguments of a function, method or property, looking through decorators. Only code in *modules*
    is considered."""
    waiting, seen = [member], set()
    while waiting:
        one = waiting.pop()
        if isinstance(one, property):
            waiting += one.fget, one.fset, one.fdel
        elif isinstance(one, staticmethod | classmethod):
            waiting.append(one.__func__)
        elif isinstance(one, cached_property):
            waiting.append(one.func)
        elif type(one) is FunctionType and one not in seen:
            seen.add(one)
            if one.__globals__.get("__name__") in modules:
                yield from (*(one.__defaults__ or ()), *(one.__kwdefaults__ or {}).values())
            waiting.append(vars(one).get("__wrapped__"))
            for cell in one.__closure__ or ():
                with suppress(ValueError):  # an empty cell
                    waiting.append(cell.cell_contents)
