"""Pydantic's own validators, adjusted for replicas. Pydantic is imported only for an annotation that involves it."""

from __future__ import annotations

import sys
import warnings
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from datetime import date, datetime
from functools import cached_property, lru_cache, partial
from importlib import import_module
from types import GenericAlias, UnionType
from typing import Annotated, Any, Final, Union, get_args, get_origin

from quorate import features
from quorate.objects.call_context import current_call_context, has_feature
from quorate.objects.validation.releases import release_problem
from quorate.objects.values.annotations import declares_check, hints_within, is_pydantic_class, notes_of
from quorate.objects.values.records import init_variables_of

Schema = dict[str, Any]

Limit = tuple[str, int | None]
"""The key of a constraint in a schema or an error, with its value if that is a length."""

_LIMITS: Final = frozenset({"gt", "ge", "lt", "le", "min_length", "max_length", "multiple_of", "pattern"})
_READ_AS: Final = {
    ("collections", "defaultdict"): dict,
    ("quorate.objects.containers.map", "Map"): dict,
    ("quorate.objects.containers.sorted_map", "SortedMap"): dict,
    ("quorate.objects.containers.log", "Log"): list,
}
"""Generic classes whose items pydantic checks only as those of another class."""
_UNENFORCEABLE: Final = {
    **dict.fromkeys(("PathType", "ImportString"), "it depends on the files of each machine: check that in the client"),
    "Timezone": "pydantic ignores `Timezone`: use `AwareDatetime` or `NaiveDatetime`",
}
_KEEP_VALIDATORS: Final = (
    ("pydantic.type_adapter", "TypeAdapter", "validator"),
    ("pydantic._internal._validate_call", "ValidateCallWrapper", "__pydantic_validator__"),
)
_NO_SCHEMAS: Final = frozenset({"default", "metadata", "expected", "members", "config", "serialization"})
_OF_TYPES: Final = frozenset({
    *("type", "ref", "schema", "schema_ref", "definitions", "cls", "generic_origin", "fields", "computed_fields"),
    *("items_schema", "keys_schema", "values_schema", "choices", "sub_type", "microseconds_precision", "root_model"),
    *("title", "model_name", "default_factory", "validation_alias", "serialization_alias", "serialization_exclude"),
    *("extra_fields_behavior", "validate_by_name", "validate_by_alias", *_NO_SCHEMAS),
})  # fmt: skip
"""The keys of a core schema that check nothing beyond types."""


class Validator:
    """Validates the values of one annotation. Errors have *title*. It *revalidates* the plain dataclasses whose own
    annotations do not tell all: generic ones, and those in a pydantic class."""

    def __init__(self, hint: Any, title: str, *, revalidates: bool = False) -> None:
        self.hint: Final = hint
        self.title: Final = title
        self._revalidates = revalidates
        self._relaxed: Final[dict[frozenset[Limit], Any]] = {}

    @cached_property
    def problem(self) -> str:
        """Why the annotation cannot be enforced, or ""."""
        parts = list(hints_within(self.hint, is_deep=True))
        for one in (*parts, *(type(note) for part in parts for note in notes_of(part))):
            if isinstance(one, type) and one.__name__ in _UNENFORCEABLE:
                return _UNENFORCEABLE[one.__name__]
        try:
            _ = self._built
            for one in (one for one in parts if isinstance(get_origin(one), type) and get_args(one)):
                if any(map(declares_check, get_args(one))) and _is_opaque(one):
                    return f"pydantic does not look into a `{one.__name__}`: use a list, a dict or a dataclass"
        except ImportError:
            return "that needs pydantic: install it"
        except (TypeError, NameError, ValueError, RuntimeError, import_module("pydantic_core").SchemaError):
            return "pydantic refuses it: see what `pydantic.TypeAdapter` says of it"
        return ""

    @cached_property
    def schema(self) -> Schema:
        """Pydantic's core schema."""
        return _schema_of(self.hint)

    @cached_property
    def adjusted(self) -> Schema:
        """The schema that replicas use."""
        return dict(rewritten(self.schema, self._adjusted))

    @cached_property
    def _built(self) -> Any:
        return build(self.adjusted, {"title": self.title})

    def without(self, dropped: frozenset[Limit]) -> Any:
        """Return `core` without some of its limits."""
        if dropped not in self._relaxed:
            self._relaxed[dropped] = (
                build(without(dropped, self.adjusted), {"title": self.title}) if dropped else self.core
            )
        return self._relaxed[dropped]

    def _adjusted(self, node: Schema) -> Schema:
        if node["type"] == "generator":  # it would check the items only as the method takes them
            return node | {"type": "list"}
        if node["type"] == "typed-dict-field" and self._revalidates:  # a value has the names
            return {key: one for key, one in node.items() if key != "validation_alias"}
        if node["type"] not in ("model", "dataclass"):
            return with_agreed_time(node)
        cls, is_told_more = node["cls"], is_pydantic_class(self.hint) or "generic_origin" in node
        is_plain = not (cls is self.hint or is_pydantic_class(cls) or init_variables_of(cls))
        if self._revalidates and is_plain and is_told_more:
            return node | {"revalidate_instances": "always", "post_init": False}
        return node | {"revalidate_instances": "never"}  # an instance is checked by itself

    @cached_property
    def core(self) -> Any:
        """Pydantic's `SchemaValidator`. Raises TypeError if there is a `problem`."""
        if self.problem:
            raise TypeError(f"the annotation of {self.title} cannot be enforced, as {self.problem}")
        return self._built

    @cached_property
    def runs_no_code(self) -> bool:
        """Whether validating runs no function in Python, and so changes nothing."""
        kinds = ("function", "model", "dataclass", "call")
        return not self.problem and not any(node["type"].startswith(kinds) for node in nodes_of(self.schema))

    def takes_instances_of(self, cls: type) -> bool:
        """Whether this validator cannot make a record of this class from its fields."""
        return False

    def dump(self, value: Any) -> Any:
        """Return the input from which pydantic would make *value*, such as the text of a `Json` field."""
        return self._serializer.to_python(value, round_trip=True, exclude_unset=True, by_alias=False, warnings=False)

    @cached_property
    def _serializer(self) -> Any:
        return import_module("pydantic_core").SchemaSerializer(self.schema)


