"""Serializes pydantic's `ValidationError`. It has no `args`, and its text includes pydantic's version. So the errors
are sent as data, and the caller's pydantic formats them."""

from __future__ import annotations

import sys
from collections.abc import Callable, Container, Iterable, Mapping
from contextlib import suppress
from traceback import walk_tb
from typing import Any, Final

from quorate.objects.values import codec
from quorate.objects.values.display import as_json_value, as_text

KEYS: Final = "__quorate_keys__"
"""The attribute of a `ValidationError` with the keys of the dictionaries in its input."""
_LIMITS: Final = (
    *("gt", "ge", "lt", "le", "multiple_of", "min_length", "max_length", "pattern"),
    *("max_digits", "decimal_places", "whole_digits", "expected_version"),
)
OWN_CUSTOM_ERRORS: Final = (
    *("base64_decode", "byte_size", "bytes_type", "color_error", "fraction_parsing", "import_error", "ip_any_", "ip_v"),
    *("not_operation_failed", "parent_does_not_exist", "path_", "pattern_", "payment_card_number_"),
    *("predicate_failed", "sequence_str", "value_error", "zoneinfo_str"),
)
"""How the types of the `PydanticCustomError`s begin that pydantic raises itself. Any other has the user's text."""


def is_validation_error(name: str, module: str) -> bool:
    """Whether *name* and *module* identify pydantic's `ValidationError`."""
    return name == "ValidationError" and module.startswith("pydantic_core")


def note_input(error: BaseException, given: Any) -> None:
    """Let the places in a `ValidationError` keep the keys of its input."""
    if is_validation_error(type(error).__name__, type(error).__module__):
        keys, seen = set[Any](), set[int]()
        for one in (waiting := [given]):
            if isinstance(one, Mapping | list | tuple) and id(one) not in seen:
                seen.add(id(one))
                keys.update(one if isinstance(one, Mapping) else ())
                waiting += one.values() if isinstance(one, Mapping) else one
        vars(error)[KEYS] = keys


def arguments_of(
    error: Any, sendable: Callable[[Any], Any], names: Iterable[Container[str]] | None, *, is_of_json: bool
) -> tuple[str, list[Any]]:
    """Return the title, and each error's type, location, input, context and any custom message. Indexes into a set
    differ between replicas, so all indexes are masked and the order is fixed, unless the input was JSON.

    Given the *names* of fields and keys, it leaves out all that depends on the release of pydantic."""
    errors, found = [], error.errors()
    for one in found if names is None else (_without_wording(one, names, error.title) for one in found):
        place = tuple("*" if type(step) is int and not is_of_json else sendable(step) for step in one["loc"])
        context = {name: _in_context(value, sendable) for name, value in one.get("ctx", {}).items()}
        message = None if "url" in one else sendable(one["msg"])
        errors.append((one["type"], place, sendable(one["input"]), context, message))
    if names is None:
        return error.title, sorted(errors, key=codec.write) if any("*" in one[1] for one in errors) else errors
    # Pydantic describes an annotation in lower case, as in `list[constrained-int]`.
    is_name = error.title[:1].isupper() or (error.title.isidentifier() and found and found[0]["loc"])
    ordered = {(*map(_order_of, one[1]), (-1, one[0]), (-1, codec.write(one))): one for one in errors}
    return error.title if is_name else "value", [ordered[key] for key in sorted(ordered)]


def _order_of(step: str | int) -> tuple[bool, str | int]:
    return type(step) is str, step


def _without_wording(error: dict[str, Any], names: Iterable[Container[str]], title: str) -> dict[str, Any]:
    """Keep the type, the fields, keys and indexes of the place, the limits, and what the user's code has raised."""
    kind, steps, context = error["type"], error["loc"], error.get("ctx", {})
    last = steps[-1:] if kind.startswith(("missing", "extra_forbidden", "unexpected_keyword")) else ()
    first = steps[:1] if title.isidentifier() and steps and str(steps[0]).isidentifier() else ()  # a field
    place = [step for step in steps if type(step) is int or step in first + last or any(step in each for each in names)]
    if "url" not in error and not kind.startswith(OWN_CUSTOM_ERRORS):
        return error | {"loc": place, "input": None}
    kept = {name: context[name] for name in _LIMITS if name in context}
    if isinstance(cause := context.get("error"), BaseException):
        modules = [str(frame.f_globals.get("__name__")) for frame, _ in walk_tb(cause.__traceback__)]
        kept |= {"error": cause} if modules and not modules[0].startswith("pydantic") else {}
    return {"type": kind, "loc": place, "input": None, "ctx": kept, "url": ""}


def _describe(kind: str, context: dict[str, Any]) -> str:
    return ", ".join([kind, *(f"{name}: {as_text(one)}" for name, one in context.items())])


def _in_context(value: Any, sendable: Callable[[Any], Any]) -> Any:
    return sendable(str(value) if isinstance(value, BaseException) else value)


def list_errors(path: str, errors: list[Any]) -> list[dict[str, Any]]:
    """Describe the errors of the model at *path* as JSON, without their input, which may be secret."""
    return [
        {
            "place": path + "".join(f"[{step}]" if step == "*" or type(step) is int else f".{step}" for step in place),
            "message": message or _describe(kind, context),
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
        line = {
            "type": core.PydanticCustomError(kind, message or _describe(kind, context), context),
            "loc": place,
            "input": given,
        }
        with suppress(KeyError, TypeError):  # this pydantic may not know the type
            core.PydanticKnownError(kind, context or None)
            line |= {"type": kind, "ctx": context}
        lines.append(line)
    error: Exception = core.ValidationError.from_exception_data(title, lines, hide_input=True)
    return error
