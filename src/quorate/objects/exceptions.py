"""How an exception travels from a method to its caller: with its class, its arguments and its attributes."""

from __future__ import annotations

import builtins
import re
from contextlib import suppress
from functools import cache
from typing import Any, Final

import msgspec

from quorate.errors import MethodFailed
from quorate.objects import codec
from quorate.objects.instances import Parts, Scope, layout_of

_ADDRESS: Final = re.compile(r"(?<= at 0x)[0-9a-fA-F]+(?=[>;,])")


def write_exception(error: Exception) -> bytes:
    """The bytes of an exception. It always arrives: a part that cannot travel is replaced by the name of its type."""
    layout: Any = layout_of(type(error))
    name, module, attributes, ((made_from, arguments),) = layout.take_apart(error)
    attributes = {name: _sendable(value) for name, value in (attributes or {}).items()}
    base = tuple(map(_sendable, made_from)), tuple(map(_sendable, arguments))
    return codec.write((name, module, attributes, base, layout.base.__name__))


def _sendable(value: Any) -> Any:
    if type(value) is str:
        return without_addresses(value)
    try:
        codec.write([[[value]]])  # as deep as it will be
    except TypeError:
        return f"<{type(value).__name__}>"
    return value


def without_addresses(text: str) -> str:
    """A message without the addresses that Python's `repr` puts into it: they differ from replica to replica."""
    return _ADDRESS.sub("...", text)


def read_exception(written: msgspec.Raw, scope: Scope, title: str) -> Exception:
    """The exception that the method *title* raised. If this program lacks its class, it is a `MethodFailed`."""
    name, module, attributes, base, built_in = codec.read(written, scope)
    layout = scope.find(name, module)
    error = None if layout is None else layout.try_to_put_together(Parts(name, module, attributes, (base,)))
    if isinstance(error, Exception):
        return error
    return _failed_as(built_in)(f"{title} raised {name.rpartition('.')[2]}: {', '.join(map(str, base[1]))}")


@cache
def _failed_as(built_in: str) -> type[MethodFailed]:
    """A `MethodFailed` that `except ValueError` catches too, if the unknown class is a kind of ValueError."""
    base = getattr(builtins, built_in, None)
    if isinstance(base, type) and issubclass(base, Exception) and base is not Exception:
        with suppress(TypeError):
            both = type(MethodFailed.__name__, (MethodFailed, base), {"__str__": Exception.__str__})
            both("")
            return both
    return MethodFailed
