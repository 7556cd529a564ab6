"""Serialization of a method's exception, with its class, arguments and attributes."""

from __future__ import annotations

import builtins
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from typing import Any, Final

import msgspec

from quorate.errors import MethodFailed
from quorate.objects.json.from_json import PLACE
from quorate.objects.values import codec
from quorate.objects.values.display import as_json_value
from quorate.objects.values.hints import type_of
from quorate.objects.values.instances import Parts, layout_of
from quorate.objects.values.messages import equal_everywhere
from quorate.objects.values.records import field_annotations
from quorate.objects.values.scopes import CollectingScope, Scope
from quorate.objects.values.validation_errors import STEPS, Steps, arguments_of, is_validation_error, validation_error

ORIGIN: Final = "__quorate_origin__"
"""The attribute that says which step of a JSON call raised an exception (`objects.engine.json_calls`)."""
HIDES_EXCLUDED: Final = "__quorate_hides_excluded__"
"""The attribute that marks an exception whose models are sent without their fields with `exclude=True`."""


def write_exception(error: Exception, field_names: Callable[[], Steps] | None = None) -> bytes:
    """Encode an exception. A part that cannot be serialized is replaced by the name of its type. With *field_names*,
    which state format 7 has, pydantic's errors lose its wording."""
    layout: Any = layout_of(type(error))
    hides_excluded = vars(error).pop(HIDES_EXCLUDED, False)
    keys = vars(error).pop(STEPS, {})
    name, module, attributes, ((made_from, arguments),) = layout.take_apart(error)
    for mark in (ORIGIN, PLACE):  # a module may raise the same instance again
        vars(error).pop(mark, None)
    sendable = partial(_sendable, error=error)
    attributes = {name: sendable(value) for name, value in (attributes or {}).items()}
    if is_validation_error(name, module):
        names = None if field_names is None else {**keys, **field_names()}
        arguments = arguments_of(error, sendable, names, is_of_json=PLACE in attributes)
    base = tuple(map(sendable, made_from)), tuple(map(sendable, arguments))
    if hides_excluded:
        hints = field_annotations(type(error))
        attributes = {name: _public(value, hints.get(name, Any)) for name, value in attributes.items()}
        base = tuple(map(_public, base[0])), tuple(map(_public, base[1]))
    return codec.write((name, module, attributes, base, layout.base.__name__))


def _public(value: Any, hint: Any = Any) -> Any:
    """Convert a value that has records like a result. The caller could not, as it lacks their classes."""
    written = codec.write(value, scope := CollectingScope())
    if not scope.classes and hint is Any:
        return value
    return as_json_value(codec.read(written, Scope()), type_of(hint), classes=scope.classes)


def _sendable(value: Any, error: Exception) -> Any:
    if type(value) is str:
        return equal_everywhere(value, error)
    if type(value) is list and all(type(one) is str for one in value):  # as `__notes__`
        return [equal_everywhere(one, error) for one in value]
    if type(value) is list and all(type(one) is type for one in value):  # as the exceptions of `decimal` have
        return [one.__name__ for one in value]
    try:
        codec.write([[[value]]])  # at its eventual nesting depth
    except TypeError:
        return f"<{type(value).__name__}>"
    return value


def read_exception(written: msgspec.Raw, scope: Scope, title: str) -> Exception:
    """Decode the exception that the method *title* raised. An unknown class becomes `MethodFailed`."""
    (name, module, attributes, base, built_in), _ = codec.read_answer(written, scope)
    layout = scope.find(name, module)
    error = None if layout is None else layout.try_to_put_together(Parts(name, module, attributes, (base,)))
    if is_validation_error(name, module):
        error = validation_error(*base[1]) if type(base[1][-1]) is list else None
    if isinstance(error, Exception):
        return error
    return _failed_as(built_in)(f"{title} raised {name.rpartition('.')[2]}: {', '.join(map(str, base[1]))}")


@cache
def _failed_as(built_in: str) -> type[MethodFailed]:
    """Return a subclass of `MethodFailed` and the named built-in exception, so that `except ValueError`, say, still
    works."""
    base = getattr(builtins, built_in, None)
    if isinstance(base, type) and issubclass(base, Exception) and base is not Exception:
        with suppress(TypeError):
            both = type(MethodFailed.__name__, (MethodFailed, base), {"__str__": Exception.__str__})
            both("")
            return both
    return MethodFailed
