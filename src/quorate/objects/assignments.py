"""Finds what code does with attributes. It reads bytecode, because a class in a test may have no file."""

from __future__ import annotations

import dis
import inspect
from collections.abc import Collection, Iterable
from functools import lru_cache
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Any, Final, NamedTuple

_CHANGING: Final = ("STORE_ATTR", "DELETE_ATTR")
_ANY: Final = "*"
_READING: Final = ("LOAD_ATTR", "LOAD_METHOD")


class Attributes(NamedTuple):
    """Names of attributes. `x` is anything but `self`, so it may be a class."""

    assigned: frozenset[str]
    """As in `self.name = ...` and `x.name = ...`."""
    assigned_elsewhere: frozenset[str]
    """As in `x.name = ...` and `x.name += ...`."""
    used_elsewhere: frozenset[str]
    """Also as in `x.name`."""

    def may_assign_any(self) -> bool:
        """Whether the code assigns to names that it computes."""
        return _ANY in self.assigned


def attributes_in(definitions: Iterable[Any], modules: Collection[str]) -> Attributes:
    """Those that these functions and classes use. Only definitions of these *modules* count."""
    own = [one for one in definitions if type(one) is FunctionType or issubclass(type(one), type)]
    own = [one for one in own if one.__module__ in modules]
    members = [member for one in own if isinstance(one, type) for member in vars(one).values()]
    members = [one.__func__ if type(one) in (staticmethod, classmethod) else one for one in members]
    members += [part for one in members if type(one) is property for part in (one.fget, one.fset)]
    functions = [inspect.unwrap(one) for one in (*own, *members) if type(one) is FunctionType]
    codes = [one.__code__ for one in functions if type(one) is FunctionType and one.__module__ in modules]
    for code in codes:
        codes += [one for one in code.co_consts if isinstance(one, CodeType)]
    found = [_attributes_of(code) for code in codes]
    return Attributes(*(frozenset().union(*(one[place] for one in found)) for place in range(len(Attributes._fields))))


@lru_cache(maxsize=10_000)  # each class of a module asks about all of it, while replicas switch to its version
def _attributes_of(code: CodeType) -> Attributes:
    assigned, assigned_elsewhere, used_elsewhere = set(), set(), set()
    is_on_self = False
    for before, step in pairwise(one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG"):
        # `x.name += 1` is: load x, COPY, LOAD_ATTR, ..., SWAP, STORE_ATTR. So its first half tells what it is about.
        is_updated = before.opname == "COPY"
        is_on_self = is_on_self if is_updated else _loads_self(before)
        if step.opname in _CHANGING:
            assigned.add(step.argval)
        if step.opname in (*_CHANGING, *_READING) and not is_on_self and before.opname != "SWAP":
            used_elsewhere.add(step.argval)
            if is_updated or step.opname in _CHANGING:
                assigned_elsewhere.add(step.argval)
    if not {"setattr", "delattr"}.isdisjoint(code.co_names):
        assigned.add(_ANY)
    return Attributes(frozenset(assigned), frozenset(assigned_elsewhere), frozenset(used_elsewhere))


def _loads_self(step: dis.Instruction) -> bool:
    """Since Python 3.13 one instruction may load two names."""
    names = step.argval if type(step.argval) is tuple else (step.argval,)
    return ("LOAD_FAST" in step.opname or step.opname == "LOAD_DEREF") and names[-1] == "self"