def _schema_of(hint: Any) -> Schema:
    if not any(_read_as(one) for one in hints_within(hint)):
        return _generated(hint)
    with suppress(TypeError, RuntimeError):  # pydantic knows a `defaultdict` only if it can guess the factory
        if all(get_origin(one) is defaultdict for one in hints_within(hint) if _read_as(one)):
            return _generated(hint)
    return _generated(_with_known_classes(hint))


def _read_as(hint: Any) -> type | None:
    cls = get_origin(hint)
    return _READ_AS.get((cls.__module__, cls.__name__)) if isinstance(cls, type) else None


def _with_known_classes(hint: Any) -> Any:
    cls, parts = get_origin(hint), get_args(hint)
    if not parts or not any(_read_as(one) for one in hints_within(hint)):
        return hint
    if cls is Annotated:
        return Annotated[(_with_known_classes(parts[0]), *parts[1:])]
    parts = tuple(map(_with_known_classes, parts))
    if (known := _read_as(hint)) is None:
        return (Union if cls is UnionType else cls)[parts]

    def make(items: Any) -> Any:
        return defaultdict(None, items) if cls is defaultdict else cls(items)

    return Annotated[GenericAlias(known, parts), import_module("pydantic").AfterValidator(make)]


def _generated(hint: Any) -> Schema:
    pydantic = import_module("pydantic")
    # Replicas may run different Pythons, and before 3.12 pydantic would refuse the `TypedDict` of `typing`.
    with _replaced(import_module("pydantic._internal._generate_schema"), "_SUPPORTS_TYPEDDICT", True):
        with warnings.catch_warnings(action="ignore"):  # of a `Field` outside of a model
            # In a list, since a class may not be given a configuration.
            adapter = pydantic.TypeAdapter(GenericAlias(list, (hint,)), config={"arbitrary_types_allowed": True})
        outer = dict(adapter.core_schema)
    schema: Schema = outer.get("schema", outer).get("items_schema", {"type": "any"})
    return outer | {"schema": schema} if outer["type"] == "definitions" else schema


def _is_opaque(hint: Any) -> bool:
    # If pydantic fails, it has looked at the arguments, which may need the alias around them.
    with suppress(TypeError, NameError, RuntimeError):
        return get_origin(hint) is not Annotated and _schema_of(hint)["type"] == "is-instance"
    return False


def limits_in(options: Mapping[str, Any]) -> frozenset[Limit]:
    """The limits in a node of a schema, or in the context of an error."""
    return frozenset((key, options[key] if key.endswith("length") else None) for key in _LIMITS.intersection(options))


def without(dropped: frozenset[Limit], schema: Schema) -> Schema:
    """Return a schema without some limits."""

    def relax(node: Schema) -> Schema:
        keys = {key for key, _ in limits_in(node) & dropped}
        return {key: one for key, one in node.items() if key not in keys}

    return dict(rewritten(schema, relax))


def fields_in(node: Schema) -> dict[str, Schema]:
    """The fields in the schema of a model, a dataclass or a `TypedDict`. A root model has none."""
    inner = node
    while "schema" in inner:
        inner = inner["schema"]
    fields = {} if node.get("root_model") else inner.get("fields", {})
    return fields if type(fields) is dict else {one["name"]: one for one in fields}


