"""Runs the parts of a pydantic class's validation that apply to a record which exists already."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dis import opmap
from functools import cached_property, partial
from types import CodeType, TracebackType
from typing import Any, Final

from quorate.objects.values.records import init_variables_of
from quorate.objects.values.validators import Limit, Schema, Validator, build, fields_in, nodes_of, rewritten, without

OF_ANOTHER_FORM: Final = (TypeError, AttributeError, LookupError)
"""What code raises when it expects input, such as text, and gets what it has made of it. But a check may also refuse a
value with them."""

CheckField = Callable[[str, Any, Callable[[Any], Any]], None]


def _own_steps_of(error: BaseException) -> list[TracebackType]:
    steps, step = [], error.__traceback__
    while step is not None:
        if not str(step.tb_frame.f_globals.get("__name__")).startswith(("quorate.objects.", "pydantic")):
            steps.append(step)
        step = step.tb_next
    return steps


def origin_of(error: BaseException) -> tuple[type, tuple[tuple[CodeType, int], ...]]:
    """What two runs of a check have in common if they fail in the same way."""
    return type(error), tuple((one.tb_frame.f_code, one.tb_lineno) for one in _own_steps_of(error))


def is_accidental(error: BaseException) -> bool:
    """Whether a check has stumbled over a value's type. Not so if a lookup or a `raise` in its module refuses it."""
    if not isinstance(error, TypeError | AttributeError):
        return False
    if not (steps := _own_steps_of(error)) or steps[-1].tb_frame.f_globals is not steps[0].tb_frame.f_globals:
        return True
    return steps[-1].tb_frame.f_code.co_code[steps[-1].tb_lasti] != opmap["RAISE_VARARGS"]


class _Unknown:
    """Stands for an `InitVar`, which is not stored. Any use of it raises."""

    __bool__ = __eq__ = __hash__ = None  # type: ignore[assignment]


def run_without_init_variables(post_init: Callable[..., object], made: Any) -> None:
    """Run a dataclass's hook until it needs an `InitVar`."""
    try:
        post_init(made, *(_Unknown() for _ in init_variables_of(type(made))))
    except (TypeError, AttributeError) as error:
        if not is_accidental(error):
            raise


class ChangedFields:
    """Validates single fields of one class. The validators of each see the other fields as they are."""

    def __init__(self, validator: Validator) -> None:
        validator.core  # noqa: B018 - it raises if the class cannot be enforced
        self._validator: Final = validator
        self._own_steps: Final[dict[Any, Schema]] = {}
        self._schema: Final[Schema] = rewritten(validator.adjusted, self._for_instances)
        self._node: Final = next(one for one in nodes_of(self._schema) if one.get("cls") is validator.hint)
        self._built: Final[dict[frozenset[Limit], Any]] = {}
        self._check: CheckField
        self._doubts: list[Exception]

    def _for_instances(self, node: Schema) -> Schema:
        """Take out the model validators, as each record is checked by itself, and let parsers only give a verdict."""
        kind, inner = node["type"], node.get("schema", {})
        is_around_class = inner.get("type") in ("model", "dataclass") and "ref" not in inner
        if kind in ("function-after", "function-wrap") and is_around_class:
            if inner["cls"] is self._validator.hint:
                self._own_steps[node["function"]["function"]] = node
            return inner | {key: node[key] for key in ("ref",) if key in node}  # type: ignore[no-any-return]
        is_parser = kind in ("function-before", "function-wrap", "function-plain")
        if is_parser or (kind == "function-after" and node["function"]["type"] == "with-info"):  # it has no context
            function = partial(self._parse, kind, node["function"]["function"])
            return node | {"function": node["function"] | {"function": function}}
        return node

    @cached_property
    def judges_input(self) -> bool:
        """Whether some check needs all of the input, and so can only run as a part of the whole constructor."""
        node, inner = self._node, self._node["schema"]
        has_code = node.get("custom_init") or (inner["type"].startswith("function") and not node.get("root_model"))
        return bool(
            has_code
            or "extras_schema" in inner
            or any(one["type"] == "function-wrap" for one in self._own_steps.values())
            or any(one["type"] == "with-info" for one in nodes_of(self._validator.schema))
        )

    def validate(
        self, values: dict[str, Any], check: CheckField, dropped: frozenset[Limit], doubts: list[Exception]
    ) -> None:
        """Call `check(name, value, validate)` for each field, and raise the `ValidationError` of all. *doubts* gets the
        errors by which a parser may have refused a value, or only its form."""
        if dropped not in self._built:
            self._built[dropped] = self._build(dropped)
        self._check, self._doubts = check, doubts
        self._built[dropped].validate_python(values)

    def _build(self, dropped: frozenset[Limit]) -> Any:
        node = self._node
        fields = {"root": node} if node.get("root_model") else fields_in(node)
        wrapped = {
            name: {"type": "typed-dict-field", "required": False, "schema": self._wrapped(name, field["schema"])}
            for name, field in fields.items()
        }
        config = node.get("config", {}) | {"title": self._validator.title}
        schema = {"type": "typed-dict", "fields": wrapped, "config": config, "extra_behavior": "ignore"}
        schema = self._schema | {"schema": schema} if self._schema["type"] == "definitions" else schema
        return build(without(dropped, schema), config)

    def _wrapped(self, name: str, schema: Schema) -> Schema:
        def run(value: Any, validate: Callable[[Any], Any]) -> Any:
            self._check(name, value, validate)
            return value

        return {"type": "function-wrap", "function": {"type": "no-info", "function": run}, "schema": schema}

    @cached_property
    def steps(self) -> Collection[Callable[[Any], object]]:
        """The `model_post_init` of the class, and its model validators with `mode="after"`."""
        after = (one for one in self._own_steps.values() if one["type"] == "function-after")
        alone = ({"type": one["type"], "function": one["function"], "schema": {"type": "any"}} for one in after)
        steps = [build(one, {"title": self._validator.title}).validate_python for one in alone]
        has_hook = self._node["type"] == "model" and self._node.get("post_init")
        return [lambda made: made.model_post_init(None), *steps] if has_hook else steps

    def _parse(self, kind: str, function: Callable[..., Any], value: Any, *others: Any) -> Any:
        """The value has been parsed before, or was assigned in its final form. So the constraints apply to it."""
        try:
            made = function(value, *others)
        except OF_ANOTHER_FORM as error:
            self._doubts += [] if is_accidental(error) else [error]
            return others[0](value) if kind == "function-wrap" else value
        return value if kind == "function-before" else made
