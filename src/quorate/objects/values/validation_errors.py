"""Serializes pydantic's `ValidationError`. It has no `args`, and its text includes pydantic's version. So the errors
are sent as data, and the caller's pydantic formats them."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from quorate.objects.values import codec
from quorate.objects.values.display import as_json_value, as_text


def is_validation_error(name: str, module: str) -> bool:
    """Whether *name* and *module* identify pydantic's `ValidationError`."""
    return name == "ValidationError" and module.startswith("pydantic_core")


def arguments_of(error: Any, sendable: Callable[[Any], Any], *, is_of_json: bool) -> tuple[str, list[Any]]:
    """Return the title, and each error's type, location, input, context and any custom message. Indexes into a set
    differ between replicas, so all indexes are masked and the order is fixed, unless the input was JSON."""
    errors = []
    for one in error.errors():
        place = tuple("*" if type(step) is int and not is_of_json else sendable(step) for step in one["loc"])
        context = {name: _in_context(value, sendable) for name, value in one.get("ctx", {}).items()}
        message = None if "url" in one else sendable(one["msg"])
        errors.append((one["type"], place, sendable(one["input"]), context, message))
    return error.title, sorted(errors, key=codec.write) if any("*" in one[1] for one in errors) else errors


def _in_context(value: Any, sendable: Callable[[Any], Any]) -> Any:
    return sendable(str(value) if isinstance(value, BaseException) else value)


def list_errors(path: str, errors: list[Any]) -> list[dict[str, Any]]:
    """Describe the errors of the model at *path* as JSON, without their input, which may be secret."""
    return [
        {
            "place": path + "".join(f"[{step}]" if step == "*" or type(step) is int else f".{step}" for step in place),
            "message": message or ", ".join([kind, *(f"{name}: {as_text(one)}" for name, one in context.items())]),
            "type": kind,
            "context": as_json_value(context),
        }
        for kind, place, _, context, message in errors
    ]


def validation_error(title: str, errors: list[Any]) -> Exception | None:
    """Rebuild a `ValidationError`, or return None if pydantic is not imported."""
    core = sys.modules.get("pydantic_core")
    if core is None:
        return None
    lines = []
    for kind, place, given, context, message in errors:
        line = {"type": core.PydanticCustomError(kind, message or kind, context), "loc": place, "input": given}
        with suppress(KeyError, TypeError):  # this pydantic may not know the type
            core.PydanticKnownError(kind, context or None)
            line |= {"type": kind, "ctx": context}
        lines.append(line)
    error: Exception = core.ValidationError.from_exception_data(title, lines)
    return error
