"""Finds what annotations declare for pydantic and annotated-types. It imports neither."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from dataclasses import is_dataclass
from functools import cache
from typing import Annotated, Any, Final, Literal, TypeVar, get_args, get_origin

from quorate.objects.values.records import (
    field_annotations,
    fields_of,
    is_model,
    is_pydantic_dataclass,
    is_typed_dict,
    namespace_of,
)

_HOOK: Final = "__get_pydantic_core_schema__"
_FOR_OUTPUT: Final = ("pydantic.functional_serializers", "pydantic.json_schema")


def is_pydantic_class(cls: Any) -> bool:
    """Whether this is a pydantic model or a pydantic dataclass."""
    return isinstance(cls, type) and (is_model(cls) or is_pydantic_dataclass(cls))


def is_of_pydantic_1(part: Any) -> bool:
    """Whether a type or its metadata is from `pydantic.v1`, or from pydantic before release 2."""
    cls = part if isinstance(part, type) else type(part)
    is_old = str(getattr(sys.modules.get("pydantic"), "VERSION", "")).startswith("1.")
    modules = (
        base.__module__ for base in (*cls.__mro__, *getattr(getattr(cls, "__pydantic_model__", object), "__mro__", ()))
    )
    return any(module.startswith("pydantic." if is_old else "pydantic.v1") for module in modules)


def is_configured(cls: Any, *, besides: str = "") -> bool:
    """Whether a plain dataclass or a `TypedDict` has validators for pydantic, or a configuration *besides* one key."""
    if not isinstance(cls, type) or is_pydantic_class(cls) or not (is_dataclass(cls) or is_typed_dict(cls)):
        return False
    found = getattr(cls, "__pydantic_decorators__", None)  # pydantic 2.11 moves the validators there at the first use
    has_config = hasattr(cls, "__pydantic_config__") and list(cls.__pydantic_config__) != [besides]
    if has_config or (found is not None and (found.field_validators or found.model_validators)):
        return True
    members = (member for base in cls.__mro__ for member in namespace_of(base).values())
    return any(type(one).__name__ == "PydanticDescriptorProxy" for one in members)


def with_default(hint: Any, default: Any) -> Any:
    """Return the annotation of a field or a parameter, with its default as metadata if that is pydantic's `Field`."""
    hint = get_args(hint)[0] if get_origin(hint) is Final else hint
    return Annotated[hint, default] if type(default).__name__ == "FieldInfo" else hint


def _field_hints(cls: type) -> dict[str, Any]:
    hints, own = field_annotations(cls), getattr(cls, "__dataclass_fields__", {})
    names = hints if is_typed_dict(cls) else fields_of(cls) or ()
    return {name: with_default(hints.get(name, Any), getattr(own.get(name), "default", None)) for name in names}


field_hints: Final[Callable[[type], dict[str, Any]]] = cache(_field_hints)
"""The whole annotation of each field of a record or a `TypedDict`. Other classes have none."""


def hints_within(hint: Any, *, is_deep: bool = False, skips_typed_dicts: bool = False) -> Iterator[Any]:
    """Yield an annotation and all its parts. Those of a record's fields count only if *is_deep*, as its class checks
    them."""
    found = {id(hint): hint}
    for one in (waiting := [hint]):
        yield one
        cls = get_origin(one) or one
        inner = [] if cls is Literal else [*get_args(one)[: 1 if cls is Annotated else None]]
        if not isinstance(cls, type):
            inner += (getattr(cls, name) for name in ("__supertype__", "__value__") if hasattr(cls, name))
            inner += filter(None, (cls.__bound__, *cls.__constraints__)) if isinstance(cls, TypeVar) else ()
        elif is_deep or (is_typed_dict(cls) and not skips_typed_dicts):
            inner += field_hints(cls).values()
        waiting += (found.setdefault(id(part), part) for part in inner if id(part) not in found)


def notes_of(hint: Any) -> list[Any]:
    """The metadata of an `Annotated` that pydantic reads, including what a `Field` holds."""
    notes = [*get_args(hint)[1:]] if get_origin(hint) is Annotated else []
    notes += [one for note in notes if type(note).__name__ == "FieldInfo" for one in getattr(note, "metadata", ())]
    return [note for note in notes if hasattr(note, _HOOK) or _is_of_library(type(note))]


def _is_of_library(cls: type) -> bool:
    return any(base.__module__.partition(".")[0] in ("pydantic", "annotated_types") for base in cls.__mro__)


def is_pydantic_type(hint: Any) -> bool:
    """Whether this is a class whose values only pydantic can tell, such as `AwareDatetime` or `HttpUrl`."""
    return isinstance(cls := get_origin(hint) or hint, type) and hasattr(cls, _HOOK) and not is_pydantic_class(cls)


def declares_check(hint: Any) -> bool:
    """Whether an annotation has a check for pydantic to make, outside of its records."""
    return any(
        is_pydantic_type(one)
        or (is_configured(one) and is_typed_dict(one))
        or any(type(note).__name__ != "FieldInfo" and note.__module__ not in _FOR_OUTPUT for note in notes_of(one))
        for one in hints_within(hint)
    )


def involves_pydantic(hint: Any) -> bool:
    """Whether an annotation has one of pydantic's classes or metadata, at any depth."""
    parts = hints_within(hint, is_deep=True)
    return any(is_pydantic_class(one) or is_configured(one) or is_pydantic_type(one) or notes_of(one) for one in parts)


def _own_notes(hint: Any) -> Iterator[Any]:
    """Yield the metadata of a field itself, from behind aliases and qualifiers such as `ReadOnly`."""
    for one in hints_within(hint):
        yield from notes_of(one)
        cls = get_origin(one) or one
        if cls is not Annotated and (isinstance(cls, type) or len(get_args(one)) > 1):
            return


def _sent_as_any(cls: type) -> frozenset[str]:
    notes = (
        (name, note) for name, hint in field_hints(cls).items() for one in hints_within(hint) for note in notes_of(one)
    )
    return frozenset(name for name, note in notes if type(note).__name__ == "SerializeAsAny")


sent_as_any: Final[Callable[[type], frozenset[str]]] = cache(_sent_as_any)
"""The fields in which an instance of a subclass is sent with all its fields."""


def _excluded_fields(cls: type) -> frozenset[str]:
    options = {name: one.metadata for name, one in getattr(cls, "__dataclass_fields__", {}).items()}
    return frozenset(
        name
        for name, hint in field_hints(cls).items()
        if options.get(name, {}).get("exclude") is True or any(getattr(one, "exclude", 0) for one in _own_notes(hint))
    )


excluded_fields: Final[Callable[[type], frozenset[str]]] = cache(_excluded_fields)
"""The fields that pydantic keeps out of a record's JSON. A plain record inside a model may declare them too."""
