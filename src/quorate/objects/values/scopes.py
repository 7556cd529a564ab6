"""Resolves class names in stored values, without ever importing anything."""

from __future__ import annotations

import builtins
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from enum import Flag
from functools import cached_property
from importlib import import_module
from types import ModuleType
from typing import Any, Final

from quorate.objects.values.instances import Layout, Parts, defines_equality, generic_origin_of, layout_of, module_of
from quorate.objects.values.records import namespace_of

_EXACT: Final = " (of another module)"
"""Suffix of a class name that restricts the lookup to the named module."""


def classes_in(names: dict[str, Any], *, is_imported: bool = False) -> Iterator[type]:
    """Yield a module namespace's classes, including nested ones and those of imported modules. Skip any whose metaclass
    defines `==`, as in `typing`: a lookup may warn or raise."""
    for key, value in list(names.items()):
        if isinstance(value, type) and (defines_equality(type(value)) or _is_there_by_chance(key, value, names)):
            continue
        if isinstance(value, type) and (not is_imported or value.__module__ == names.get("__name__")):
            yield value
            inside = f"{value.__qualname__}."
            inner = {name: one for name, one in namespace_of(value).items() if isinstance(one, type)}
            yield from classes_in({name: one for name, one in inner.items() if one.__qualname__.startswith(inside)})
        elif isinstance(value, ModuleType) and not is_imported:
            yield from classes_in(vars(value), is_imported=True)


def _is_there_by_chance(key: str, cls: type, names: dict[str, Any]) -> bool:
    """Whether pydantic injected a library's generic model into this module, which parametrized it first."""
    origin = generic_origin_of(cls)
    return origin is not None and not key.isidentifier() and origin.__module__ != names.get("__name__")


Homes = dict[str, list[list[str]]]
"""Maps a class name to the module history of each class so named (`objects.schema.moves`)."""
Renamed = dict[str, list[str]]
"""Maps a removed class's name to its possible new names (`objects.schema.moves`). An ambiguous name is keyed as
`module:name`."""
_NAMED_IN_REPLIES: Final = {
    "quorate.batteries": "quorate.batteries",
    "quorate.objects.hints": "quorate.objects.values.hints",
    "quorate.objects.instances": "quorate.objects.values.instances",
    "quorate.objects.model_input": "quorate.objects.values.model_input",
    "quorate.objects.upgrade": "quorate.objects.storage.upgrade",
}
"""Maps the module names that replies and stored values contain to the modules that define those classes. A client
imports them on demand, as `import quorate` does not load them."""
_NAME_IN_SOURCE: Final = {("quorate.objects.hints", "Misfit"): "TypeMismatch"}
"""Maps the module and name of a class in replies to its name in the source, where they differ."""


class Scope:
    """The classes that encoded values may refer to. At a replica they depend only on the service's source, so all
    replicas agree."""

    def __init__(
        self,
        classes: Iterable[type] = (),
        *,
        is_exact: bool = False,
        homes: Homes | None = None,
        renamed: Renamed | None = None,
        finds_origins: bool = True,
        refuses_renames: bool = False,
    ) -> None:
        self.refuses_renames: Final = refuses_renames
        """Whether a record with a renamed field does not fit its class, rather than getting that field's default."""
        self._finds_origins: Final = finds_origins
        """Whether a generic model stands in for its unknown parametrisations: `Page` for `Page[str]`."""
        self._homes: Final = homes or {}
        self.renamed: Final = renamed or {}
        self._is_exact: Final = is_exact
        """Whether modules must match. If not, a class with a unique name is also found after it has moved."""
        self._known: Final[dict[str, dict[str, Layout]]] = {}
        self.flags: Final[set[Layout]] = set()
        for cls in classes:
            self.add(cls)

    def __iter__(self) -> Iterator[Layout]:
        """Iterate over the layouts of the registered classes."""
        return (layout for known in self._known.values() for layout in known.values())

    def add(self, cls: type) -> None:
        """Register a class, unless one with its name and module is registered."""
        if (layout := layout_of(cls)) is not None:
            self._known.setdefault(layout.name, {}).setdefault(layout.module, layout)
            if issubclass(cls, Flag):
                self.flags.add(layout)

    def find(self, name: str, module: str) -> Layout | None:
        """Return the layout of the class *name* from *module*, following moves, or None if it is unknown."""
        if module == "builtins":
            found = getattr(builtins, name, None)
            return layout_of(found) if isinstance(found, type) else None
        known = self._known.get(name.removesuffix(_EXACT), {})
        if not known and "[" in name and self._finds_origins:
            return self.find(name.partition("[")[0], module)
        if module in known or name.endswith(_EXACT) or self._is_exact or f"{module}:{name}" in self.renamed:
            return known.get(module)
        if len(known) == 1:
            return next(iter(known.values()))
        others = (other for home in self._homes.get(name, ()) if module in home for other in home)
        return next((known[other] for other in others if other in known), None)

    def later_names(self, name: str, module: str) -> list[str] | None:
        """Return the possible new names of a removed class, or None if no such class was removed."""
        return self.renamed.get(f"{module}:{name}", self.renamed.get(name))

    def of_stand_in(self, parts: Parts) -> Parts:
        """Return the data to keep in the placeholder for a value whose class is missing or no longer fits."""
        return parts

    def admit(self, layout: Layout) -> None:
        """Raise TypeError unless the class can be found again by name."""
        found = self.find(layout.name, layout.module)
        if found is None or found.cls not in (layout.cls, generic_origin_of(layout.cls)):
            raise TypeError(
                f"the class {layout.name} would not be found again: define or import it at the top of the module, "
                "under a name of its own"
            )


