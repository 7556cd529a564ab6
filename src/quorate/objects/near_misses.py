"""Functions that seem to be meant as migrations, and would never run or have no effect. An upgrade that brings one is
refused, as its objects would silently lose their fields."""

from __future__ import annotations

import ast
import inspect
import re
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from quorate.objects.classes import Kind, is_replicated
from quorate.objects.fingerprints import LABEL, definition_of
from quorate.objects.methods import Method

_LIKE_UPGRADE: Final = re.compile("upgrad|migrat", re.IGNORECASE)
_LIKE_OLD: Final = re.compile(r"(\b|_)(old|prev|before|former|legacy|stored)|: (dict|Mapping)", re.IGNORECASE)
_CHANGING: Final = frozenset({"update", "setdefault", "append", "extend", "add", "insert", "remove"})
_NEAR_MISS: Final = (
    "{title} looks like a migration, and would never run: in the replicated class write exactly `def upgrade(self, "
    "old)`, or a `@staticmethod` `upgrade_FIELD(old)` for a Map or Log. If it is something else, give it and its "
    "parameter other names"
)
_CHANGES_OLD: Final = "{title} changes only `old`, which is not stored: let it set the fields of `self`"


def near_misses(kind: Kind, methods_before: Collection[str], *, have_fields_changed: bool) -> list[str]:
    """The reasons to refuse this version of a class, whose earlier versions had *methods_before*."""
    exact, found = {"upgrade", *(f"upgrade_{field}" for field in kind.containers)}, []
    for name in dir(kind.cls):
        function = _function_in(inspect.getattr_static(kind.cls, name, None))
        if function is None or (name in exact and name.partition("_")[2] in kind.upgrades):
            continue
        # `upgrade(self, plan)` may well be an ordinary method, and `_migrate_history(old)` a migration's helper.
        is_new = name not in methods_before
        could_be_one = name not in kind.methods or _could_take_old(kind.methods[name])
        if name in exact:
            is_meant = _takes_only_old(function) or (is_new and (could_be_one or have_fields_changed))
        else:
            is_similar = _takes_only_old(function) or (could_be_one and bool(_LIKE_UPGRADE.search(name)))
            is_helper = name[0] == "_" and bool(kind.upgrades)
            is_meant = is_new and is_similar and not is_helper and not _is_used(name, kind)
        if is_meant or (hasattr(function, LABEL) and not _is_used(name, kind)):
            found.append(_NEAR_MISS.format(title=f"{kind.cls.__name__}.{name}"))
    if "" in kind.upgrades and _changes_only_old(kind.upgrades[""]):
        found.append(_CHANGES_OLD.format(title=f"{kind.cls.__name__}.upgrade"))
    return found


def misplaced(kinds: Sequence[Kind]) -> list[str]:
    """The same for migrations that stand outside the replicated classes: in a dataclass, or in the module."""
    replicated = {cls for kind in kinds for cls in (kind.cls, *kind.classes) if is_replicated(cls)}
    bases = {base for cls in replicated for base in cls.__mro__}
    titles = {
        function.__qualname__
        for kind in kinds
        for name, function in _functions_beside(kind, bases)
        if hasattr(function, LABEL) or (name.startswith("upgrade") and _takes_only_old(function))
        if not _is_used(name, kind)
    }
    return [_NEAR_MISS.format(title=title) for title in sorted(titles)]


def _functions_beside(kind: Kind, bases: Collection[type]) -> Iterator[tuple[str, Callable[..., Any]]]:
    classes = [cls for cls in kind.classes if cls not in bases and cls.__module__ in kind.modules]
    for names in (kind.names, *map(vars, classes)):
        for name, member in names.items():
            if (function := _function_in(member)) is not None and function.__module__ in kind.modules:
                yield name, function


def _function_in(member: Any) -> Callable[..., Any] | None:
    function = member.__func__ if isinstance(member, staticmethod | classmethod) else member
    return function if inspect.isfunction(function) else None


def _could_take_old(method: Method) -> bool:
    return any(_LIKE_OLD.search(f"{parameter}: {hint.name}") for parameter, hint in method.types.items())


def _signature_of(function: Any) -> inspect.Signature:
    if sys.version_info >= (3, 14):  # a private function's annotations may name what only a type checker imports
        from annotationlib import Format

        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    else:
        return inspect.signature(function)


def _takes_only_old(function: Any) -> bool:
    """Whether it can be called with `old` alone."""
    given = [one for one in _signature_of(function).parameters.values() if one.name not in ("self", "cls")]
    others = (one for one in given[1:] if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD))
    return bool(given) and given[0].name == "old" and all(one.default is not one.empty for one in others)


def _is_used(name: str, kind: Kind) -> bool:
    """Whether the code of the version names a function, other than to define it."""
    for source in kind.sources.values():
        with suppress(SyntaxError, ValueError):  # a file that is never imported
            for node in ast.walk(ast.parse(source)) if name.encode() in source else ():
                if name == (node.id if isinstance(node, ast.Name) else getattr(node, "attr", None)):
                    return True
    return False


def _changes_only_old(upgrade: Callable[..., Any]) -> bool:
    """Whether it assigns to an item of `old`, or updates it, and never names the object."""
    definition = definition_of(inspect.unwrap(upgrade))
    nodes = [] if definition is None else list(ast.walk(definition))
    if any(isinstance(node, ast.Name) and node.id in ("self", "super") for node in nodes):
        return False
    changed = [node for node in nodes if isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Store)]
    called = [node for node in nodes if isinstance(node, ast.Attribute) and node.attr in _CHANGING]
    return any(ast.unparse(node).startswith(("old[", "old.")) for node in (*changed, *called))
