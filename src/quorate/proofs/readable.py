"""Formats an operation and its result as text, without needing the service's code.

Values are shown whole and in Python's notation, since an auditor has to tell `Buy(1)` from `Sell(1)`.
"""

from __future__ import annotations

import re
from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, MutableSequence, Set
from typing import Any, Final

import msgspec

from quorate.objects.coordination.deliveries import GIVE_BACK
from quorate.objects.coordination.lock_queues import WAIT
from quorate.objects.declaration.builtin_methods import EVERY, OF_SERVICE, SWITCH
from quorate.objects.engine.inspection import OF_NO_CLASS, SCHEMAS, SHOW
from quorate.objects.engine.words import WORDS, parse_word
from quorate.objects.proxy.idempotency import read_keyed
from quorate.objects.values import codec
from quorate.objects.values.display import as_json_value
from quorate.objects.values.instances import Parts, member_name, parts_of, plain
from quorate.objects.values.scopes import Scope
from quorate.objects.wire.calls import (
    JSON_SUFFIX,
    WITH_TYPES,
    Call,
    Raised,
    Returned,
    ReturnedWithTypes,
    decode_answer,
    decode_calls,
)
from quorate.services.registry import describe, has_classes
from quorate.text.wording import printable

_CHARACTERS_PER_BYTE: Final = 16
_EXTRA_CHARACTERS: Final = 1 << 20
"""Output limits, beyond which raw bytes are shown. Shared references can expand a few bytes to any amount of text."""
_BUILT_IN: Final = {
    name: name.removeprefix("*").replace(" ", "_")
    for name in (*EVERY, *OF_SERVICE, *OF_NO_CLASS, SCHEMAS.name, SHOW.name, WAIT.name, GIVE_BACK.name)
} | {SWITCH: "upgrade_classes"}
"""Built-in calls are shown as functions, so that no method can be mistaken for one."""


def describe_exchange(service: str, operation: bytes, answer: bytes) -> tuple[str, str, bool]:
    """The operation and its result, each on one line, and whether the result is an error."""
    description = describe(service)
    try:
        if has_classes(service):
            printer = _Printer(_EXTRA_CHARACTERS + _CHARACTERS_PER_BYTE * (len(operation) + len(answer)))
            call, (result, has_failed) = printer.calls(operation), printer.answer(answer)
        else:
            call, result = description.show_operation(operation), description.for_people(answer)
            has_failed = description.is_error(answer)
    except Exception:  # noqa: BLE001 - a client can get a receipt for any bytes, which no decoder need understand
        call, result = repr(operation), repr(answer)
        has_failed = has_classes(service) and not _has_returned(answer)
    return printable(call), printable(result), has_failed


def describe_operation(service: str, operation: bytes) -> str:
    """An operation that has no result, on one line."""
    printer = _Printer(_EXTRA_CHARACTERS + _CHARACTERS_PER_BYTE * len(operation))
    try:
        return printable((printer.calls if has_classes(service) else describe(service).show_operation)(operation))
    except Exception:  # noqa: BLE001 - as in `describe_exchange`
        return repr(operation)


def describe_result(service: str, answer: bytes) -> str:
    """A result whose operation is not known, on one line."""
    printer = _Printer(_EXTRA_CHARACTERS + _CHARACTERS_PER_BYTE * len(answer))
    try:
        return printable(printer.answer(answer)[0] if has_classes(service) else describe(service).for_people(answer))
    except Exception:  # noqa: BLE001 - as in `describe_exchange`
        return repr(answer)


def _has_returned(answer: bytes) -> bool:
    try:
        return isinstance(decode_answer(answer), Returned)
    except (ValueError, RecursionError, msgspec.DecodeError):
        return False