def build(schema: Schema, config: Schema) -> Any:
    """Return pydantic's `SchemaValidator` for exactly this schema."""
    with ExitStack() as stack:  # for a complete class, pydantic would use that class's validator, and not the schema
        for cls in {node["cls"] for node in nodes_of(schema) if is_pydantic_class(node.get("cls"))}:
            stack.enter_context(_replaced(cls, "__pydantic_complete__", False))
        return import_module("pydantic_core").SchemaValidator(schema, config)


@contextmanager
def _replaced(holder: Any, name: str, value: Any) -> Iterator[None]:
    before = getattr(holder, name, None)
    setattr(holder, name, value)
    try:
        yield
    finally:
        setattr(holder, name, before)


def rewritten(part: Any, adjust: Callable[[Schema], Schema]) -> Any:
    """Copy a schema, and *adjust* each node after its parts."""
    if type(part) in (list, tuple):
        return type(part)(rewritten(one, adjust) for one in part)
    if type(part) is not dict:
        return part
    is_node = type(part.get("type")) is str
    copy = {key: one if is_node and key in _NO_SCHEMAS else rewritten(one, adjust) for key, one in part.items()}
    return adjust(copy) if is_node else copy


def nodes_of(schema: Schema) -> list[Schema]:
    """Return a core schema and all those inside it, each after its own parts."""
    found: list[Schema] = []

    def note(node: Schema) -> Schema:
        found.append(node)
        return node

    rewritten(schema, note)
    return found


def with_agreed_time(node: Schema) -> Schema:
    """`FutureDate` and its like read the machine's clock in compiled code."""
    if "now_op" not in node:
        return node
    inner = {key: one for key, one in node.items() if key not in ("now_op", "ref")}
    after = import_module("pydantic_core").core_schema.no_info_after_validator_function
    return after(partial(_compare_with_now, node["type"], node["now_op"]), inner, ref=node.get("ref"))  # type: ignore[no-any-return]


def _compare_with_now(kind: str, tense: str, value: date) -> date:
    running = current_call_context()
    now = datetime.now().astimezone() if running is None else running.now()
    present = now.date() if not isinstance(value, datetime) else now if value.tzinfo else now.replace(tzinfo=None)
    if not (value > present if tense == "future" else value < present):
        raise import_module("pydantic_core").PydanticKnownError(f"{kind}_{tense}")
    return value


class _AgreedValidator:
    """Replaces the attribute in which pydantic keeps a validator. Inside a method, that compares with the agreed time.

    The choice is made at each use, so it does not matter when or where the validator was built.
    """

    def __init__(self, name: str, slot: Any) -> None:
        self._name, self._slot = name, slot

    def __set__(self, holder: Any, validator: Any) -> None:
        if self._slot:
            self._slot.__set__(holder, validator)
        else:
            vars(holder)[self._name] = validator

    def __get__(self, holder: Any, _: type) -> Any:
        if holder is None:
            return self
        validator = self._slot.__get__(holder) if self._slot else vars(holder)[self._name]
        is_agreed = current_call_context() is not None and has_feature(features.DECLARED_CHECKS)
        return _agreed_variant(validator) if is_agreed and not has_feature(features.PLAIN_RECORDS) else validator


@lru_cache(maxsize=1024)
def _agreed_variant(validator: Any) -> Any:
    core = getattr(validator, "_schema_validator", validator)  # a plugin wraps it
    if not isinstance(core, import_module("pydantic_core").SchemaValidator):  # it is not built yet
        return validator
    schema, config, *_ = core.__reduce__()[1]
    has_clock = any("now_op" in node for node in nodes_of(schema))
    return build(rewritten(schema, with_agreed_time), config) if has_clock else validator


def agree_on_time_in_adapters() -> None:
    """Let `TypeAdapter` and `validate_call` compare with the agreed time, if pydantic is in use."""
    for module, cls, name in _KEEP_VALIDATORS if "pydantic" in sys.modules and not release_problem() else ():
        holder = getattr(import_module(module), cls)
        if not isinstance(slot := vars(holder).get(name), _AgreedValidator):
            setattr(holder, name, _AgreedValidator(name, slot))


def own_nodes(cls: Any) -> list[Schema]:
    """The nodes of a pydantic class's own schema."""
    with suppress(TypeError, NameError, RuntimeError):  # it is abstract, or its annotations cannot be resolved
        return nodes_of(dict(cls.__pydantic_core_schema__))
    return []


def checks_more_than_types(cls: type) -> bool:
    """Whether a pydantic class has a constraint or a validator."""
    options = (pair for node in own_nodes(cls) for pair in (*node.items(), *node.get("config", {}).items()))
    return any(key not in _OF_TYPES and value is not False for key, value in options)


def replace_validator(cls: Any, adjust: Callable[[Schema], Schema]) -> None:
    """Let a pydantic class make its instances with an adjusted schema."""
    config: Schema = next((node["config"] for node in own_nodes(cls) if node.get("cls") is cls), {})
    cls.__pydantic_validator__ = build(rewritten(dict(cls.__pydantic_core_schema__), adjust), config)
