"""Serializes pydantic's `ValidationError`. It has no `args`, and its text includes pydantic's version. So the errors
are sent as data, and the caller's pydantic formats them.

Replies are part of the state, and releases of pydantic disagree even on the types of errors. So an error names only a
violated limit, a missing field, or what the user's code has raised. Any other is just `invalid`.
"""

from __future__ import annotations

import sys
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from decimal import Decimal
from fractions import Fraction
from traceback import walk_tb
from typing import Any, Final, get_origin

from quorate.objects.values import codec
from quorate.objects.values.annotations import hints_within
from quorate.objects.values.display import as_json_value, as_text
from quorate.objects.values.records import is_root_model

Steps = Mapping[Any, bool]
"""The fields and keys that a place may name, each with whether it `is_opaque`. None stands for the whole input."""

STEPS: Final = "__quorate_steps__"
"""The attribute of a `ValidationError` with the `Steps` of its input."""
_INVALID: Final = "invalid", "The value does not fit its annotation"
_LIMITS: Final = (
    *("gt", "ge", "lt", "le", "multiple_of", "min_length", "max_length", "pattern"),
    *("max_digits", "decimal_places", "whole_digits", "expected_version"),
)
_KINDS: Final = (
    *("missing", "extra_forbidden", "finite_number", "timezone_aware", "timezone_naive"),
    *("date_past", "date_future", "datetime_past", "datetime_future", "predicate_failed"),
)
"""The types of errors that are kept although they have no limit."""
OWN_CUSTOM_ERRORS: Final = (
    *("base64_decode", "byte_size", "bytes_type", "color_error", "fraction_parsing", "import_error", "ip_any_", "ip_v"),
    *("not_operation_failed", "parent_does_not_exist", "path_", "pattern_", "payment_card_number_"),
    *("predicate_failed", "sequence_str", "value_error", "zoneinfo_str"),
)
"""How the types of the `PydanticCustomError`s begin that pydantic raises itself. Any other has the user's text."""


def is_validation_error(name: str, module: str) -> bool:
    """Whether *name* and *module* identify pydantic's `ValidationError`."""
    return name == "ValidationError" and module.startswith("pydantic_core")


def is_opaque(hint: Any) -> bool:
    """Whether releases differ in the types, places or limits of the errors for an annotation, outside of its models."""
    parts = hints_within(hint, is_deep=any(map(is_root_model, hints_within(hint))))  # no place names a `root`
    classes = (cls for one in parts if isinstance(cls := get_origin(one) or one, type))
    return any(cls in (Counter, Fraction, OrderedDict, deque) or tuple in cls.__mro__[1:] for cls in classes)


def validate(run: Callable[[], Any], given: Any, hint: Any, title: str) -> Any:
    """Let pydantic *run* on the value *given* for an annotation, and prepare its error for a reply."""
    try:
        return run()
    except (ValueError, TypeError, ArithmeticError) as error:
        if _is_crash(error):
            core = sys.modules["pydantic_core"]
            line = {"type": core.PydanticCustomError(*_INVALID), "input": given}
            raise core.ValidationError.from_exception_data(title, [line]) from None
        if is_validation_error(type(error).__name__, type(error).__module__):
            vars(error)[STEPS] = dict.fromkeys(_keys_in(given), False) | {None: is_opaque(hint)}
        raise


def _is_crash(error: Any) -> bool:
    """Whether pydantic has let the exception of a number's class escape, or would have before 2.14."""
    if not is_validation_error(type(error).__name__, type(error).__module__):
        return all(module.startswith(("pydantic", "fractions", __name__)) for module in _modules_in(error))
    for one in error.errors():
        if isinstance(step := one.get("ctx", {}).get("multiple_of"), Decimal):
            try:
                _ = Decimal(str(one["input"])) % step
            except ArithmeticError:
                return True
        if one["type"].startswith("fraction_") or (one["type"] == "decimal_type" and type(one["input"]) is list):
            return True
    return False


def _modules_in(error: BaseException) -> list[str]:
    return [str(frame.f_globals.get("__name__")) for frame, _ in walk_tb(error.__traceback__)]


def _keys_in(given: Any) -> set[Any]:
    keys, seen = set[Any](), set[int]()
    for one in (waiting := [given]):
        if isinstance(one, Mapping | list | tuple) and id(one) not in seen:
            seen.add(id(one))
            keys.update(one if isinstance(one, Mapping) else ())
            waiting += one.values() if isinstance(one, Mapping) else one
    return keys


def arguments_of(
    error: Any, sendable: Callable[[Any], Any], names: Steps | None, *, is_of_json: bool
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


def _without_wording(error: dict[str, Any], names: Steps, title: str) -> dict[str, Any]:
    """Keep the type, the fields, keys and indexes of the place, the limits, and what the user's code has raised."""
    kind, steps, context = error["type"], error["loc"], error.get("ctx", {})
    last = steps[-1:] if kind.startswith(("missing", "extra_forbidden", "unexpected_keyword")) else ()
    first = steps[:1] if title.isidentifier() and steps and str(steps[0]).isidentifier() else ()  # a field
    place = [step for step in steps if type(step) is int or step in first + last or step in names]
    kept = {name: context[name] for name in _LIMITS if name in context}
    if isinstance(cause := context.get("error"), BaseException) and (modules := _modules_in(cause)):
        kept |= {} if modules[0].startswith("pydantic") else {"error": cause}
    is_custom = "url" not in error and not kind.startswith(OWN_CUSTOM_ERRORS)
    is_users = is_custom or "error" in kept
    end = next((count for count, step in enumerate([None, *place]) if names.get(step)), None)
    is_known = (kept or kind in _KINDS) if end is None else kind == "missing"
    if (end is not None and place[end:]) or not (is_users or is_known):
        return {"type": _INVALID[0], "loc": place[:end], "input": None, "msg": _INVALID[1]}
    if is_custom:
        return error | {"loc": place, "input": None}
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