class _Printer:
    """Formats the calls of replicated objects. Raises OverflowError after about *limit* characters."""

    def __init__(self, limit: int) -> None:
        self._left = limit

    def calls(self, operation: bytes) -> str:
        if keyed := read_keyed(operation):
            return f"once({keyed.key!r}): {self.calls(keyed.operation)}"
        calls = decode_calls(operation)
        has_types = calls[:1] == [WITH_TYPES]
        return "; ".join(self._call(call, has_types) for call in calls[has_types:])

    def answer(self, answer: bytes) -> tuple[str, bool]:
        told = decode_answer(answer)
        if isinstance(told, Returned):
            return "; ".join(self._value(_read(one, isinstance(told, ReturnedWithTypes))) for one in told.values), False
        if isinstance(told, Raised):
            kind, arguments = told.kind, told.arguments
        else:
            kind, _, _, (_, arguments), _ = codec.read(told.error, Scope())
        return f"raised {kind}({self._items(arguments)})", True

    def _call(self, call: Call, has_types: bool) -> str:
        given, method = _read(call.arguments, has_types), call.method.removesuffix(JSON_SUFFIX)
        if not has_types:
            arguments = self._items(given)
        elif WORDS in given:
            arguments = ", ".join(self._word(*word) for word in given[WORDS])
        elif call.method.endswith(JSON_SUFFIX):
            arguments = ", ".join(f"{self._name(name)}=json({self._value(one)})" for name, one in given.items())
        else:
            arguments = self._keywords(given)
        kind = self._name(call.kind.removeprefix(":"))
        if method not in _BUILT_IN:
            return f"{kind}({call.name!r}).{self._name(method)}({arguments})"
        target = f"{kind}({call.name!r})" if call.name else call.kind and kind
        return f"{_BUILT_IN[method]}({', '.join(filter(None, (target, arguments)))})"

    def _word(self, name: str | None, text: Any, value: Any) -> str:
        """Format a command-line argument, showing both its text and its value if a faulty client made them differ.

        The method's annotation decides which of the two it receives.
        """
        if type(text) is list:  # a repeated parameter of a GET
            return ", ".join(self._word(name, *word) for word in zip(text, value, strict=True))
        shown = [text] if codec.write(parse_word(text)) == codec.write(value) else [text, value]
        return ("" if name is None else f"{self._name(name)}=") + f"parse({self._items(shown)})"

    def _value(self, value: Any) -> str:
        kind = type(value)
        if kind not in codec.ATOMS and (parts := parts_of(value)) is not None:
            return self._instance(parts, member_name(value))
        if isinstance(value, Mapping):
            text = "{" + ", ".join(f"{self._value(key)}: {self._value(one)}" for key, one in value.items()) + "}"
        elif isinstance(value, Set):
            text = f"[{', '.join(sorted(map(self._value, value)))}]"
        elif isinstance(value, MutableSequence):
            text = f"[{self._items(value)}]"
        elif isinstance(value, tuple):
            text = f"({self._items(value)}{',' if len(value) == 1 else ''})"
        elif isinstance(value, slice):
            text = self._items((value.start, value.stop, value.step))
        else:
            return self._count(_scalar(value))
        if isinstance(value, deque) and value.maxlen is not None:
            text += f", maxlen={value.maxlen}"
        elif isinstance(value, defaultdict):
            text = f"{getattr(value.default_factory, '__name__', None)}, {text}"
        name = self._count(kind.__name__)
        return text if kind in (dict, list, tuple) else f"{name}({text})"

    def _instance(self, parts: Parts, member: str | None) -> str:
        name, base = self._name(parts.name), self._items(parts.base)
        if member is not None and base:
            return f"<{name}.{self._name(member)}: {base}>"
        fields = self._keywords(plain(parts._replace(base=())))
        return f"{name}({', '.join(filter(None, (base, fields)))})"

    def _items(self, values: Iterable[Any]) -> str:
        return ", ".join(map(self._value, values))

    def _keywords(self, values: Mapping[str, Any]) -> str:
        return ", ".join(f"{self._name(name)}={self._value(value)}" for name, value in values.items())

    def _name(self, name: str) -> str:
        """Format a client-chosen name, quoting it if unusual so that it cannot imitate another call."""
        return self._count(name if re.fullmatch(r"[\w.:]+", name) else repr(name))

    def _count(self, text: str) -> str:
        self._left -= len(text)
        if self._left < 0:
            raise OverflowError
        return text


def _scalar(value: Any) -> str:
    if isinstance(value, bytes | memoryview | msgspec.Raw):
        data = bytes(value)
        return repr(data) if re.fullmatch(rb"[\s!-~]*", data) else f"bytes.fromhex('{data.hex()}')"
    return str(as_json_value(value)) if isinstance(value, int) else repr(value)  # `repr` refuses a long integer


def _read(written: msgspec.Raw, has_types: bool) -> Any:
    return codec.read(written, Scope()) if has_types else msgspec.msgpack.decode(written)
