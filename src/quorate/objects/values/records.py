"""Uniform introspection of dataclasses, named tuples, and pydantic, msgspec and attrs classes."""

from __future__ import annotations

import dataclasses
import inspect
import sys
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from functools import partial
from types import SimpleNamespace
from typing import Annotated, Any, Final, get_type_hints
from weakref import WeakKeyDictionary

import msgspec

originals: Final[WeakKeyDictionary[Callable[..., Any], Callable[..., Any]]] = WeakKeyDictionary()
"""The function behind each wrapper that the checks have put into a class."""


def as_declared(member: Any) -> Any:
    """A member of a class without such a wrapper."""
    return originals.get(member, member) if inspect.isfunction(member) else member


def is_model(cls: type[Any]) -> bool:
    """Whether *cls* is a pydantic model. Works without pydantic installed."""
    return hasattr(cls, "__pydantic_fields_set__") and hasattr(cls, "model_validate")


def is_root_model(cls: type[Any]) -> bool:
    """Whether *cls* is a pydantic model that stands for its one field, `root`."""
    return bool(getattr(cls, "__pydantic_root_model__", False))


def allows_extras(cls: type[Any]) -> bool:
    """Whether *cls* is a pydantic model that keeps unknown fields."""
    return is_model(cls) and cls.model_config.get("extra") == "allow"


def config_of(cls: type[Any]) -> dict[str, Any]:
    """The settings for pydantic of a model or any other class."""
    return dict(getattr(cls, "model_config" if is_model(cls) else "__pydantic_config__", {}))


def is_pydantic_dataclass(cls: type[Any]) -> bool:
    """Whether pydantic validates the arguments of a dataclass's constructor."""
    return dataclasses.is_dataclass(cls) and "__pydantic_validator__" in vars(cls)


def is_typed_dict(cls: type[Any]) -> bool:
    """Whether *cls* is a `TypedDict` of `typing` or `typing_extensions`."""
    return issubclass(cls, dict) and hasattr(cls, "__required_keys__")


def init_variables_of(cls: type[Any]) -> list[str]:
    """The parameters of a dataclass's constructor that its instances do not keep."""
    fields = getattr(cls, "__dataclass_fields__", {})
    return [name for name, one in fields.items() if one._field_type.name == "_FIELD_INITVAR"]


def post_init_of(cls: type[Any]) -> Callable[[Any], object] | None:
    """The hook that a record's generated constructor calls, if any."""
    return getattr(cls, "__post_init__", None) or getattr(cls, "__attrs_post_init__", None)


def field_aliases(cls: type[Any]) -> dict[str, str | None]:
    """The field for each other name in a pydantic class's own JSON. It is None for a computed field."""
    aliases: dict[str, str | None] = {}
    for name, field in getattr(cls, "__pydantic_computed_fields__", {}).items():
        aliases |= dict.fromkeys((name, field.alias or name))
    for name, field in getattr(cls, "__pydantic_fields__", {}).items():
        spellings = field.serialization_alias, *getattr(field.validation_alias, "choices", [field.validation_alias])
        aliases |= {one: name for one in spellings if type(one) is str}
    return aliases


def input_names(cls: type[Any]) -> dict[str, str | None]:
    """The name under which a pydantic class expects each field that has an alias. It is None for an `AliasPath`."""
    config = cls.model_config if is_model(cls) else cls.__pydantic_config__
    aliases = {name: field.validation_alias for name, field in cls.__pydantic_fields__.items()}
    return {
        name: next((one for one in getattr(alias, "choices", [alias]) if type(one) is str), None)
        for name, alias in aliases.items()
        if alias is not None and config.get("validate_by_alias", True)
    }


def field_annotations(cls: type[Any]) -> dict[str, Any]:
    """The annotations of a record's fields, with their metadata. A pydantic `Field` counts as metadata."""
    if is_model(cls):
        return {name: Annotated[one.annotation, one] for name, one in getattr(cls, "__pydantic_fields__", {}).items()}
    try:
        return get_type_hints(cls, localns={cls.__name__: cls}, include_extras=True)
    except (NameError, TypeError):  # as for names that only a type checker imports
        return {}