class OpenScope(Scope):
    """A client's class registry for decoding: every class that it has sent or imported. It varies by process."""

    def find(self, name: str, module: str) -> Layout | None:
        """Return the layout of the class *name* from *module*, also searching imported modules, or None."""
        known = self._known.get(name, {}).get(module)
        if known is not None:
            return known
        if module in _NAMED_IN_REPLIES:
            import_module(_NAMED_IN_REPLIES[module])
        path = name.removesuffix(_EXACT)
        path = _NAME_IN_SOURCE.get((module, path), path)
        for place in (_NAMED_IN_REPLIES.get(module, module), "__main__"):
            with suppress(KeyError, TypeError):
                found: Any = sys.modules[place]
                for part in path.split("."):
                    found = vars(found)[part]
                if isinstance(found, type) and module_of(found) == module:
                    return layout_of(found)
        return super().find(name, module)

    def admit(self, layout: Layout) -> None:
        """Register a class that is being encoded, so that replies can be decoded with it."""
        self._known.setdefault(layout.name, {})[layout.module] = layout


class MarkingScope(Scope):
    """A decoding scope without classes. It marks ambiguous class names, so that clients match the module too."""

    def of_stand_in(self, parts: Parts) -> Parts:
        """Return the stand-in's parts, marked for exact lookup if the class name is ambiguous."""
        homes = self._homes.get(parts.name, ())
        has_namesake = len(homes) > 1 and any(parts.module in home for home in homes)
        is_exact = has_namesake or f"{parts.module}:{parts.name}" in self.renamed
        return parts._replace(name=parts.name + _EXACT) if is_exact else parts

    @cached_property
    def is_needed(self) -> bool:
        """Whether any class name is or was ambiguous."""
        return any(len(homes) > 1 for homes in self._homes.values()) or any(":" in name for name in self.renamed)


class CollectingScope(Scope):
    """A scope that admits every class that is being encoded, and keeps it."""

    def __init__(self) -> None:
        super().__init__()
        self.classes: Final[dict[tuple[str, str], type]] = {}

    def admit(self, layout: Layout) -> None:
        """Record the class by its name and module."""
        self.classes[layout.name, layout.module] = layout.cls


class NotingScope(Scope):
    """An empty scope that records the class names and modules looked up."""

    def __init__(self) -> None:
        super().__init__()
        self.names: Final[set[tuple[str, str]]] = set()

    def find(self, name: str, module: str) -> None:
        """Record the looked-up name and module in `names`, and return None."""
        self.names.add((name, module))

    def add_all(self, classes: Iterable[type]) -> None:
        """Record the name and module of each storable class in `names`."""
        self.names.update((layout.name, layout.module) for layout in filter(None, map(layout_of, classes)))
