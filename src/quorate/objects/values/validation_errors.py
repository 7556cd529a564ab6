"""How pydantic's `ValidationError` travels. It has no `args`, and its text names the version of pydantic. So its errors
travel as data, and the caller's pydantic puts them into words."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from quorate.objects.values import codec


def is_validation_error(name: str, module: str) -> bool:
    """Whether *name* and *module* identify pydantic's `ValidationError`."""
    return name == "ValidationError" and module.startswith("pydantic_core")


def arguments_of(error: Any, sendable: Callable[[Any], Any]) -> tuple[str, list[Any]]:
    """The title, and the type, place, input and context of each error, with its message if a validator has made it up.

    A position may be that in a set, which differs from replica to replica. So none is named, and the order is fixed."""
    errors = []
    for one in error.errors():
        place = tuple("*" if type(step) is int else sendable(step) for step in one["loc"])
        context = {name: _in_context(value, sendable) for name, value in one.get("ctx", {}).items()}
        message = None if "url" in one else sendable(one["msg"])
        errors.append((one["type"], place, sendable(one["input"]), context, message))
    return error.title, sorted(errors, key=codec.write) if any("*" in one[1] for one in errors) else errors


def _in_context(value: Any, sendable: Callable[[Any], Any]) -> Any:
    return sendable(str(value) if isinstance(value, BaseException) else value)


def validation_error(title: str, errors: list[Any]) -> Exception | None:
    """The exception of these arguments; None if this program has not imported pydantic."""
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
