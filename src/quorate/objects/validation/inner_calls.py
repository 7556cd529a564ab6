"""Checks the arguments that one method passes to another, of its own object or of one that it has opened."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import wraps
from itertools import islice
from threading import local
from typing import Any, Final

from quorate.objects.values.records import originals

Function = Callable[..., Any]
CheckCall = Callable[[Function, list[Any], dict[str, Any]], None]

_ITEMS_MAX: Final = 1_000_000


class _Running(local):
    def __init__(self) -> None:
        self.checks: dict[int, CheckCall] = {}


guarded: Final = _Running()
"""The `checks` of the running call's objects, by id. Any other instance of their classes is plain Python."""


def list_iterator(value: Any, title: str) -> Any:
    """Return the items of an iterator, and any other argument as it is. Raises TypeError if a check would use it up."""
    if type(value) in (int, str):
        return value
    if isinstance(value, Iterator) and len(value := list(islice(value, _ITEMS_MAX + 1))) > _ITEMS_MAX:
        raise TypeError(f"an iterator of more than {_ITEMS_MAX:,} items for {title} cannot be checked: pass a list")
    if _holds_iterator(value):
        raise TypeError(f"an iterator inside an argument of {title} cannot be checked: make it a list")
    return value


def _holds_iterator(value: Any) -> bool:
    items = value.values() if isinstance(value, dict) else value if isinstance(value, list | tuple) else ()
    return isinstance(value, Iterator) or any(_holds_iterator(one) for one in items if type(one) not in (int, str))


def guard(cls: type, name: str) -> None:
    """Let a method have its arguments checked. The setter of a property `x` has the name `x=`."""
    name = name.removesuffix("=")
    owner = next(base for base in cls.__mro__ if name in vars(base))  # in a subclass it would hide a mixin's override
    member = vars(owner)[name]
    function = member.fset if isinstance(member, property) else member
    if function is None or function in originals:
        return

    @wraps(function)
    def call(self: Any, /, *arguments: Any, **named: Any) -> Any:
        if (check := guarded.checks.get(id(self))) is not None:
            check(function, checked := list(arguments), named)
            return function(self, *checked, **named)
        return function(self, *arguments, **named)

    originals[call] = function
    setattr(owner, name, member.setter(call) if isinstance(member, property) else call)
