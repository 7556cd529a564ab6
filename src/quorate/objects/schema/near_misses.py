"""Functions that seem to be meant as migrations, and would never run or have no effect.

`quorate upgrade` warns of them. In state format 3 replicas refuse such an upgrade, so these verdicts and their texts
must not change.
"""

from __future__ import annotations

import ast
import inspect
import re
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache, partial, partialmethod
from typing import Any, Final

from quorate.objects.declaration.classes import ClassInfo, is_replicated
from quorate.objects.declaration.fingerprints import LABEL, definition_of, name_of_migration
from quorate.objects.declaration.methods import Method
from quorate.objects.determinism.outline import SOURCES_KEPT, nodes_of

_LIKE_UPGRADE: Final = re.compile("upgrad|migrat", re.IGNORECASE)
_LIKE_OLD: Final = re.compile(r"(\b|_)(old|prev|before|former|legacy|stored)|: (dict|Mapping)", re.IGNORECASE)
_CHANGING: Final = frozenset({"update", "setdefault", "append", "extend", "add", "insert", "remove"})
_NEAR_MISS: Final = (
    "{title} looks like a migration, and would never run: in the replicated class write exactly `def upgrade(self, "
    "old)`, or a `@staticmethod` `upgrade_FIELD(old)` for a Map or Log. If it is something else, give it and its "
    "parameter other names"
)
_CHANGES_OLD: Final = "{title} changes only `old`, which is not stored: let it set the fields of `self`"


def near_misses(info: ClassInfo, methods_before: Collection[str], *, have_fields_changed: bool) -> list[str]:
    """Report likely migration mistakes in a class whose earlier versions had *methods_before*."""
    targets, found = {name_of_migration(target): target for target in ("", *info.containers)}, []
    for name in sorted(set(dir(info.cls)).difference(info.fields)):
        member, is_new = _without_binding(inspect.getattr_static(info.cls, name, None)), name not in methods_before
        if name not in targets:
            is_missed = _has_wrong_name(info, name, member, is_new=is_new)
        elif targets[name] in info.upgrades:
            is_missed = not _is_called_rightly(member)
        else:
            is_missed = _has_wrong_form(info, name, member, is_new=is_new, have_fields_changed=have_fields_changed)
        if is_missed:
            found.append(_NEAR_MISS.format(title=f"{info.cls.__name__}.{name}"))
    if "" in info.upgrades and _changes_only_old(info.upgrades[""]):
        found.append(_CHANGES_OLD.format(title=f"{info.cls.__name__}.upgrade"))
    return found


def _is_called_rightly(migration: Any) -> bool:
    """Whether a migration takes `old` positionally, and has its own code to fingerprint."""
    if isinstance(migration, partial | partialmethod) or not callable(migration):
        return False
    return all(one.kind <= one.POSITIONAL_OR_KEYWORD for one in _parameters_of(migration))


def _has_wrong_form(info: ClassInfo, name: str, member: Any, *, is_new: bool, have_fields_changed: bool) -> bool:
    """Whether a member with a migration's name is a malformed migration. Ordinary methods such as `upgrade(self, plan)`
    pass, and so does None, which disables an inherited migration."""
    if name not in info.methods:
        return member is not None
    return _takes_only_old(member) or (is_new and (_could_take_old(info.methods[name]) or have_fields_changed))


def _has_wrong_name(info: ClassInfo, name: str, member: Any, *, is_new: bool) -> bool:
    """Whether a class member looks like a misnamed migration. Helpers are excluded: members that other code uses, and
    private members of a class that has a migration.
    """
    if not _is_code(member):
        return False
    could_be_one = name not in info.methods or _could_take_old(info.methods[name])
    is_similar = _takes_only_old(member) or (could_be_one and bool(_LIKE_UPGRADE.search(name)))
    is_private_helper = name[0] == "_" and bool(info.upgrades)
    return (hasattr(member, LABEL) or (is_new and is_similar and not is_private_helper)) and not _is_used(name, info)


