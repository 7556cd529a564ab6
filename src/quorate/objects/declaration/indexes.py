"""Checks the `quorate.Index` declarations of a class against the annotations of its records."""

from __future__ import annotations

import inspect
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from operator import attrgetter
from types import NoneType
from typing import Any
from zlib import crc32

from quorate.objects.containers import Index, Log
from quorate.objects.containers.base import IndexDefinition
from quorate.objects.containers.index_trees import comparable
from quorate.objects.values import codec
from quorate.objects.values.display import alternatives
from quorate.objects.values.hints import ANY, Record, Scalar, Type, classes_of
from quorate.objects.values.order import SORTABLE, SORTABLE_TEXT
from quorate.objects.values.records import fields_of, is_constant, is_typed_dict


def indexes_of(
    cls: type, types: Mapping[str, Type], containers: Mapping[str, type], classes: Sequence[type]
) -> dict[str, list[IndexDefinition]]:
    """Return a class's indexes by the name of their map. Raises TypeError if one cannot work."""
    found: dict[str, list[IndexDefinition]] = {}
    for name in dir(cls):
        if not isinstance(index := inspect.getattr_static(cls, name, None), Index):
            continue
        if name in types:
            raise TypeError(f"{index.title} is an index, and no field: remove its annotation")
        if containers.get(index.field, Log) is Log:
            raise TypeError(f"the first argument of the index {index.title} is no Map or SortedMap field of its class")
        records = [one for part in types[index.field].parts[1:] for one in alternatives(part)]
        traits = [[list(_traits(index, one, field, classes)) for field in index.fields] for one in records or [ANY]]
        has_dicts = any(isinstance(one, Record) and is_typed_dict(one.cls) for one in records)
        found.setdefault(index.field, []).append(index.definition(crc32(codec.write(traits)), has_dicts=has_dicts))
    return found


def _traits(index: Index[Any, Any], record: Type, field: str, classes: Sequence[type]) -> Iterator[Any]:
    """Yield all that decides which key a stored record has, except for migrations."""
    if not isinstance(record, Record):
        raise TypeError(f"{index.title} needs a map of records, such as `quorate.Map[int, Payment]`")
    if field not in record.fields:
        raise TypeError(f"{index.title} names `{field}`, but {record.name} has only {', '.join(record.fields)}")
    yield record.fields[field].name
    unnamed = [cls for cls in classes if issubclass(cls, Enum)] if _admits_any(record.fields[field]) else []
    for cls in (*classes_of([record.fields[field]]), *sorted(unnamed, key=attrgetter("__name__"))):
        if issubclass(cls, Enum):
            yield [(name, comparable(member)) for name, member in cls.__members__.items()]
        elif not issubclass(cls, (*SORTABLE, NoneType)):
            raise TypeError(f"{index.title} cannot order `{record.name}.{field}`: {SORTABLE_TEXT}, or enums")
    yield (default := _default_of(record.cls, field))  # a record that was stored without the field has this value
    others = {cls.__name__: _default_of(cls, field) for cls in classes if record.cls in cls.__mro__}
    yield sorted((name, own) for name, own in others.items() if own != default)


def _admits_any(declared: Type) -> bool:
    return any(map(_admits_any, declared.parts)) if declared.parts else not isinstance(declared, Scalar)


def _default_of(cls: type, field: str) -> Any:
    make = (fields_of(cls) or {}).get(field)
    return comparable(make()) if make is not None and is_constant(make) else None
