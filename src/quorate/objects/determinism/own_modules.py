"""Prepares a version's own modules, so that a method can neither see an address nor leave a trace in a variable.

`id` and `hash` are shadowed in these modules. Patching the built-in functions would slow down the codec.
"""

from __future__ import annotations

import hashlib
import inspect
import re
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from types import BuiltinFunctionType, CoroutineType, FunctionType, GeneratorType, MethodWrapperType, ModuleType
from typing import Any, Final, NamedTuple

from quorate.objects.call_context import AGREED_ADDRESS
from quorate.objects.determinism.agreed_values import for_libraries_too, for_own_code, refuse, running_host
from quorate.objects.determinism.changed_variables import ADVANCED, ASSIGNED, changes_in
from quorate.objects.determinism.interception import replace_repr
from quorate.objects.determinism.outline import module_in

CHANGED_VARIABLE: Final = (
    "the module's variable `{name}` would not be stored, so a call cannot change it: use a field, or `functools.cache` "
    "for a cache; or, if an import changes it, move that import to the top of the module"
)
_ADDRESS: Final = "an object's address, as `id` and a default `hash` do: compare with `is`, or use a field"
_IN_REPR: Final = re.compile(r" (at|@) 0x[0-9a-fA-F]+(?=>)")
_SHOW_ADDRESSES: Final[tuple[type, ...]] = (
    *(object, memoryview, FunctionType, BuiltinFunctionType, MethodWrapperType, GeneratorType, CoroutineType),
    type(hashlib.sha256()),
)
_HASH_OF_NONE: Final = 0xFCA86420
"""As from Python 3.12 on. Before, it depends on an address."""


class Variable(NamedTuple):
    """A variable of a module that a function visibly changes."""

    module: ModuleType
    name: str
    is_assigned: bool


def guard_modules(modules: Mapping[str, ModuleType], sources: Mapping[str, bytes]) -> list[Variable]:
    """Guard *modules*, and return the variables to watch. Outside a guarded method the modules work as before."""
    texts = {module_in(path): source for path, source in sources.items()}
    for name in modules.keys() - texts.keys():  # as in a `LocalCluster`
        with suppress(OSError, TypeError):
            texts[name] = Path(inspect.getsourcefile(modules[name]) or "").read_bytes()
    _guard_reprs()
    found = []
    for name, module in modules.items():
        for word, guarded in _BUILT_INS.items():
            if re.search(rf"\b{word}\b".encode(), texts.get(name, b"")):
                vars(module).setdefault(word, guarded)
    for name, path, how in changes_in(tuple((name, texts.get(name, b"")) for name in sorted(modules))):
        module, (first, *rest) = modules[name], path.split(".")
        while rest and any(vars(module).get(first) is one for one in modules.values()):
            module, first = vars(module)[first], rest.pop(0)
        value = vars(module).get(first)
        classes = (value if isinstance(value, type) else type(value)).__mro__
        if hasattr(type(value), how) and not any(cls.__module__ in modules for cls in classes):
            continue  # a namesake of the method that changes its object, as `dict.get` may be
        if how != ADVANCED:
            found.append(Variable(module, first, how == ASSIGNED and not rest))
        elif isinstance(value, Iterator) and not isinstance(value, _GuardedIterator):
            vars(module)[first] = _GuardedIterator(value, first)
    return list(dict.fromkeys(found))


class _GuardedIterator(Iterator[Any]):
    """Stands in for a module's iterator, whose position could be neither compared nor restored."""

    def __init__(self, iterator: Iterator[Any], name: str) -> None:
        def refuse_change(_: object) -> None:
            raise TypeError(CHANGED_VARIABLE.format(name=name))

        self._iterator, self._next = iterator, for_libraries_too(refuse_change, iterator.__next__)

    def __next__(self) -> Any:
        return self._next()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._iterator, name)


@cache
def _guard_reprs() -> None:
    """Hide the address in the `repr` of all objects, such as a function that was not called. It may be printed or be
    part of an error, so the call fails only if it keeps or returns one."""

    def hidden(original: Any, value: object) -> str:
        return _IN_REPR.sub(f"{AGREED_ADDRESS}000000", original(value))  # what a library logs differs between replicas

    def numbered(original: Any, _: object, value: object) -> str:
        known = running_host().addresses

        def agreed(address: re.Match[str]) -> str:
            return f"{AGREED_ADDRESS}{known.setdefault(address[0], (len(known) + 1, value))[0]:06x}"

        return _IN_REPR.sub(agreed, original(value))

    for cls in _SHOW_ADDRESSES:
        original = cls.__repr__
        replace_repr(cls, for_own_code(partial(numbered, original), for_libraries_too(hidden, original)))


def _has_default_hash(value: Any) -> bool:
    if isinstance(value, tuple | frozenset):
        return any(map(_has_default_hash, value))
    return type(value).__hash__ is object.__hash__  # type: ignore[comparison-overlap]


class _Address:
    """What `id` and a default `hash` give a method. It tells objects apart, and only `logging` can read its number."""

    __slots__ = ("_number", "_value")

    def __init__(self, number: int, value: object) -> None:
        self._number = number
        self._value = value  # or a new object could get its address, at some replicas

    def __eq__(self, other: object) -> bool:
        return other == self._number

    def __hash__(self) -> int:
        return hash(self._number)

    def __repr__(self) -> str:
        return "<address>"  # it may become part of an error, which replicas must agree on


def _as_number(name: str) -> Any:
    def read(self: _Address, *others: object) -> Any:
        if sys._getframe(1).f_globals.get("__name__") != "logging":  # also after the call, when its error is encoded
            refuse(_ADDRESS)
        return getattr(self._number, name)(*others)

    return read


for _name in "index", "str", "format", "lt", "gt", "abs", "add", "radd", "mod", "and", "xor", "rxor", "rshift":
    setattr(_Address, f"__{_name}__", _as_number(f"__{_name}__"))


def _without_none(value: Any) -> Any:
    if isinstance(value, tuple | frozenset):
        return (tuple if isinstance(value, tuple) else frozenset)(map(_without_none, value))
    return _HASH_OF_NONE if value is None else value


def _hash(_: object, value: Any) -> int | _Address:
    value = _without_none(value)
    return _Address(hash(value), value) if _has_default_hash(value) else hash(value)


def _shadow(function: Any, shows_address: Any, agreed: Any) -> Any:
    guarded = for_own_code(agreed, function)

    def call(value: Any, /) -> Any:
        is_harmless = sys._getframe(1).f_code.co_name in ("__hash__", "__deepcopy__") or not shows_address(value)
        return function(value) if is_harmless else guarded(value)

    return call


_BUILT_INS: Final = {
    "id": _shadow(id, lambda _: True, lambda _, value: _Address(id(value), value)),
    "hash": _shadow(hash, _has_default_hash, _hash),
}
