"""Pydantic's `TypeAdapter` for an annotation, which is rewritten so that pydantic looks only at what it should."""

from __future__ import annotations

import warnings
from collections import abc, defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import is_dataclass
from enum import Enum, auto
from functools import cache, cached_property, partial
from importlib import import_module
from types import GenericAlias, UnionType
from typing import (
    Annotated,
    Any,
    Final,
    Literal,
    NewType,
    NotRequired,
    Required,
    TypeVar,
    Union,
    cast,
    get_args,
    get_origin,
)

from quorate.objects.validation.clocks import CLOCKS
from quorate.objects.values.annotations import (
    declares_check,
    field_hints,
    hints_within,
    is_configured,
    is_pydantic_class,
    is_pydantic_type,
    notes_of,
)
from quorate.objects.values.instances import layout_of
from quorate.objects.values.records import config_of, is_typed_dict

Schema = dict[str, Any]

DECLARED_AS: Final = "__quorate_declared_as__"
"""The attribute of a rewritten `TypedDict` that holds the user's class."""
_READ_AS: Final = {"defaultdict": dict, "Map": dict, "SortedMap": dict, "Log": list}
"""Generic classes whose items pydantic checks only as those of another class."""
_UNENFORCEABLE: Final = {
    **dict.fromkeys(("PathType", "ImportString"), "it depends on the files of each machine: check that in the client"),
    "Timezone": "pydantic ignores `Timezone`: use `AwareDatetime` or `NaiveDatetime`",
}
_OTHER_LIMITS: Final = ("AllowInfNan", "SkipValidation", "UrlConstraints", "UuidVersion")
_FOR_INPUT: Final = ("Discriminator", "Tag", "FailFast")
_LIMITS_IN_CONFIG: Final = {"str_min_length": str, "str_max_length": str, "allow_inf_nan": float}
_LIMITS_IN_METADATA: Final = (
    *("gt", "ge", "lt", "le", "multiple_of", "allow_inf_nan", "max_digits", "decimal_places"),
    *("min_length", "max_length", "pattern"),
)


class Depth(Enum):
    """What a validator looks at."""

    WHOLE = auto()
    OUTSIDE_RECORDS = auto()
    """A record only has to be an instance of its class."""
    LIMITS = auto()
    """The same, without the checks that are no `is_limit`."""


