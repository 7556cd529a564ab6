"""The names of the objects of a class, oldest first."""

from __future__ import annotations

from typing import Final

from quorate.objects.containers import Map
from quorate.objects.containers.base import Contents
from quorate.objects.rows import Rows, next_number
from quorate.objects.values.hints import ANY, type_of
from quorate.objects.values.scopes import Scope

NAMES_MAX: Final = 10_000
"""Maximum number of names per listing."""
_DELETED_MAX: Final = 2 * NAMES_MAX
"""Number of deleted names whose position is remembered, so that a listing can resume after one."""
_DELETIONS: Final = b"\0deletions"
_CONTENTS: Final = Contents("the names", type_of(str), ANY, Scope())


class Names:
    """The names of the objects of one class."""

    def __init__(self, rows: Rows, class_name: str) -> None:
        self._rows = rows
        self._names: Map[str, bool] = Map()
        self._names.attach(rows, b"\0names\0%b\0" % class_name.encode(), _CONTENTS)
        self._deleted: Map[str, tuple[int, str | None]] = Map()
        """For each deleted name: its deletion number, and its predecessor at that time."""
        self._deleted.attach(rows, b"\0deleted\0%b\0" % class_name.encode(), _CONTENTS)

    def __len__(self) -> int:
        return len(self._names)

    def add(self, name: str) -> None:
        """Append the name of a new object."""
        self._names[name] = True
        self._names.flush()

    def remove(self, name: str) -> bool:
        """Remove a name, remembering its position. Return whether it existed."""
        if name not in self._names:
            return False
        self._deleted.pop(name, None)
        self._deleted[name] = next_number(self._rows, _DELETIONS), self._names.before(name)
        if len(self._deleted) > _DELETED_MAX:
            del self._deleted[next(iter(self._deleted))]
        self._deleted.flush()
        del self._names[name]
        return True

    def forget(self, name: str) -> None:
        """Remove a name without leaving a tombstone."""
        self._names.pop(name, None)
        self._deleted.pop(name, None)

    def after(self, name: str | None, count: int) -> list[str]:
        """Return up to *count* names after *name*, which may have been deleted. Raises LookupError if its position is
        unknown."""
        if name is not None and name not in self._names:
            when = 0
            while name is not None and (later := self._deleted.get(name, (0, None)))[0] > when:
                when, name = later
            if name is not None and name not in self._names:
                raise LookupError(
                    f"no object {name!r} is there or was deleted lately: list the names from the beginning"
                )
        return self._names.after(name, min(count, NAMES_MAX))
