"""An operation and its result for people, without the service's code."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from typing import Any, Final

import msgspec

from quorate.objects.calls import WITH_TYPES, Call, Raised, Returned, ReturnedWithTypes, decode_answer, decode_calls
from quorate.objects.inspection import WORDS
from quorate.objects.values import codec
from quorate.objects.values.display import as_text
from quorate.objects.values.scopes import Scope
from quorate.services.registry import describe, has_classes
from quorate.wording import printable

_LETTERS_MAX: Final = 100_000


def describe_exchange(service: str, operation: bytes, answer: bytes) -> tuple[str, str, bool]:
    """The operation and its result, each on one line, and whether the result is an error."""
    description = describe(service)
    try:
        if has_classes(service):
            call, (result, has_failed) = _describe_calls(operation), _describe_answer(answer)
        else:
            call, result = description.show_operation(operation), description.for_people(answer)
            has_failed = description.is_error(answer)
    except Exception:  # noqa: BLE001 - a client can get a receipt for any bytes, which no decoder need understand
        call, result, has_failed = repr(operation), repr(answer), has_classes(service)
    return _line(call), _line(result), has_failed


def _line(text: str) -> str:
    more = f"… ({len(text) - _LETTERS_MAX:,} more characters)" if len(text) > _LETTERS_MAX else ""
    return printable(text[:_LETTERS_MAX]) + more


def _describe_calls(operation: bytes) -> str:
    calls = decode_calls(operation)
    has_types = calls[:1] == [WITH_TYPES]
    return "; ".join(_describe_call(call, has_types) for call in calls[has_types:])


def _describe_call(call: Call, has_types: bool) -> str:
    given = _read(call.arguments, has_types)
    if not has_types:
        pairs = [(None, as_text(value)) for value in given]
    elif list(given) == [WORDS]:
        pairs = [(name, _word(text, value)) for name, text, value in given[WORDS]]
    else:
        pairs = [(name, as_text(value)) for name, value in given.items()]
    arguments = ", ".join(text if name is None else f"{_name(name)}={text}" for name, text in pairs)
    return f"{_name(call.kind.removeprefix(':'))}({as_text(call.name)}).{_name(call.method)}({arguments})"


def _word(text: str, value: Any) -> str:
    """An argument of `quorate objects call`. The method gets its text or its value, so show both if they differ.
    JSON is shown as it was typed, since a `Decimal` or a `str` keeps digits that a float loses."""
    with suppress(ValueError):
        if as_text(json.loads(text, parse_constant=str)) == as_text(value):
            return text
    return as_text(text if text == value else {"text": text, "value": value})


def _name(name: str) -> str:
    """The caller has chosen it. So an unusual one is quoted, or it could pass for another call."""
    return name if re.fullmatch(r"[\w.:]+", name) else as_text(name)


def _describe_answer(answer: bytes) -> tuple[str, bool]:
    told = decode_answer(answer)
    if isinstance(told, Returned):
        return "; ".join(as_text(_read(value, isinstance(told, ReturnedWithTypes))) for value in told.values), False
    if isinstance(told, Raised):
        kind, arguments = told.kind, told.arguments
    else:
        kind, _, _, (_, arguments), _ = codec.read(told.error, Scope())
    return f"raised {kind}({', '.join(map(as_text, arguments))})", True


def _read(written: msgspec.Raw, has_types: bool) -> Any:
    return codec.read(written, Scope()) if has_types else msgspec.msgpack.decode(written)
