"""Finds a `dict` or `list` that slows its object down, as each call decodes and encodes all plain fields."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from quorate.objects.containers.names import Names
from quorate.objects.rows import Rows
from quorate.objects.storage.row_format import has_types, read_fields, read_row
from quorate.objects.storage.stored import StoredClass
from quorate.objects.values.display import alternatives
from quorate.objects.values.hints import Collection

LARGE_BYTES: Final = 100_000
"""The size from which a field costs each call milliseconds."""
OBJECTS_MAX: Final = 32
"""How many objects of a class are looked at. Every status report does this."""
_CONTAINERS: Final = {dict: "Map", list: "Log"}
"""An upgrade converts these without a migration."""


def large_fields(stored: StoredClass, rows: Rows) -> Iterator[tuple[str, str]]:
    """Yield the title of each large field in the first of a class's objects that has one, and the container for it."""
    containers = {} if stored.info.is_battery else dict(_containers_for(stored))
    for name in Names(rows, stored.name).after(None, OBJECTS_MAX) if containers else ():
        row = rows.get(stored.key_of(name)) or b""
        if len(row) >= LARGE_BYTES and has_types(row):
            fields = read_fields(read_row(row)[2])
            if large := [field for field in containers if len(fields.get(field, b"")) >= LARGE_BYTES]:
                yield from ((f"{stored.info.name}.{field}", containers[field]) for field in large)
                return


def _containers_for(stored: StoredClass) -> Iterator[tuple[str, str]]:
    for name, declared in stored.info.types.items():
        for one in () if name in stored.info.containers else alternatives(declared):
            if isinstance(one, Collection) and one.cls in _CONTAINERS:
                yield name, _CONTAINERS[one.cls]
