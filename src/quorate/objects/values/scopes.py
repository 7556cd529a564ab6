"""How the class of an instance is found by its name. Nothing is ever imported because a value names it."""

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
    """The classes among the names of a module, with those inside them and those of the modules that it imports. One
    whose metaclass defines `==` is left out, as some of `typing` are: to look it up may warn or raise."""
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
    """Whether pydantic has put a library's generic model among the names, as this module asked for it first."""
    origin = generic_origin_of(cls)
    return origin is not None and not key.isidentifier() and origin.__module__ != names.get("__name__")


Homes = dict[str, list[list[str]]]
"""By name, for each class of that name, the modules that it has been in (`objects.evolution.moves`)."""
Renamed = dict[str, list[str]]
"""For the name of a class that is gone, those that it may have had since, if any (`objects.evolution.moves`). One that
had a namesake is under `module:name`."""
_NAMED_IN_REPLIES: Final = (
    "quorate.batteries",
    "quorate.objects.hints",
    "quorate.objects.instances",
    "quorate.objects.upgrade",
)
"""A client may not have imported these: `import quorate` leaves out the first, and the others are former paths."""


class Scope:
    """The classes that values may name. At a replica they follow from the source of the service alone, so all replicas
    find the same ones."""

    def __init__(
        self,
        classes: Iterable[type] = (),
        *,
        is_exact: bool = False,
        homes: Homes | None = None,
        renamed: Renamed | None = None,
    ) -> None:
        self._homes: Final = homes or {}
        self.renamed: Final = renamed or {}
        self._is_exact: Final = is_exact
        """Whether modules must match. If not, a class with a unique name is also found after it has moved."""
        self._known: Final[dict[str, dict[str, Layout]]] = {}
        self.flags: Final[set[Layout]] = set()
        for cls in classes:
            self.add(cls)

    def add(self, cls: type) -> None:
        """Register a class, unless one with its name and module is registered."""
        if (layout := layout_of(cls)) is not None:
            self._known.setdefault(layout.name, {}).setdefault(layout.module, layout)
            if issubclass(cls, Flag):
                self.flags.add(layout)

    def find(self, name: str, module: str) -> Layout | None:
        """The class of this name."""
        if module == "builtins":
            found = getattr(builtins, name, None)
            return layout_of(found) if isinstance(found, type) else None
        known = self._known.get(name.removesuffix(_EXACT), {})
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
        """Return the parts to keep in the stand-in for a value whose class is not found."""
        return parts

    def admit(self, layout: Layout) -> None:
        """Raise TypeError unless an instance of this class would be read back as one."""
        found = self.find(layout.name, layout.module)
        if found is not layout:
            raise TypeError(
                f"the class {layout.name} would not be found again: define or import it at the top of the module, "
                "under a name of its own"
            )


class OpenScope(Scope):
    """The classes of a client, which need not be those of any other process: all that it has sent or imported."""

    def find(self, name: str, module: str) -> Layout | None:
        """The class of this name."""
        known = self._known.get(name, {}).get(module)
        if known is not None:
            return known
        if module in _NAMED_IN_REPLIES:
            import_module(module)
        for place in (module, "__main__"):
            with suppress(KeyError, TypeError):
                found: Any = sys.modules[place]
                for part in name.removesuffix(_EXACT).split("."):
                    found = vars(found)[part]
                if isinstance(found, type) and module_of(found) == module:
                    return layout_of(found)
        return super().find(name, module)

    def admit(self, layout: Layout) -> None:
        """Remember the class."""
        self._known.setdefault(layout.name, {})[layout.module] = layout


class MarkingScope(Scope):
    """Finds no class, and marks the values of those that have a namesake, or had one."""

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


class NotingScope(Scope):
    """Finds no class, and notes the names and modules of those that values name."""

    def __init__(self) -> None:
        super().__init__()
        self.names: Final[set[tuple[str, str]]] = set()

    def find(self, name: str, module: str) -> None:
        """Note the class."""
        self.names.add((name, module))

    def add_all(self, classes: Iterable[type]) -> None:
        """Note these classes too."""
        self.names.update((layout.name, layout.module) for layout in filter(None, map(layout_of, classes)))
