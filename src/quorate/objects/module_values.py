"""The mutable values of a service's modules, such as `DEFAULT_TAGS = ["new"]`.

A method may store one. If it also changes it, as in `self.tags.setdefault(user, DEFAULT_TAGS).append(tag)`, later calls
would store other values at a replica that has restarted than at one that has not.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from quorate.objects import codec
from quorate.objects.snapshots import Snapshot, snapshots_of

_WATCHED_MAX: Final = 10_000


class ModuleValues:
    """The mutable values among the names of some modules, at any depth, as they were when this was made."""

    def __init__(self, modules: Iterable[Mapping[str, Any]]) -> None:
        self._watched: dict[int, tuple[str, Any, list[Snapshot]]] = {}
        for name, value in (item for names in modules for item in list(names.items()) if not item[0].startswith("__")):
            for part in codec.mutables_in(value)[: _WATCHED_MAX - len(self._watched)]:
                if id(part) not in self._watched:
                    self._watched[id(part)] = name, part, snapshots_of(part)

    def __bool__(self) -> bool:
        return bool(self._watched)

    def refuse_changes(self, stored: Iterable[int]) -> None:
        """If one with any of these ids has changed, put it back and raise TypeError."""
        found = [self._watched[one] for one in stored if one in self._watched]
        changed = [(name, one) for name, _, snapshots in found for one in snapshots if one.has_changed()]
        for _, snapshot in changed:
            snapshot.put_back()
        if changed:
            name = min(name for name, _ in changed)
            raise TypeError(f"the call has changed the module's `{name}`: store `copy.deepcopy({name})`")
