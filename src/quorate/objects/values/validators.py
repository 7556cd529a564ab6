"""Pydantic's own validators, adjusted for replicas. Pydantic is imported only for an annotation that involves it."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from datetime import date, datetime
from functools import cache, cached_property, partial
from importlib import import_module
from types import GenericAlias, MappingProxyType
from typing import Any, Final, get_args, get_origin

from quorate.objects.surroundings import current_surroundings
from quorate.objects.values.annotations import declares_check, hints_within, is_pydantic_class, notes_of
from quorate.objects.values.records import has_init_variables

Schema = dict[str, Any]

IN_STORED_RECORD: Final[Mapping[str, Any]] = MappingProxyType({})
"""The context of a validation in which `FutureDate` and its like have been judged before: an invoice that has fallen
due can still be changed. The user's validators see it too, so it is empty."""
_UNENFORCEABLE: Final = {
    **dict.fromkeys(("PathType", "ImportString"), "it depends on the files of each machine: check that in the client"),
    "Timezone": "pydantic ignores `Timezone`: use `AwareDatetime` or `NaiveDatetime`",
}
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
    def _built(self) -> Any:
        return _build(_rewritten(self.schema, self._adjusted), {"title": self.title})

    def _adjusted(self, node: Schema) -> Schema:
        if node["type"] == "generator":  # it would check the items only as the method takes them
            return node | {"type": "list"}
        if node["type"] == "typed-dict-field" and self._revalidates:  # a value has the names
            return {key: one for key, one in node.items() if key != "validation_alias"}
        if node["type"] not in ("model", "dataclass"):
            return _with_agreed_time(node)
        cls, is_told_more = node["cls"], is_pydantic_class(self.hint) or "generic_origin" in node
        is_plain = not (cls is self.hint or is_pydantic_class(cls) or has_init_variables(cls))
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

    def dump(self, value: Any) -> Any:
        """Return the input from which pydantic would make *value*, such as the text of a `Json` field."""
        return self._serializer.to_python(value, round_trip=True, exclude_unset=True, by_alias=False, warnings=False)

    @cached_property
    def _serializer(self) -> Any:
        return import_module("pydantic_core").SchemaSerializer(self.schema)


def _schema_of(hint: Any) -> Schema:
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
    return bool(_schema_of(hint)["type"] == "is-instance")


def _build(schema: Schema, config: Schema) -> Any:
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


def _rewritten(part: Any, adjust: Callable[[Schema], Schema]) -> Any:
    if type(part) in (list, tuple):
        return type(part)(_rewritten(one, adjust) for one in part)
    if type(part) is not dict:
        return part
    is_node = type(part.get("type")) is str
    copy = {key: one if is_node and key in _NO_SCHEMAS else _rewritten(one, adjust) for key, one in part.items()}
    return adjust(copy) if is_node else copy


def nodes_of(schema: Schema) -> list[Schema]:
    """Return a core schema and all those inside it, each after its own parts."""
    found: list[Schema] = []

    def note(node: Schema) -> Schema:
        found.append(node)
        return node

    _rewritten(schema, note)
    return found


def _with_agreed_time(node: Schema) -> Schema:
    """`FutureDate` and its like read the machine's clock in compiled code."""
    if "now_op" not in node:
        return node
    inner = {key: one for key, one in node.items() if key not in ("now_op", "ref")}
    after = import_module("pydantic_core").core_schema.with_info_after_validator_function
    return after(partial(_compare_with_now, node["type"], node["now_op"]), inner, ref=node.get("ref"))  # type: ignore[no-any-return]


def _compare_with_now(kind: str, tense: str, value: date, info: Any) -> date:
    if info.context is IN_STORED_RECORD:
        return value
    running = current_surroundings()
    now = datetime.now().astimezone() if running is None else running.now()
    present = now.date() if not isinstance(value, datetime) else now if value.tzinfo else now.replace(tzinfo=None)
    if not (value > present if tense == "future" else value < present):
        raise import_module("pydantic_core").PydanticKnownError(f"{kind}_{tense}")
    return value


def _own_nodes(cls: Any) -> list[Schema]:
    with suppress(TypeError, NameError, RuntimeError):  # it is abstract, or its annotations cannot be resolved
        return nodes_of(dict(cls.__pydantic_core_schema__))
    return []


def checks_more_than_types(cls: type) -> bool:
    """Whether a pydantic class has a constraint or a validator."""
    options = (pair for node in _own_nodes(cls) for pair in (*node.items(), *node.get("config", {}).items()))
    return any(key not in _OF_TYPES and value is not False for key, value in options)


@cache
def use_agreed_time(cls: Any) -> None:
    """Let a pydantic class compare with the agreed time also when a method makes an instance."""
    nodes = _own_nodes(cls)
    if any("now_op" in node for node in nodes):
        config: Schema = next((node["config"] for node in nodes if node.get("cls") is cls), {})
        cls.__pydantic_validator__ = _build(_rewritten(dict(cls.__pydantic_core_schema__), _with_agreed_time), config)
