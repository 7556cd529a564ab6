"""Finds sets that a loop or pydantic would iterate in a different order at each replica.

Replicas share a hash seed, so most sets have one order at all of them. A hash that follows from an address does not
depend on the seed. The author of a loop can sort such a set, but pydantic lists it in every dump and in its errors.
"""

from __future__ import annotations

import dataclasses
import sys
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from types import NoneType
from typing import Any, get_args, get_type_hints

import msgspec

from quorate.objects.determinism.static_analysis import listed_fields
from quorate.objects.values.hints import PRESENT, Choice, Collection, Record, Type, record_of, type_of
from quorate.objects.values.instances import is_written_out


def unsorted_dump(classes: Iterable[type]) -> str:
    """Return a warning if a pydantic model in *classes* can contain a set whose order differs between replicas, or else
    ""."""
    for model in (cls for cls in classes if hasattr(cls, "__pydantic_fields__")):
        for record in map(record_of, _with_subclasses(model)):
            for name, field in _dumped(record).items():
                sets = filter(_is_set, _within(field, lambda one: _dumped(one).values()))
                for problem in filter(None, (_problem_of(part) for one in sets for part in _within(one, _hashed))):
                    return (
                        f"pydantic would list the set in {record.name}.{name} in another order at each replica, as "
                        f"{problem}: make it a list"
                    )
    return ""


def unsorted_loop(name: str, fields: Mapping[str, Type], sources: Mapping[str, bytes]) -> str:
    """Return a warning if a method of the class *name* iterates over a set field whose order differs between replicas,
    or else ""."""
    for field, declared in fields.items():
        parts = (part for part in _within(declared, _hashed) if part.hint not in (Any, Hashable))
        problem = _is_set(declared) and next(filter(None, map(_problem_of, parts)), None)
        with suppress(SyntaxError, ValueError):  # in a file that is never imported
            if problem and field in listed_fields(sources, name):
                return (
                    f"a method would go through {name}.{field} in another order at each replica, as {problem}: use "
                    f"`sorted(self.{field}, key=repr)`"
                )
    return ""


def _dumped(record: Record) -> dict[str, Type]:
    """Return the fields in a record's dump, including pydantic's computed fields."""
    computed = getattr(record.cls, "__pydantic_computed_fields__", {})
    return record.fields | {name: type_of(_result_of(field)) for name, field in computed.items()}


def _result_of(computed_field: Any) -> Any:
    method = computed_field.wrapped_property
    with suppress(NameError, TypeError):  # as for names that only a type checker imports
        return get_type_hints(getattr(method, "fget", None) or method.func).get("return", computed_field.return_type)
    return computed_field.return_type


def _with_subclasses(cls: type) -> list[type]:
    """Return *cls* and its subclasses in the same module. Other subclasses depend on what a process has imported."""
    found = [cls]
    for one in found:
        below: list[type] = one.__subclasses__()
        found += [sub for sub in below if sub.__module__ == cls.__module__]
    return found


def _within(outer: Type, fields_of: Callable[[Record], Iterable[Type]]) -> Iterator[Type]:
    """Yield a type and all types nested in it."""
    found = [outer]
    for one in found:
        yield one
        inner = (*fields_of(one), *map(record_of, _with_subclasses(one.cls)[1:])) if isinstance(one, Record) else ()
        found += [part for part in (*one.parts, *inner) if all(part.hint != known.hint for known in found)]


def _is_set(declared: Type) -> bool:
    return isinstance(declared, Collection) and issubclass(declared.cls, AbstractSet)


def _has_own_hash(record: Record) -> bool:
    function = record.cls.__hash__
    return is_written_out(function) and not function.__module__.startswith("pydantic.")


def _hashed(record: Record) -> list[Type]:
    """Return the types of the fields that a record's hash is known to depend on."""
    declared = dataclasses.fields(record.cls) if dataclasses.is_dataclass(record.cls) else ()
    left_out = {one.name for one in declared if not (one.compare if one.hash is None else one.hash)}
    return [] if _has_own_hash(record) else [field for name, field in record.fields.items() if name not in left_out]


def _problem_of(part: Type) -> str | None:
    may_be_none = part.hint in (NoneType, Any, Hashable) or (isinstance(part, Choice) and None in get_args(part.hint))
    if may_be_none and part is not PRESENT and sys.version_info < (3, 12):
        return "an element may be or contain None, whose hash is its address before Python 3.12"
    is_struct = isinstance(part, Record) and issubclass(part.cls, msgspec.Struct) and not _has_own_hash(part)
    if is_struct or (isinstance(part, Record) and part.cls.__hash__ is object.__hash__):
        return f"the hash of a {part.name} follows from an address"
    return None
