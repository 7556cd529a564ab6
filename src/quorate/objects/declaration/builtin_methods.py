"""The calls that every object and the service itself answer."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from msgspec.structs import astuple

from quorate.objects.declaration.classes import reads
from quorate.objects.declaration.methods import Method
from quorate.objects.wire.calls import Call


class _EveryObject:
    """Signatures of the built-in calls of every object. Their wire names start with `*`, so they cannot clash with
    methods."""

    @reads
    def names(self, after: str | None, count: int) -> list[str]:
        """List up to *count* names of this class's objects, starting after the name *after*."""
        raise NotImplementedError

    def delete(self) -> bool:
        """Remove the object. Returns whether it was there."""
        raise NotImplementedError

    @reads
    def fields(self) -> Any:
        """The fields of the object."""
        raise NotImplementedError


NAMES: Final = "*names"
DELETE: Final = "*delete"
FIELDS: Final = "*fields"
HIDDEN: Final = "*hidden"
"""In the result of `FIELDS`: the names of the fields that were left out."""
VERSION: Final = "*version"
SWITCH: Final = "*switch"
EVERY: Final = {name: Method(_EveryObject, name, getattr(_EveryObject, name[1:])) for name in (NAMES, DELETE, FIELDS)}
"""The built-in calls of every class, by name."""


class _Service:
    """Signatures of the service-level calls, which name no class."""

    @reads
    def version(self) -> str:
        """Return the active code version (`objects.code.versions`)."""
        raise NotImplementedError

    def switch(self, version: str) -> None:
        """Activate another code version."""
        raise NotImplementedError


OF_SERVICE: Final = {name: Method(_Service, name, getattr(_Service, name[1:])) for name in (VERSION, SWITCH)}

_ARGUMENTS: Final = {
    name: msgspec.defstruct(
        "Arguments", [(one, str) for one in method.types], array_like=True, forbid_unknown_fields=True
    )
    for name, method in OF_SERVICE.items()
}


def arguments_of_service(call: Call) -> tuple[str, ...]:
    """Decode the arguments of a service-level call, which are an array in every state format."""
    try:
        return astuple(msgspec.msgpack.decode(call.arguments, type=_ARGUMENTS[call.method]))
    except msgspec.ValidationError as error:
        raise TypeError(f"_Service.{call.method[1:]}: {error}".replace("`$[0]", "`version")) from None
