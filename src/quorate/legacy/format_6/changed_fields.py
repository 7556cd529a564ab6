"""Runs the parts of a pydantic class's validation that apply to a record which exists already."""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import cached_property, partial
from typing import Any, Final

from quorate.legacy.format_6.validators import (
    Limit,
    Schema,
    Validator,
    build,
    fields_in,
    nodes_of,
    rewritten,
    without,
)
from quorate.objects.values.instances import EXTRA

CheckField = Callable[[str, Any, Callable[[Any], Any]], None]
Step = Callable[[Any, Any], object]
"""Judges a whole record. It gets the record, and the input from which a constructor would make it."""


class ChangedFields:
    """Validates single fields of one class. The validators of each see the other fields as they are."""

    def __init__(self, validator: Validator) -> None:
        validator.core  # noqa: B018 - it raises if the class cannot be enforced
        self._validator: Final = validator
        self._outer_validators: Final[dict[Any, Schema]] = {}
        self._schema: Final[Schema] = rewritten(validator.adjusted, self._for_instances)
        self._node: Final = next(one for one in nodes_of(self._schema) if one.get("cls") is validator.hint)
        self._built: Final[dict[frozenset[Limit], Any]] = {}
        self._check: CheckField

    def _for_instances(self, node: Schema) -> Schema:
        """Take out the model validators, as each record is checked by itself, and let parsers only give a verdict."""
        kind, inner = node["type"], node.get("schema", {})
        is_around_class = inner.get("type") in ("model", "dataclass") and "ref" not in inner
        if kind in ("function-after", "function-wrap") and is_around_class:
            if inner["cls"] is self._validator.hint:
                self._outer_validators[node["function"]["function"]] = node
            return inner | {key: node[key] for key in ("ref",) if key in node}  # type: ignore[no-any-return]
        if kind == "function-before":
            function = partial(_without_parsing, node["function"]["function"])
            return node | {"function": node["function"] | {"function": function}}
        return node

    @property
    def has_own_init(self) -> bool:
        """Whether the class has an `__init__`, which can only run together with all validators."""
        return bool(self._node.get("custom_init"))

    @cached_property
    def _schemas(self) -> dict[str, Schema]:
        node = inner = self._node
        if node.get("root_model"):
            return {"root": node["schema"]}
        while "schema" in inner:
            inner = inner["schema"]
        schemas = {name: field["schema"] for name, field in fields_in(node).items()}
        extras = {"type": "dict", "keys_schema": inner.get("extras_keys_schema", {"type": "any"})}
        return schemas | {EXTRA: extras | {"values_schema": inner.get("extras_schema", {"type": "any"})}}

    @cached_property
    def dependent(self) -> frozenset[str]:
        """The fields whose validators take `info`, and so may refuse a change of another field."""
        nodes = ((name, node) for name, schema in self._schemas.items() for node in nodes_of(schema))
        return frozenset(name for name, node in nodes if node["type"] == "with-info")

    def validate(self, values: dict[str, Any], check: CheckField, dropped: frozenset[Limit]) -> None:
        """Call `check(name, value, validate)` for each field, and raise the `ValidationError` of all."""
        if dropped not in self._built:
            self._built[dropped] = self._build(dropped)
        self._check = check
        self._built[dropped].validate_python(values)

    def _build(self, dropped: frozenset[Limit]) -> Any:
        wrapped = {
            name: {"type": "typed-dict-field", "required": False, "schema": self._wrapped(name, schema)}
            for name, schema in self._schemas.items()
        }
        config = self._node.get("config", {}) | {"title": self._validator.title}
        schema = {"type": "typed-dict", "fields": wrapped, "config": config, "extra_behavior": "ignore"}
        schema = self._schema | {"schema": schema} if self._schema["type"] == "definitions" else schema
        return build(without(dropped, schema), config)

    def _wrapped(self, name: str, schema: Schema) -> Schema:
        def run(value: Any, validate: Callable[[Any], Any]) -> Any:
            self._check(name, value, validate)
            return value

        return {"type": "function-wrap", "function": {"type": "no-info", "function": run}, "schema": schema}

    @cached_property
    def steps(self) -> Collection[Step]:
        """The model validators of the class, and its `model_post_init`."""
        inner, nodes = self._node["schema"], list(self._outer_validators.values())
        while inner["type"].startswith("function") and not self._node.get("root_model"):
            nodes.append(inner)
            inner = inner["schema"]
        steps = [_ModelValidator(node, self._validator.title) for node in nodes]
        has_hook = self._node["type"] == "model" and self._node.get("post_init")
        return [lambda made, _: made.model_post_init(None), *steps] if has_hook else steps


class _ModelValidator:
    """Runs one model validator. The record that exists stands in for the validation of the fields."""

    def __init__(self, node: Schema, title: str) -> None:
        inner = {"type": "function-plain", "function": {"type": "no-info", "function": lambda _: self._made}}
        self._core: Final = build(
            {"type": node["type"], "function": node["function"], "schema": inner}, {"title": title}
        )
        self._made: Any = None

    def __call__(self, made: Any, given: Any) -> None:
        self._made = made
        self._core.validate_python(given)


def _without_parsing(validator: Callable[..., Any], value: Any, *info: Any) -> Any:
    """The value has been parsed before, or was assigned in its final form. So the constraints apply to it as it is."""
    validator(value, *info)
    return value
