"""Refuses the sets that pydantic would list in another order at each replica.

Replicas share a hash seed, so most sets have one order at all of them. A hash that follows from an address does not
depend on the seed. The author of a loop can sort such a set, but pydantic lists it in every dump and in its errors.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from collections.abc import Set as AbstractSet
from types import NoneType
from typing import get_args

import msgspec

from quorate.objects.hints import Choice, Collection, Record, Type, classes_of, record_of
from quorate.objects.instances import is_model, is_written_out


def refuse_sets_without_one_order(declared: Iterable[Type]) -> None:
    """Raise TypeError if a model that these annotations name has such a set, at any depth."""
    for model in filter(is_model, classes_of(declared)):
        for name, field in record_of(model).fields.items():
            sets = (one for one in _within(field, lambda _: True) if _is_set(one))
            for problem in filter(None, (_problem_of(part) for one in sets for part in _within(one, _hashes_fields))):
                raise TypeError(
                    f"pydantic would list the set in {model.__name__}.{name} in another order at each replica, as "
                    f"{problem}: make it a list, or give its elements a `__hash__` of their own"
                )


def _within(outer: Type, looks_into: Callable[[Record], bool]) -> Iterator[Type]:
    """An annotation and all that it contains."""
    found = [outer]
    for one in found:
        yield one
        fields = one.fields.values() if isinstance(one, Record) and looks_into(one) else ()
        found += [part for part in (*one.parts, *fields) if all(part.hint != known.hint for known in found)]


def _is_set(declared: Type) -> bool:
    return isinstance(declared, Collection) and issubclass(declared.cls, AbstractSet)


def _hashes_fields(record: Record) -> bool:
    """Whether its hash is a generated one, and not its author's."""
    function = record.cls.__hash__
    return not is_written_out(function) or function.__module__.startswith("pydantic.")


def _problem_of(part: Type) -> str | None:
    may_be_none = part.hint is NoneType or (isinstance(part, Choice) and None in get_args(part.hint))
    if may_be_none and sys.version_info < (3, 12):
        return "the hash of None is its address before Python 3.12"
    if isinstance(part, Record) and issubclass(part.cls, msgspec.Struct) and _hashes_fields(part):
        return f"the hash of a {part.name} follows from the address of its class"
    return None
