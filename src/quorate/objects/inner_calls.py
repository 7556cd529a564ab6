"""Checks the arguments that one method passes to another, of its own object or of one that it has opened."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from functools import wraps
from threading import local
from typing import Any, Final
from weakref import WeakKeyDictionary

Function = Callable[..., Any]
CheckCall = Callable[[Function, tuple[Any, ...], dict[str, Any]], None]

_originals: Final[WeakKeyDictionary[Function, Function]] = WeakKeyDictionary()


class _Running(local):
    def __init__(self) -> None:
        self.checks: dict[int, CheckCall] = {}


guarded: Final = _Running()
"""The `checks` of the running call's objects, by id. Any other instance of their classes is plain Python."""


def unguarded(function: Function) -> Function:
    """The function as its class has declared it."""
    return _originals.get(function, function) if inspect.isfunction(function) else function


def guard(cls: type, name: str) -> None:
    """Let a method have its arguments checked. The setter of a property `x` has the name `x=`."""
    name = name.removesuffix("=")
    owner = next(base for base in cls.__mro__ if name in vars(base))  # in a subclass it would hide a mixin's override
    member = vars(owner)[name]
    function = member.fset if isinstance(member, property) else member
    if function is None or function in _originals:
        return

    @wraps(function)
    def call(self: Any, /, *arguments: Any, **named: Any) -> Any:
        if (check := guarded.checks.get(id(self))) is not None:
            check(function, arguments, named)
        return function(self, *arguments, **named)

    _originals[call] = function
    setattr(owner, name, member.setter(call) if isinstance(member, property) else call)
