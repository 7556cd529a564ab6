"""The table row of an object. A "stamp" is the id of an annotation (`objects.schema.conversions`).

    Class/name    [number of migrations, [stamp of each field], {field: value}]

A container has None for its value. A field that the class has lost stays in the row until a migration has seen it.
An unannotated field is kept in the same way, with a stamp of its own.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.rows import encode
from quorate.objects.values.hints import TypeMismatch

ROW: Final = b"\x93"
"""First byte of a row. In state format 2, rows are dictionaries instead."""
UNANNOTATED: Final = -1
"""The annotation id stored for fields that have no annotation."""
read_row: Final = msgspec.msgpack.Decoder(tuple[int, list[int], msgspec.Raw]).decode
read_fields: Final = msgspec.msgpack.Decoder(dict[str, msgspec.Raw]).decode


def has_types(row: bytes) -> bool:
    """Whether a row has the typed encoding of state format 3 and later."""
    return row.startswith(ROW)


def shapes_in(row: bytes) -> dict[str, int]:
    """Return the annotation id of each field in a row, by name. Empty for a row of state format 2."""
    if not has_types(row):
        return {}
    _, shapes, written = read_row(row)
    return dict(zip(read_fields(written), shapes, strict=True))


def with_level(row: bytes, level: int) -> bytes:
    """Return the row with its migration count set to *level*."""
    return encode((level, *read_row(row)[1:]))


class Fields(msgspec.Struct, frozen=True):
    """The decoded fields of a row."""

    values: dict[str, Any]
    """The declared fields present in the row."""
    lost: dict[str, tuple[int, Any]]
    """Stored fields that the class does not declare, as (annotation id, value) by name."""
    mismatches: dict[str, TypeMismatch]
    """Fields whose values mismatch their annotations."""

    def unannotated(self, info: ClassInfo) -> dict[str, tuple[int, Any]]:
        """Return the stored fields that *info* has as unannotated attributes, except formerly annotated ones."""
        return {name: one for name, one in self.lost.items() if one[0] == UNANNOTATED and name in info.unannotated}