def resolved(hint: Any, module: str) -> Any:
    """Evaluate what an annotation in this module has in quotes. It is `Any` if that fails."""
    holder = SimpleNamespace(__annotations__={"hint": hint})
    with suppress(NameError, KeyError, SyntaxError, TypeError):
        return get_type_hints(holder, vars(sys.modules[module]), {}, include_extras=True)["hint"]
    return Any


def is_constant(make: Any) -> bool:
    """Whether a default factory is certain to return equal values each time."""
    if isinstance(make, partial):
        return make.func is deepcopy
    if isinstance(make, type):
        return make.__module__ in ("builtins", "collections", "decimal") or make.__module__.startswith("quorate.")
    code = getattr(make, "__code__", None)
    return code is not None and not (code.co_names or code.co_freevars or code.co_argcount)


def is_frozen(cls: type[Any]) -> bool:
    """Whether a record refuses assignments."""
    if getattr(cls.__setattr__, "__name__", "") == "_frozen_setattrs":  # of attrs
        return True
    options = getattr(cls, "__dataclass_params__", None) or getattr(cls, "__struct_config__", None)
    return bool(cls.model_config.get("frozen") if is_model(cls) else getattr(options, "frozen", False))


def fields_of(cls: type[Any]) -> dict[str, Callable[[], Any] | None] | None:
    """Return the default factory of each field of a record or named tuple, or None for any other class."""
    if dataclasses.is_dataclass(cls):
        return {one.name: maker_of(one) for one in dataclasses.fields(cls)}
    if issubclass(cls, msgspec.Struct):
        defaults = zip(reversed(cls.__struct_fields__), reversed(cls.__struct_defaults__), strict=False)
        return dict.fromkeys(cls.__struct_fields__) | {name: _maker(one) for name, one in defaults}
    if is_model(cls):
        fields = getattr(cls, "__pydantic_fields__", {})
        return {name: maker_of(one) for name, one in fields.items()}
    if hasattr(cls, "__attrs_attrs__"):
        return {one.name: _maker(one.default) for one in cls.__attrs_attrs__}
    if issubclass(cls, tuple) and hasattr(cls, "_field_defaults"):
        return dict.fromkeys(cls._fields) | {name: _maker(one) for name, one in cls._field_defaults.items()}  # type: ignore[attr-defined]
    return None


def maker_of(default: Any) -> Callable[[], Any] | None:
    """Return the factory for a default value or a `field(...)` of dataclasses, msgspec or pydantic, or None if the
    field has no default."""
    if type(default).__name__ not in ("Field", "FieldInfo") or not hasattr(default, "default_factory"):
        return partial(deepcopy, default)
    return default.default_factory if callable(default.default_factory) else _maker(default.default)


def inside_field(make: Callable[[], Any] | None) -> Callable[[], Any] | None:
    """Given a constant factory that would return pydantic's `Field`, return the constant one in that, or None."""
    if isinstance(make, partial) and type(make.args[0]).__name__ == "FieldInfo":
        return inner if is_constant(inner := maker_of(make.args[0])) else None
    return make


def private_maker(attribute: Any) -> Callable[[], Any] | None:
    """Return the default factory of a model's private attribute."""
    return attribute.default_factory or _maker(attribute.default)


def _maker(default: Any) -> Callable[[], Any] | None:
    if default is dataclasses.MISSING or default is msgspec.NODEFAULT:
        return None
    if type(default).__name__ in ("_Nothing", "PydanticUndefinedType"):
        return None
    return default.factory if type(default).__name__ == "Factory" else partial(deepcopy, default)


def namespace_of(cls: type) -> dict[str, Any]:
    """A snapshot of `vars(cls)` that is safe to iterate over. Another thread may change the class: the first copy of
    an instance adds `__slotnames__` to it."""
    return vars(cls).copy()


def annotations_of(cls: type) -> dict[str, Any]:
    """The annotations in the body of a class. They may name classes that are declared below it."""
    if sys.version_info >= (3, 14):  # they are evaluated on demand, and are not among the class's `vars`
        import annotationlib

        return annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF)
    else:
        return inspect.get_annotations(cls)


def class_variables_of(cls: type) -> set[str]:
    """Return the `ClassVar` names declared directly in *cls*."""
    return {name for name, annotation in annotations_of(cls).items() if "ClassVar" in str(annotation)}