class Validator:
    """Validates the values of one annotation. Errors have *title*. *config* is that of the class around it."""

    def __init__(self, hint: Any, title: str, depth: Depth = Depth.WHOLE, config: Mapping[str, Any] = {}) -> None:
        self.hint: Final = hint
        self.title: Final = title
        self._depth: Final = depth
        self._config: Final = config

    @cached_property
    def problem(self) -> str:
        """Why the annotation cannot be enforced, or ""."""
        parts = list(hints_within(self.hint, is_deep=self._depth is Depth.WHOLE))
        for one in (*parts, *(type(note) for part in parts for note in notes_of(part))):
            if isinstance(one, type) and one.__name__ in _UNENFORCEABLE and self._depth is not Depth.LIMITS:
                return _UNENFORCEABLE[one.__name__]
        try:
            _ = self._built
        except (TypeError, NameError, ValueError, RuntimeError, import_module("pydantic_core").SchemaError):
            return "pydantic refuses it: see what `pydantic.TypeAdapter` says of it"
        for one in (one for one in parts if any(map(declares_check, get_args(one))) and _is_opaque(one)):
            return f"pydantic does not look into a `{one.__name__}`: use a list, a dict or a dataclass"
        return ""

    @cached_property
    def _built(self) -> Any:
        adapter, hint = import_module("pydantic").TypeAdapter, self._rewritten(self.hint, {}, ())
        with warnings.catch_warnings(action="ignore"):  # of a `Field` outside of a model
            if not is_pydantic_class(hint):
                hint = cast(Any, NewType)("Checked", hint)  # a class may not be given a configuration
                adapter = partial(
                    adapter, config={**self._config, "title": self.title, "arbitrary_types_allowed": True}
                )
            (built := adapter(hint)).rebuild()  # it raises if a name is missing, and builds a class with `defer_build`
        return built

    @cached_property
    def core(self) -> Any:
        """The `TypeAdapter`. Raises TypeError if there is a `problem`."""
        if self.problem:
            raise TypeError(f"the annotation of {self.title} cannot be enforced, as {self.problem}")
        return self._built

    @property
    def schema(self) -> Schema:
        """Pydantic's core schema."""
        return dict(self.core.core_schema)

    def dump(self, value: Any, **options: Any) -> Any:
        """Return the input from which pydantic would make *value*, such as the text of a `Json` field."""
        return self.core.dump_python(value, round_trip=True, by_alias=False, warnings=False, **options)

    def takes_instances_of(self, cls: type) -> bool:
        """Whether this validator cannot make a record of this class from its fields."""
        return _is_plain_with_typed_dict(cls)

    def _rewritten(self, hint: Any, given: Mapping[Any, Any], outer: tuple[Any, ...]) -> Any:
        """*given* has the rewritten type arguments, and *outer* the annotations around this one."""
        cls, parts, pydantic = get_origin(hint) or hint, get_args(hint), import_module("pydantic")
        if cls is Literal:
            return hint
        if hint in outer:  # it contains itself, so its validator is built when it is needed
            later = Validator(hint, self.title, self._depth, self._config)
            return Annotated[Any, pydantic.AfterValidator(lambda value: later.core.validate_python(value))]  # noqa: PLW0108
        if isinstance(hint, TypeVar) and hint in given:
            return given[hint]
        inner = partial(self._rewritten, given=given, outer=outer)
        if cls is Annotated:
            return Annotated[(inner(parts[0]), *notes)] if (notes := self._notes(hint)) else inner(parts[0])
        if isinstance(hint, TypeVar):
            return inner(Union[hint.__constraints__ or hint.__bound__ or Any])  # noqa: UP007
        if cls in (Required, NotRequired):
            return inner(parts[0])
        if is_pydantic_type(cls):
            return hint if self._depth is not Depth.LIMITS or is_limit(cls) else Any
        arguments = tuple(map(inner, parts))
        variables = getattr(cls, "__parameters__", ())
        bound = dict(zip(variables, arguments, strict=False)) if type(variables) is tuple else {}
        within = partial(self._rewritten, given=bound, outer=(*outer, hint))
        if not isinstance(cls, type) and (meant := getattr(cls, "__supertype__", getattr(cls, "__value__", None))):
            # Only pydantic can resolve the name of an alias in a string, as in `JsonValue`.
            return hint if f"'{cls.__name__}'" in repr(meant) else within(meant)
        if isinstance(cls, type) and is_typed_dict(cls):
            return _typed_dict(cls, within, has_aliases=self._depth is Depth.WHOLE)
        if isinstance(cls, type) and (layout := layout_of(cls)) is not None and layout.fields:
            if self._depth is Depth.WHOLE and not self.takes_instances_of(cls):
                return hint
            fields = inherited_limits(cls, self._config) if self._depth is Depth.LIMITS else {}
            defaults = {name: layout.defaults.get(name) for name in fields}
            if any(map(declares_check, parts)):  # as in `Box[PositiveInt]`
                hints = field_hints(cls).items()
                fields = {name: one for name, one in hints if TypeVar in map(type, hints_within(one))} | fields
            return _instance_of(cls, {name: within(one) for name, one in fields.items()}, defaults, self._config)
        return _generic(cls, arguments) if parts else hint

    def _notes(self, hint: Any) -> list[Any]:
        declared, *notes = get_args(hint)
        if self._depth is Depth.WHOLE:  # JSON has to be parsed
            return [one for one in notes if _name_of(one) != "SkipValidation" or not _has_records(declared)]
        notes = [one for note in notes for one in (note.metadata if _name_of(note) == "FieldInfo" else [note])]
        left_out = (*_FOR_INPUT, "Strict", "InstanceOf") if _has_records(declared) else _FOR_INPUT
        notes = [one for one in notes if _name_of(one) not in left_out]
        return list(filter(is_limit, notes)) if self._depth is Depth.LIMITS else notes


