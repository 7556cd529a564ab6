"""Detects changes to mutable module globals, such as `DEFAULT_TAGS = ["new"]`.

A method may store one. If it also changes it, as in `self.tags.setdefault(user, DEFAULT_TAGS).append(tag)`, later calls
would store other values at a replica that has restarted than at one that has not.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from quorate.objects.determinism.default_arguments import CHANGED_DEFAULT, defaults_of
from quorate.objects.determinism.snapshots import Snapshot, snapshots_of
from quorate.objects.values import codec

_WATCHED_MAX: Final = 10_000


class ModuleValues:
    """Deep snapshots of the mutable globals of some modules."""

    def __init__(self, modules: Sequence[Mapping[str, Any]]) -> None:
        self._watched: dict[int, tuple[str, Any, list[Snapshot]]] = {}
        for refusal, value in _values_of(modules):
            for part in codec.mutables_in(value)[: _WATCHED_MAX - len(self._watched)]:
                if id(part) not in self._watched:
                    self._watched[id(part)] = refusal, part, snapshots_of(part)

    def __bool__(self) -> bool:
        return bool(self._watched)

    def refuse_changes(self, stored: Iterable[int]) -> None:
        """If a watched value whose id is in *stored* has changed, restore it and raise TypeError."""
        found = [self._watched[one] for one in stored if one in self._watched]
        changed = [(refusal, one) for refusal, _, snapshots in found for one in snapshots if one.has_changed()]
        for _, snapshot in changed:
            snapshot.put_back()
        if changed:
            raise TypeError(min(refusal for refusal, _ in changed))


def _values_of(modules: Sequence[Mapping[str, Any]]) -> Iterator[tuple[str, Any]]:
    """Yield (error message, value) for the modules' globals, and then for their default arguments."""
    found = [item for names in modules for item in list(names.items()) if not item[0].startswith("__")]
    for name, value in found:
        yield f"the call has changed the module's `{name}`: store `copy.deepcopy({name})`", value
    own = {names.get("__name__", "") for names in modules}
    classes = [(name, cls) for name, cls in found if isinstance(cls, type) and cls.__module__ in own]
    methods = [(f"{name}.{key}", member) for name, cls in classes for key, member in vars(cls).items()]
    for name, function in (*found, *methods):
        for default in defaults_of(function, own):
            yield CHANGED_DEFAULT.format(name=name), default
