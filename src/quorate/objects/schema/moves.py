"""Tracks value classes that are renamed or moved between modules.

A stored value names its class and that class's module. Where several classes have one name, the module decides. So the
catalogue remembers, for each of the service's own classes, all modules that it has been in.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.determinism.outline import module_in
from quorate.objects.values.instances import layout_of
from quorate.objects.values.scopes import Homes, Renamed


def homes_after(before: Homes, renamed: Renamed, infos: Iterable[ClassInfo]) -> tuple[Homes, list[str]]:
    """Return each value class's module history after activating *infos*, and any reasons to refuse that."""
    homes, objections = {}, []
    for name, modules in sorted(_modules_by_name(infos).items()):
        known = before.get(name, [])
        stayed = [home for home in known if not modules.isdisjoint(home)]
        left = [home for home in known if modules.isdisjoint(home)]
        new = sorted(modules.difference(*stayed))
        if len(left) == len(new) == 1:
            homes[name] = [*stayed, left[0] + new]
            if f"{new[0]}:{name}" in renamed:
                objections.append(f"another class {name} was in {new[0]}: move this one elsewhere, or rename it")
        else:
            homes[name] = [*stayed, *([module] for module in new)]
            if left and new:
                objections.append(f"it is unclear which class {name} has moved where: move or add one at a time")
        for both in (sorted(modules.intersection(home)) for home in stayed):
            if len(both) > 1:
                objections.append(f"one class {name} was in {' and in '.join(both)}: give the new one another name")
    return homes, objections


def renamed_after(renamed: Renamed, before: Homes, after: Homes) -> Renamed:
    """Update the map from former class names to their possible new names.

    A rename is inferred when one class disappears and another appears in the same version. Classes that coexisted are
    distinct. If more disappear than appear, none is inferred, as two would merge.
    """
    gone = [(name, home) for name, homes in before.items() for home in homes if not _has(after, name, home)]
    new = after.keys() - before.keys()
    if len(gone) > len(new):
        new = set()
    lost = {name for name, _ in gone}
    names = {name: {*later, *(() if lost.isdisjoint(later) else new)} for name, later in renamed.items()}
    for name, home in gone:
        names[name] = new
        if len(before[name]) > 1:  # keep its values apart from a same-named class's
            names |= {f"{module}:{name}": {one for one in new if _has(after, one, home)} or new for module in home}
    present = {*after, *(f"{module}:{name}" for name, homes in after.items() for home in homes for module in home)}
    return {name: sorted(later) for name, later in sorted(names.items()) if name not in present}


def _has(homes: Homes, name: str, modules: list[str]) -> bool:
    """Whether a class called *name* is or ever was defined in one of *modules*."""
    return any(module in home for home in homes.get(name, ()) for module in modules)


def _modules_by_name(infos: Iterable[ClassInfo]) -> dict[str, set[str]]:
    """Return the modules that define each value class name. Library classes are omitted, as they may differ between
    replicas."""
    found: dict[str, set[str]] = {}
    for info in infos:
        own = {info.module, *map(module_in, info.sources)}
        for layout in filter(None, map(layout_of, info.classes)):
            if layout.module in own:
                found.setdefault(layout.name, set()).add(layout.module)
    return found
