"""The values of a replicated class that are no fields. No replica stores them, so a call must not change them."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from io import IOBase
from random import Random
from types import SimpleNamespace
from typing import Any

from quorate.objects.instances import layout_of


def state_of(value: Any, modules: Collection[str]) -> Any:
    """What `==` has to compare to notice a change, where the value's own `==` would not. That covers the plain classes
    of the user's *modules*. An iterator changes whenever it is used, so its state never equals another one."""
    cls = type(value)
    if isinstance(value, Random):
        return value.getstate()
    if isinstance(value, Iterator) and not isinstance(value, IOBase):
        return object()
    is_plain = cls is SimpleNamespace or (cls.__module__ in modules and layout_of(cls) is None)
    if is_plain and hasattr(value, "__dict__") and not callable(value) and not hasattr(cls, "__get__"):
        return cls, {name: state_of(part, modules) for name, part in vars(value).items()}
    return value
