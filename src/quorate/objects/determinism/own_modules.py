"""Prepares a version's own modules, so that a method can neither see an address nor leave a trace in a variable.

`id` and `hash` are shadowed in these modules. Patching the built-in functions would slow down the codec.
"""

from __future__ import annotations

import ast
import inspect
import random
import re
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from types import ModuleType
from typing import Any, Final, NamedTuple

from quorate.objects.call_context import FIXED_ADDRESS
from quorate.objects.determinism.agreed_values import for_libraries_too, for_own_code, refuse, running_host
from quorate.objects.determinism.outline import SOURCES_KEPT, Function, module_in, tree_of
from quorate.objects.determinism.static_analysis import MUTATORS

CHANGED_VARIABLE: Final = (
    "the module's variable `{name}` would not be stored, so a call cannot change it: use a field, or `functools.cache` "
    "for a cache; or, if an import changes it, move that import to the top of the module"
)
_ADDRESS: Final = "an object's address, as `id` and a default `hash` do: compare with `is`, or use a field"
_ADVANCERS: Final = frozenset(name for name in random.__all__ if name.islower())
_CHANGES_ARGUMENT: Final = re.compile(r"(\w+\.)?(heap(push|pop|pushpop|replace|ify)|insort(_left|_right)?|shuffle)")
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
    found = []
    for name, module in modules.items():
        for word, guarded in _BUILT_INS.items():
            if re.search(rf"\b{word}\b".encode(), texts.get(name, b"")):
                vars(module).setdefault(word, guarded)
        classes: list[Any] = [one for one in vars(module).values() if isinstance(one, type) and one.__module__ == name]
        for cls in classes:
            if cls.__repr__ is object.__repr__:
                _guard_repr(cls)
    for name, path, how in _changes_in(tuple((name, texts.get(name, b"")) for name in sorted(modules))):
        module, (first, *rest) = modules[name], path.split(".")
        while rest and any(vars(module).get(first) is one for one in modules.values()):
            module, first = vars(module)[first], rest.pop(0)
        value = vars(module).get(first)
        if how != "advanced":
            found.append(Variable(module, first, how == "assigned" and not rest))
        elif isinstance(value, Iterator) and not isinstance(value, _GuardedIterator):
            vars(module)[first] = _GuardedIterator(value, first)
    return list(dict.fromkeys(found))


@lru_cache(SOURCES_KEPT)
def _changes_in(sources: tuple[tuple[str, bytes], ...]) -> list[tuple[str, str, str]]:
    """Return (module, dotted name, how) for each change that a function makes to something that is not local."""
    trees = {name: tree_of(source) for name, source in sources}
    nodes = ((name, node) for name, tree in trees.items() for node in ast.walk(tree))
    functions = [(name, node) for name, node in nodes if isinstance(node, Function | ast.Lambda)]
    named = {getattr(node, "id", getattr(node, "attr", "")) for _, one in functions for node in ast.walk(one)}
    statements = (node.value for tree in trees.values() for node in tree.body if isinstance(node, ast.Expr))
    only_at_import = {ast.unparse(node.func) for node in statements if isinstance(node, ast.Call)} - named
    return [
        (name, path[0], how)
        for name, function in functions
        if getattr(function, "name", "") not in only_at_import
        for target, how in _changes_by(list(ast.walk(function)))
        if (path := re.match(r"[\w.]+", ast.unparse(target)))
    ]


def _changes_by(nodes: list[ast.AST]) -> Iterator[tuple[ast.expr, str]]:
    shared = {name for node in nodes if isinstance(node, ast.Global) for name in node.names}
    local = {node.arg for node in nodes if isinstance(node, ast.arg)}
    local |= {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)} - shared
    aliases = [(name, one) for name, one in _aliases_in(nodes) if _root_of(one) not in local]
    for node in nodes:
        match node:
            case ast.Name(ctx=ast.Store() | ast.Del()) | ast.Attribute(ctx=ast.Store() | ast.Del()):
                target: ast.expr = node
                how = "assigned"
            case ast.Subscript(ctx=ast.Store() | ast.Del()):
                target, how = node.value, "mutated"
            case ast.Call(func=function, args=[target, *_]) if _CHANGES_ARGUMENT.fullmatch(ast.unparse(function)):
                how = "mutated"
                yield from [(function, how)] if _root_of(function) not in local else []  # as in `DICE.shuffle`
            case ast.Call(func=ast.Attribute(value=target, attr=method)) if method in MUTATORS or method in _ADVANCERS:
                how = "mutated"
            case ast.Call(func=ast.Name(id="next"), args=[target, *_]):
                how = "advanced"
            case _:
                continue
        if _root_of(target) not in local:
            yield target, how
        elif how == "mutated" or isinstance(node, ast.Attribute):
            yield from ((one, "mutated") for name, one in aliases if name == _root_of(target))


def _aliases_in(nodes: list[ast.AST]) -> Iterator[tuple[str, ast.expr]]:
    """Yield each name that is bound to a variable or to a part of one, with that variable. A copy does not count."""
    for node in nodes:
        match node:
            case ast.Assign(targets=[target], value=value) | ast.For(target=target, iter=value):
                if isinstance(value, ast.Call) and getattr(value.func, "attr", "") in ("get", "values", "items"):
                    value = value.func
                is_slice = isinstance(getattr(value, "slice", None), ast.Slice)
                if isinstance(value, ast.Name | ast.Attribute | ast.Subscript) and not is_slice:
                    yield from ((one.id, value) for one in getattr(target, "elts", [target]) if type(one) is ast.Name)


def _root_of(node: ast.expr) -> str:
    return re.split(r"\W", ast.unparse(node))[0]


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


def _guard_repr(cls: Any) -> None:
    """A default `repr` may be printed or be part of an error, so the call fails only if it keeps or returns one."""

    def original(self: object) -> str:
        return str(super(cls, self).__repr__())

    def fixed(_: object, self: object) -> str:
        return original(self).replace(f" at {id(self):#x}", FIXED_ADDRESS)

    def noted(_: object, self: object) -> str:
        running_host().note_default_repr()
        return fixed(_, self)

    cls.__repr__ = for_own_code(noted, for_libraries_too(fixed, original))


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
