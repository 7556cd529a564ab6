"""The decorators with which a class controls built-in operations, and direct calls of the objects that it uses."""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, Final, Literal, TypeVar, get_args, get_origin

from quorate.objects.coordination.deliveries import GIVE_BACK
from quorate.objects.coordination.lock_queues import WAIT
from quorate.objects.declaration.classes import class_info
from quorate.objects.declaration.methods import Method, served_parameters
from quorate.objects.determinism.outline import SOURCES_KEPT, nodes_of

_Class = TypeVar("_Class")
_Check = TypeVar("_Check", bound=Callable[[Any], bool])
BuiltIn = Literal["delete", "read"]

_ALLOWS: Final = "__quorate_allows__"
_KEEPS: Final = "__quorate_keeps__"
_CALLER_NAMES: Final = frozenset({"caller", "caller_owner"})


def allows(operation: BuiltIn) -> Callable[[_Check], _Check]:
    """Mark the method that decides whether the caller may `"delete"` an object, or `"read"` and watch its raw fields.

    The method takes only `self`, changes nothing, and returns True to allow the operation. Otherwise the caller gets
    PermissionError, or the method's own exception. No watch shows the fields that begin with `_`.

    Without such a method, readers may watch and writers may delete. But if the code names `caller` or `caller_owner`,
    nobody may watch the fields, and only administrators may delete. With the setting `multi_party`, nobody may delete.

    Example: `@quorate.allows("delete")` above `def _is_settled(self) -> bool: return self.balance == 0`
    """
    if operation not in get_args(BuiltIn):
        raise TypeError('name the operation: `@quorate.allows("delete")` or `@quorate.allows("read")`')

    def mark(method: _Check) -> _Check:
        if served_parameters(method):
            raise TypeError(f"{method.__qualname__} has `@quorate.allows`, so it takes only `self`")
        setattr(method, _ALLOWS, (*getattr(method, _ALLOWS, ()), operation))
        return method

    return mark


def keeps(used: type, prefix: str = "") -> Callable[[type[_Class]], type[_Class]]:
    """Class decorator that reserves the objects of the class *used* whose names begin with *prefix*. Methods reach them
    with `quorate.open_object`. Clients that call, watch or delete them get PermissionError.

    Example: `@quorate.keeps(quorate.Counter, "ledger/")` above `@quorate.replicated`
    """
    if not isinstance(prefix, str):
        raise TypeError('the prefix is text: `@quorate.keeps(quorate.Counter, "ledger/")`')
    kept = class_info(get_origin(used) or used).full_name, prefix

    def mark(cls: type[_Class]) -> type[_Class]:
        setattr(cls, _KEEPS, (*vars(cls).get(_KEEPS, ()), kept))
        return cls

    return mark


def kept_by(cls: type) -> list[tuple[str, str]]:
    """Return the full class name and the prefix of each `keeps` on a class or its bases."""
    return [kept for base in cls.__mro__ for kept in vars(base).get(_KEEPS, ())]


def checks_of(cls: type, operation: BuiltIn) -> list[Method]:
    """Return the methods that must all allow an operation. An override of such a method inherits its role."""
    members = ((name, one) for base in cls.__mro__ for name, one in vars(base).items() if callable(one))
    names = {name for name, one in members if operation in getattr(one, "__dict__", {}).get(_ALLOWS, ())}
    return [Method(cls, name, getattr(cls, name), only_reads=True) for name in sorted(names)]


def names_caller(sources: Iterable[bytes]) -> bool:
    """Whether one of these modules has the identifier `caller` or `caller_owner`. Comments and text do not count."""
    return any(map(_names_caller, sources))


@lru_cache(SOURCES_KEPT)
def _names_caller(source: bytes) -> bool:
    for node in nodes_of(source):
        match node:
            case ast.Name(id=name) | ast.Attribute(attr=name) | ast.alias(name=name) if name in _CALLER_NAMES:
                return True
    return False


def shortcuts_of(cls: type) -> frozenset[str]:
    """Return the calls that would get around the overrides in a subclass of a battery: `*give back` undoes a
    `take`, `*wait` blocks an `acquire`, and an inherited `__setitem__` does what `set` does. Clients can do without."""
    bases = [base for base in cls.__mro__[1:] if base.__module__ == "quorate.batteries"]
    methods = {name: method.function for base in bases for name, method in class_info(base).methods.items()}
    inherited = {name for name, function in methods.items() if getattr(cls, name) is function}
    if inherited == methods.keys():
        return frozenset()
    return frozenset({WAIT.name, GIVE_BACK.name, *(name for name in inherited if name.startswith("__"))})
