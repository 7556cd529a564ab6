"""Lets pydantic write the JSON of what has a serializer, as its validators expect that form.

It does not write the rest: it would fail on binary data, drop `$type`, and list sets in the order of their hashes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Set
from functools import cache
from typing import Annotated, Any, Final, get_args, get_origin

from quorate.objects.validation.repetition import repeating
from quorate.objects.validation.validators import Depth, Validator, checks_in, has_own_settings
from quorate.objects.values.annotations import (
    excluded_fields,
    field_hints,
    hints_within,
    is_pydantic_class,
    is_pydantic_type,
    notes_of,
)
from quorate.objects.values.display import as_json_value, set_order
from quorate.objects.values.instances import EXTRA
from quorate.objects.values.records import config_of, is_root_model, namespace_of

AS_TEXT: Final = ("EncodedBytes", "EncodedStr", "Json")
"""Pydantic's own serializers, all of which write a string."""
_OF_USERS: Final = ("PlainSerializer", "WrapSerializer")


def serializers_in(hint: Any) -> list[str]:
    """The names of the serializers in an annotation, outside of its records."""
    return _serializers_among(checks_in(hint))


def serializers_of(hint: Any) -> set[str]:
    """The same without those of its parts, such as the items of a list."""
    bare = get_args(hint)[0] if get_origin(hint) is Annotated else hint
    return set(_serializers_among([*notes_of(hint), *[get_origin(bare) or bare] * is_pydantic_type(bare)]))


def has_bare_serializer(hint: Any) -> bool:
    """Whether an annotation has a serializer that belongs to no field, not even of a `TypedDict`."""
    return any(map(serializers_of, hints_within(hint, skips_typed_dicts=True)))


def _serializers_among(checks: Iterable[Any]) -> list[str]:
    """Another library's type may have a serializer too."""
    classes = (one if isinstance(one, type) else type(one) for one in checks)
    return [
        cls.__name__
        for cls in classes
        if cls.__name__ in (*AS_TEXT, *_OF_USERS)
        or (hasattr(cls, "__get_pydantic_core_schema__") and not cls.__module__.startswith("pydantic."))
    ]


def _decorated(cls: Any) -> set[str]:
    """The fields that have a `field_serializer`, with "*" for all, and "" for a `model_serializer`."""
    found = getattr(cls, "__pydantic_decorators__", None)
    infos = (
        []
        if found is None
        else [one.info for one in (*found.field_serializers.values(), *found.model_serializers.values())]
    )
    members = (member for base in cls.__mro__ for member in namespace_of(base).values())
    infos += (one.decorator_info for one in members if type(one).__name__ == "PydanticDescriptorProxy")
    return {name for one in infos if "Serializer" in type(one).__name__ for name in getattr(one, "fields", [""])}


@cache
def serialized_fields(cls: type) -> frozenset[str]:
    """The fields of a record that pydantic writes. It includes "" if it writes the whole record."""
    decorated, hints = _decorated(cls), field_hints(cls)
    names = {name for name, hint in hints.items() if {name, "*"} & decorated or serializers_in(hint)}
    return frozenset((names | _encoded_bytes(cls) | decorated & {""}) - excluded_fields(cls))


def _encoded_bytes(cls: type) -> set[str]:
    """The fields that pydantic decodes because of the configuration."""
    hints = field_hints(cls).items() if config_of(cls).get("val_json_bytes", "utf8") != "utf8" else ()
    return {name for name, hint in hints if bytes in hints_within(hint, is_deep=True)}


@cache
def _of_class(cls: type) -> Validator:
    return Validator(cls, cls.__name__)


@cache
def _of_field(cls: type, name: str) -> Validator:
    config = {"ser_json_bytes": config_of(cls).get("val_json_bytes", "utf8")}
    return Validator(field_hints(cls)[name], f"{cls.__name__}.{name}", Depth.WHOLE, config)


def serialize(validator: Validator, value: Any, hint: Any = Any, **options: Any) -> Any:
    """Let pydantic write a value. A model inside the text of a `Json` annotation *hint* is read by its aliases."""
    try:
        with repeating():
            dumped = validator.core.dump_python(
                value, mode="json", round_trip=True, by_alias="Json" in serializers_in(hint), warnings=False, **options
            )
    except (ValueError, RuntimeError):  # their texts are pydantic's
        raise TypeError(f"the serializer of {validator.title} fails: see what `model_dump_json` says of it") from None
    return as_json_value(_with_sorted_sets(value, dumped), may_abridge=False)


def _with_sorted_sets(value: Any, dumped: Any) -> Any:
    value = value.root if is_root_model(type(value)) else value
    if type(dumped) is list and isinstance(value, Collection) and len(value) == len(dumped):
        items = list(map(_with_sorted_sets, value, dumped))
        return sorted(items, key=set_order) if isinstance(value, Set) else items
    if type(dumped) is not dict:
        return dumped
    is_parallel = isinstance(value, Mapping) and len(value) == len(dumped)
    parts = value.values() if is_parallel else (getattr(value, name, None) for name in dumped)
    return dict(zip(dumped, map(_with_sorted_sets, parts, dumped.values()), strict=True))


def serialize_record(record: Any, cls: type, shown: dict[str, Any]) -> Any:
    """Replace the `serialized_fields` in the JSON that is *shown* of a record."""
    names, is_pydantics = serialized_fields(cls), is_pydantic_class(cls) or has_own_settings(cls)
    if is_root_model(cls):
        return {"root": serialize(_of_class(cls), record)}
    if "" in names:
        return serialize(_of_class(cls), record)
    for name in (name for name in list(shown) if name in names):
        hint = field_hints(cls)[name]
        if is_pydantics and (name not in _encoded_bytes(cls) or {name, "*"} & _decorated(cls)):
            dumped = serialize(_of_class(cls), record, hint, include={name})
            shown = shown | {name: next(iter(dumped.values()))} if dumped else _without(shown, name)  # by `exclude_if`
        else:
            shown[name] = serialize(_of_field(cls, name), field_of(record, name), hint)
    return shown


def field_of(record: Any, name: str) -> Any:
    """Return a field of a record or a `TypedDict`, or None if it has none of that name."""
    members = record if isinstance(record, dict) else getattr(record, EXTRA, None) or {}
    return members[name] if name in members else getattr(record, name, None)


def _without(shown: dict[str, Any], name: str) -> dict[str, Any]:
    return {other: one for other, one in shown.items() if other != name}


def has_users_serializers(cls: type) -> bool:
    """Whether the user's code writes any part of a record's JSON."""
    inside = hints_within(cls, is_deep=True)
    return any(set(serializers_in(one)) - {*AS_TEXT} or (isinstance(one, type) and _decorated(one)) for one in inside)
