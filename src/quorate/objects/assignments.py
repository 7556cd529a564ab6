"""Finds the attributes to which code assigns. It reads bytecode, because a class in a test may have no file."""

from __future__ import annotations

import dis
import inspect
from collections.abc import Iterable
from functools import lru_cache
from types import CodeType, FunctionType
from typing import Any


def assigned_attributes(definitions: Iterable[Any], module: str) -> set[str]:
    """The names that these functions and classes assign to, as in `x.name = ...`. Only those of *module* count."""
    own = [one for one in definitions if type(one) is FunctionType or issubclass(type(one), type)]
    own = [one for one in own if one.__module__ == module]
    members = [member for one in own if isinstance(one, type) for member in vars(one).values()]
    members = [one.__func__ if type(one) in (staticmethod, classmethod) else one for one in members]
    functions = [inspect.unwrap(one) for one in (*own, *members) if type(one) is FunctionType]
    codes = [one.__code__ for one in functions if type(one) is FunctionType]
    for code in codes:
        codes += [one for one in code.co_consts if isinstance(one, CodeType)]
    return {name for code in codes for name in _assigned_in(code)}


@lru_cache(maxsize=10_000)  # each class of a module asks about all of it, while replicas switch to its version
def _assigned_in(code: CodeType) -> frozenset[str]:
    return frozenset(one.argval for one in dis.get_instructions(code) if one.opname == "STORE_ATTR")
