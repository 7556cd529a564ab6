"""Compares the records and enums inside a field with those of the version in force, for the plan of an upgrade."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import Enum
from typing import NamedTuple

from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.schema.type_schemas import TypeSchema, becomes_set, records_in, type_schema_of
from quorate.objects.values.hints import Record, classes_of
from quorate.objects.values.instances import layout_of
from quorate.objects.values.scopes import Renamed


class RecordChange(NamedTuple):
    """The names of the fields in which a record differs from its predecessor."""

    record: Record
    removed: list[str]
    added: list[str]
    changed: list[str]
    has_new_set: bool
    """Whether a sequence in one of the fields becomes a set."""

    def lines(self) -> Iterator[str]:
        """Describe each change, in the words for a field of a replicated class."""
        name, fields = self.record.name, self.record.fields
        yield from (f"{name}.{one}: field removed" for one in self.removed)
        yield from (f"{name}.{one}: field added ({fields[one].name})" for one in self.added)
        yield from (f"{name}.{one}: field changed ({fields[one].name})" for one in self.changed)

    def mismatches(self) -> Iterator[str]:
        """Yield the reasons why stored values could not be read without a migration, each with a remedy."""
        cls = self.record.cls
        layout = None if hasattr(cls, "__required_keys__") else layout_of(cls)  # a TypedDict is stored as a dict
        for one in self.added:
            if one in cls.__required_keys__ if layout is None else layout.defaults[one] is None:
                remedy = "make it `NotRequired`" if layout is None else "give it a constant default"
                yield f"they lack `{self.record.name}.{one}`: {remedy}"
        if layout is not None and (layout.base is tuple or not any("__dict__" in vars(base) for base in cls.__mro__)):
            yield from (f"a {self.record.name} has no room for their `{one}`: keep that field" for one in self.removed)


def record_changes(info: ClassInfo, field: str, before: TypeSchema, renamed: Renamed) -> Iterator[RecordChange]:
    """Compare each record that *field* can hold with the one of its name, or its former name, in *before*."""
    after = type_schema_of(info.types[field], info.classes)
    for name, record in records_in(info.types[field], info.classes).items():
        former = (one for one in before.records if name in renamed.get(one, ()))
        old, new = before.records.get(name), after.records[name]
        if old is None:
            candidates = (before.records[one] for one in former)
            old = max(candidates, key=lambda fields: len(fields.keys() & new.keys()), default=new)
        changed = [one for one in new if one in old and new[one] != old[one]]
        removed, added = [one for one in old if one not in new], [one for one in new if one not in old]
        yield RecordChange(record, removed, added, changed, any(becomes_set(new[one], old[one]) for one in changed))


def enums_in(infos: Iterable[ClassInfo]) -> dict[str, list[str]]:
    """Return the names of the members, and of their aliases, of each enum that a field's annotation leads to."""
    found = classes_of(declared for info in infos for declared in info.types.values())
    return dict(sorted((cls.__qualname__, list(cls.__members__)) for cls in found if issubclass(cls, Enum)))
