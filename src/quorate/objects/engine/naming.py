"""Describes the calls in an operation and the fields in a row, for diagnostics, without running user code."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec

from quorate.objects.containers.log import _MARK
from quorate.objects.declaration.builtin_methods import SWITCH
from quorate.objects.proxy.idempotency import without_key
from quorate.objects.rows import encode, read_entry
from quorate.objects.storage.row_format import has_types, read_fields, read_row
from quorate.objects.storage.stored import _prefix_of
from quorate.objects.values import codec
from quorate.objects.values.scopes import Scope
from quorate.objects.wire.calls import JSON_SUFFIX, WITH_TYPES, Returned, decode_answer, decode_calls

UNREADABLE: Final = (msgspec.DecodeError, ValueError, TypeError, RecursionError)
"""Expected decoding errors: an operation may be any bytes, and long values are truncated."""
_NAMES_BYTES_MAX: Final = 200
_read_names: Final = msgspec.msgpack.Decoder(tuple[str, str, str]).decode


class Target(NamedTuple):
    """The class, object and method of a call or timer."""

    kind: str
    name: str
    method: str

    @property
    def key(self) -> bytes:
        """The key of the object's row, unless its class was renamed."""
        return f"{self.kind.rpartition(':')[2]}/{self.name}".encode()

    def title(self, shows_data: bool) -> str:
        """Describe the call, for example as "`Event.hold` on `concert`". The object is named only with *shows_data*."""
        if self.method == SWITCH:
            return "an upgrade of the classes"
        return f"`{self.kind.rpartition(':')[2]}.{self.method}`" + (f" on `{self.name}`" if shows_data else "")


def targets_of(operation: bytes) -> list[Target]:
    """Return the class, object and method of each call in *operation*, or of the first call if it is truncated."""
    operation = without_key(operation)
    with suppress(*UNREADABLE):
        return [_target(call.kind, call.name, call.method) for call in decode_calls(operation) if call != WITH_TYPES]
    # msgspec reads no incomplete document, so each possible end of the three names is tried.
    _, _, call = operation[:_NAMES_BYTES_MAX].partition(encode(WITH_TYPES))
    for end in range(len(call)):
        with suppress(*UNREADABLE):
            return [_target(*_read_names(b"\x93" + call[1:end]))]
    return []


def _target(kind: str, name: str, method: str) -> Target:
    return Target(kind, name, method.removesuffix(JSON_SUFFIX))


def show_answer(answer: bytes) -> str:
    """Format an operation's answer for display."""
    with suppress(*UNREADABLE):
        decoded = decode_answer(answer)
        return ", ".join(map(_show, decoded.values)) if isinstance(decoded, Returned) else "an exception"
    return repr(answer)


class Fields:
    """Finds out which object field each row stores, for diagnostics.

    The key of a container entry does not name its owner. So the containers of the objects in *keys* are read with
    *get*, to learn their key prefixes.
    """

    def __init__(self, keys: Iterable[bytes], get: Callable[[bytes], Any]) -> None:
        self._heads: dict[bytes, str] = {}
        self._prefixes: dict[bytes, str] = {}
        for key in filter(None, {key.partition(b"\0")[0] for key in keys}):
            for field in _fields_in(get(key)):
                self._heads[head := _prefix_of(key, field)] = field
                with suppress(*UNREADABLE):
                    parts = msgspec.msgpack.decode(get(head))
                    self._prefixes[next((one for one in reversed(parts) if type(one) is bytes), head)] = field

    def split(self, key: bytes, row: Any) -> Iterator[tuple[str, bytes | None, str]]:
        """Yield (name, bytes, display text) per field of a row. The bytes are omitted if they are the whole row."""
        if _is_object(key) and (fields := _fields_in(row)):
            yield from ((f"`{field}`", bytes(value), _show(value)) for field, value in fields.items())
        elif key in self._heads:
            yield f"`{self._heads[key]}`", None, ""
        elif prefix := next(filter(key.startswith, self._prefixes), None):
            yield f"`{self._prefixes[prefix]}`", None, _show_entry(key.removeprefix(prefix), row)
        else:
            yield "its timers" if key.startswith(b"\0timer") else "its objects", None, ""


def _is_object(key: bytes) -> bool:
    return b"\0" not in key


def _fields_in(row: Any) -> dict[str, msgspec.Raw]:
    with suppress(*UNREADABLE):
        return read_fields(read_row(row)[2] if type(row) is bytes and has_types(row) else row)
    return {}


def _show_entry(place: bytes, row: Any) -> str:
    with suppress(*UNREADABLE):
        entry = read_entry(bytes(row).removeprefix(_MARK))
        return f"{_show(entry.key or place)}: {_show(entry.value)}"
    return f"{_show(place)} deleted" if row is None else ""


def _show(written: bytes | msgspec.Raw) -> str:
    with suppress(*UNREADABLE):
        return repr(codec.read(written, Scope(), is_plain=True))
    return repr(bytes(written))