def _generic(cls: Any, arguments: tuple[Any, ...]) -> Any:
    if getattr(cls, "__name__", "") in _READ_AS and cls.__module__.startswith(("collections", "quorate.")):
        make = partial(defaultdict, None) if cls is defaultdict else cls
        after = import_module("pydantic").AfterValidator(lambda items: make(items))  # noqa: PLW0108 - one parameter
        return Annotated[GenericAlias(_READ_AS[cls.__name__], arguments), after]
    if cls in (abc.Iterable, abc.Generator):  # pydantic would check the items only as the method takes them
        return GenericAlias(list, arguments[:1])
    return (Union if cls is UnionType else cls)[arguments[0] if len(arguments) == 1 else arguments]


def _typed_dict(cls: Any, rewrite: Callable[[Any], Any], *, has_aliases: bool) -> Any:
    """Replicas may run different Pythons, and before 3.12 pydantic refuses the `TypedDict` of `typing`."""
    extensions, fields = import_module("typing_extensions"), {}
    for name, hint in field_hints(cls).items():
        is_optional = name not in cls.__required_keys__ or get_origin(hint) is NotRequired
        fields[name] = NotRequired[rewrite(hint)] if is_optional else rewrite(hint)
    made = extensions.TypedDict(cls.__name__, fields)
    for name in (name for name in vars(cls) if not name.startswith("__")):  # its validators
        setattr(made, name, vars(cls)[name])
    if config := config_of(cls):
        made.__pydantic_config__ = config if has_aliases else config | {"alias_generator": None}
    setattr(made, DECLARED_AS, cls)
    return made


def _instance_of(cls: type, fields: dict[str, Any], defaults: Mapping[str, Any], config: Mapping[str, Any]) -> Any:
    """An instance check: `Any` would disarm `PositiveInt | Model`. It also checks the *fields* whose limits depend on
    where the record is, unless they have what their *defaults* make."""
    pydantic, schemas = import_module("pydantic"), import_module("pydantic_core").core_schema
    instance = Annotated[Any, pydantic.GetPydanticSchema(lambda *_: schemas.is_instance_schema(cls))]
    if not fields:
        return instance
    members = import_module("typing_extensions").TypedDict(cls.__name__, fields, total=False)
    members.__pydantic_config__ = {**config, "arbitrary_types_allowed": True}
    adapter = pydantic.TypeAdapter(members)

    def check(record: Any) -> Any:
        values = {name: getattr(record, name) for name in fields}
        values = {name: one for name, one in values.items() if not (make := defaults.get(name)) or make() != one}
        return record if adapter.validate_python(values) == values else None

    return Annotated[instance, pydantic.AfterValidator(check)]


def settings_for_limits(cls: type) -> dict[str, Any]:
    """The part of a class's configuration that the limits of its fields depend on."""
    keys = (*_LIMITS_IN_CONFIG, "regex_engine", "use_enum_values")
    return {key: one for key, one in config_of(cls).items() if key in keys}


def is_limited_by(config: Mapping[str, Any], hint: Any) -> bool:
    """Whether a configuration limits the values of an annotation, outside of its records."""
    limited = [kind for key, kind in _LIMITS_IN_CONFIG.items() if key in config]
    return any(
        one in limited or (config.get("use_enum_values") and isinstance(one, type) and issubclass(one, Enum))
        for one in hints_within(hint)
    )


def hints_with_metadata(cls: type) -> dict[str, Any]:
    """The annotations of a record's fields, with the limits that pydantic reads from `field(metadata=...)`."""
    hints = dict(field_hints(cls))
    for name, field in getattr(cls, "__dataclass_fields__", {}).items():
        limits = {key: field.metadata[key] for key in _LIMITS_IN_METADATA if key in field.metadata}
        if limits and name in hints:
            hints[name] = Annotated[hints[name], import_module("pydantic").Field(**limits)]
    return hints