def misplaced(infos: Sequence[ClassInfo]) -> list[str]:
    """Report migrations defined outside a replicated class: in a dataclass, or at module level."""
    replicated = {cls for info in infos for cls in (info.cls, *info.classes) if is_replicated(cls)}
    bases = {base for cls in replicated for base in cls.__mro__}
    titles = {
        function.__qualname__
        for info, name, function in _functions_beside(infos, bases)
        if hasattr(function, LABEL) or (name.startswith("upgrade") and _takes_only_old(function))
        if not _is_used(name, info)
    }
    return [_NEAR_MISS.format(title=title) for title in sorted(titles)]


def _functions_beside(
    infos: Sequence[ClassInfo], bases: Collection[type]
) -> Iterator[tuple[ClassInfo, str, Callable[..., Any]]]:
    # Each class of a module has all of its names, so each namespace is read only once.
    namespaces: dict[object, tuple[ClassInfo, Mapping[str, Any]]] = {}
    for info in infos:
        own = (cls for cls in info.classes if cls not in bases and cls.__module__ in info.modules)
        namespaces |= {info.cls.__module__: (info, info.names)} | {cls: (info, vars(cls)) for cls in own}
    for info, names in namespaces.values():
        for name, member in names.items():
            if inspect.isfunction(function := _without_binding(member)) and function.__module__ in info.modules:
                yield info, name, function


def _without_binding(member: Any) -> Any:
    return member.__func__ if isinstance(member, staticmethod | classmethod) else member


def _is_code(member: Any) -> bool:
    """Whether a class member is a function or method, excluding built-ins and nested classes."""
    is_inherited_from_object = inspect.isbuiltin(member) or hasattr(member, "__objclass__")
    return (callable(member) or isinstance(member, partialmethod)) and not (
        is_inherited_from_object or inspect.isclass(member)
    )


def _could_take_old(method: Method) -> bool:
    return any(_LIKE_OLD.search(f"{parameter}: {hint.name}") for parameter, hint in method.types.items())


def _parameters_of(function: Any) -> list[inspect.Parameter]:
    """Return a function's parameters without `self` and `cls`, or [] if it has no signature."""
    options: dict[str, Any] = {}
    if sys.version_info >= (3, 14):  # a private function's annotations may name what only a type checker imports
        from annotationlib import Format

        options["annotation_format"] = Format.FORWARDREF
    with suppress(TypeError, ValueError):
        parameters = inspect.signature(function, **options).parameters.values()
        return [one for one in parameters if one.name not in ("self", "cls")]
    return []


def _takes_only_old(function: Any) -> bool:
    """Whether the function can be called with `old` alone."""
    given = _parameters_of(function)
    others = (one for one in given[1:] if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD))
    return bool(given) and given[0].name == "old" and all(one.default is not one.empty for one in others)


def _is_used(name: str, info: ClassInfo) -> bool:
    """Whether the version's code references a function outside its definition."""
    return any(name.encode() in source and name in _names_read_in(source) for source in info.sources.values())


@lru_cache(SOURCES_KEPT)
def _names_read_in(source: bytes) -> frozenset[str]:
    nodes = (node for node in nodes_of(source) if isinstance(node, ast.Name | ast.Attribute))
    return frozenset(one.id if isinstance(one, ast.Name) else one.attr for one in nodes if type(one.ctx) is ast.Load)


def _changes_only_old(upgrade: Callable[..., Any]) -> bool:
    """Whether a migration modifies `old` and never refers to `self`."""
    definition = definition_of(inspect.unwrap(upgrade))
    nodes = [] if definition is None else list(ast.walk(definition))
    if any(isinstance(node, ast.Name) and node.id in ("self", "super") for node in nodes):
        return False
    changed = [node for node in nodes if isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Store)]
    called = [node for node in nodes if isinstance(node, ast.Attribute) and node.attr in _CHANGING]
    return any(ast.unparse(node).startswith(("old[", "old.")) for node in (*changed, *called))