def inherited_limits(cls: type, config: Mapping[str, Any], outer: tuple[type, ...] = ()) -> dict[str, Any]:
    """The fields of a plain dataclass that have limits only inside one of pydantic's classes, which has *config*."""
    if cls in outer or not is_dataclass(cls) or is_pydantic_class(cls) or has_own_settings(cls):
        return {}
    found = {
        name: hint
        for name, hint in hints_with_metadata(cls).items()
        if hint is not field_hints(cls)[name]
        or is_limited_by(config, hint)
        or any(inherited_limits(one, config, (*outer, cls)) for one in records_named_in(hint))
    }
    leading_back = {name: hint for name, hint in field_hints(cls).items() if cls in hints_within(hint, is_deep=True)}
    return found and leading_back | found


def _is_opaque(hint: Any) -> bool:
    cls: Any = get_origin(hint)
    if cls is not Annotated and isinstance(cls, type) and not _has_records(cls):
        with suppress(TypeError, NameError, RuntimeError):
            return bool(Validator(hint, "")._built.core_schema["type"] == "is-instance")
    return False


def records_named_in(hint: Any) -> Iterator[type]:
    """The classes of the records in an annotation, but not those inside them."""
    for cls in (get_origin(one) or one for one in hints_within(hint)):
        if isinstance(cls, type) and (layout := layout_of(cls)) is not None and (layout.fields or layout.base is None):
            yield cls


def _has_records(hint: Any) -> bool:
    return any(records_named_in(hint))


def _name_of(check: Any) -> str:
    return (check if isinstance(check, type) else type(check)).__name__


@cache
def _is_plain_with_typed_dict(cls: type) -> bool:
    if is_pydantic_class(cls) or is_typed_dict(cls) or has_own_settings(cls):
        return False
    inside = (get_origin(one) or one for one in hints_within(cls, is_deep=True))
    return any(isinstance(one, type) and is_typed_dict(one) for one in inside)  # see `_typed_dict`


def has_own_settings(cls: type) -> bool:
    """Whether a plain dataclass has validators or settings for pydantic, other than `revalidate_instances`."""
    return is_configured(cls, besides="revalidate_instances")


def is_always_revalidated(cls: type) -> bool:
    """Whether a class wants its own code to run again whenever an instance is stored."""
    return config_of(cls).get("revalidate_instances") == "always"


def checks_in(hint: Any) -> Iterator[Any]:
    """The metadata and the pydantic types of an annotation, outside of its records."""
    for one in hints_within(hint):
        yield from (note for note in notes_of(one) if _name_of(note) != "FieldInfo")
        yield from [get_origin(one) or one] * is_pydantic_type(one)


def is_limit(check: Any) -> bool:
    """Whether a check is a declared limit or one of pydantic's types, and neither converts nor reads a clock."""
    cls = check if isinstance(check, type) else type(check)
    if cls.__module__.partition(".")[0] not in ("pydantic", "annotated_types") and hasattr(
        cls, "__get_pydantic_core_schema__"
    ):
        return False
    if cls.__name__ in (*CLOCKS, *_UNENFORCEABLE, "Json"):
        return False
    limits = import_module("annotated_types")
    is_metadata = isinstance(check, limits.BaseMetadata | limits.GroupedMetadata | limits.Predicate | limits.Not)
    return is_metadata or check is cls or cls.__name__ in _OTHER_LIMITS


def runs_code(check: Any) -> bool:
    """Whether a check may run the user's code, or read the clock."""
    return not is_limit(check) or _name_of(check) in ("Predicate", "Not")


def skipped_in(hint: Any) -> tuple[type, ...]:
    """The classes of the records that an annotation marks with `SkipValidation`. Its `Any` stands for all."""
    marked = [one for one in hints_within(hint) if "SkipValidation" in map(_name_of, (one, *notes_of(one)))]
    return tuple(cls for one in marked for cls in [*records_named_in(one)] or [object])


def nodes_of(part: Any) -> Iterator[Schema]:
    """Yield all nodes of a core schema, each after its own parts."""
    is_node = type(part) is dict and type(part.get("type")) is str
    if type(part) is dict:
        data = ("default", "metadata", "expected", "members", "config", "serialization") if is_node else ()
        yield from nodes_of([one for key, one in part.items() if key not in data])
    for one in part if type(part) in (list, tuple) else ():
        yield from nodes_of(one)
    yield from [part] * is_node
