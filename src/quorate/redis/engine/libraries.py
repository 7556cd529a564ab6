"""The function libraries that clients have loaded. They are a bounded part of the checkpointed state, so FCALL finds a
function at every replica."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import msgspec

from quorate.redis.engine.errors import CommandError
from quorate.state import Table

LIBRARIES_MAX: Final = 100
FUNCTIONS_MAX: Final = 4096
BYTES_MAX: Final = 4 << 20
"""Limits on the number of libraries, their total functions, and their total bytes of code."""
TOO_MANY: Final = (
    f"ERR quorate: there may be {LIBRARIES_MAX} libraries, with {FUNCTIONS_MAX} functions and {BYTES_MAX} bytes of code"
)
_LIBRARY: Final = b"library "
_FUNCTION: Final = b"function "

_encode: Final = msgspec.msgpack.Encoder().encode


def already_exists(name: bytes) -> CommandError:
    """Return the error for a duplicate library name."""
    return CommandError(b"ERR Library '%b' already exists" % name)


class Function(msgspec.Struct, array_like=True, frozen=True):
    """A library function's metadata."""

    name: bytes
    description: bytes | None
    flags: list[bytes]


class Library(msgspec.Struct, array_like=True, frozen=True):
    """A library's code, including the shebang line, and its functions."""

    name: bytes
    code: bytes
    functions: list[Function]


class Found(NamedTuple):
    """A function and its library."""

    function: Function
    library: Library


_decode: Final = msgspec.msgpack.Decoder(Library).decode


class Libraries:
    """The library registry in the checkpointed state: a row per library, and a row per function naming its library.
    Function names ignore case."""

    __slots__ = ("_table",)

    def __init__(self, table: Table[Any]) -> None:
        self._table = table

    def get(self, name: bytes) -> Library | None:
        """Return the library called *name*, or None."""
        row: bytes | None = self._table.get(_LIBRARY + name)
        return None if row is None else _decode(row)

    def find(self, name: bytes) -> Found | None:
        """Return the function called *name* together with its library, or None."""
        owner: bytes | None = self._table.get(_FUNCTION + name.lower())
        library = None if owner is None else self.get(owner)
        if library is None:
            return None
        return Found(next(each for each in library.functions if each.name.lower() == name.lower()), library)

    def all(self) -> list[Library]:
        """Return all libraries, sorted by name."""
        rows = sorted(self._table.select(lambda key: key.startswith(_LIBRARY)))
        return [_decode(self._table.get(row) or b"") for row in rows]

    def put(self, libraries: Iterable[Library], policy: bytes) -> None:
        """Add libraries. Raises CommandError, and changes nothing, if a name is taken or a limit is exceeded.

        *policy* is that of FUNCTION RESTORE: APPEND requires new names, REPLACE overwrites libraries of the same name,
        and FLUSH first removes all existing libraries.
        """
        new: dict[bytes, Library] = {}
        for library in libraries:
            if library.name in new:
                raise already_exists(library.name)
            new[library.name] = library
        present = {} if policy == b"FLUSH" else {library.name: library for library in self.all()}
        if policy == b"APPEND":
            for name in sorted(new.keys() & present.keys()):
                raise CommandError(b"ERR Library %b already exists" % name)
        staying = [library for name, library in present.items() if name not in new]
        taken = {function.name.lower() for library in staying for function in library.functions}
        for library in new.values():
            for function in library.functions:
                if function.name.lower() in taken:
                    raise CommandError(b"ERR Function %b already exists" % function.name)
                taken.add(function.name.lower())
        everything = [*staying, *new.values()]
        size = sum(len(library.code) for library in everything)
        if len(everything) > LIBRARIES_MAX or len(taken) > FUNCTIONS_MAX or size > BYTES_MAX:
            raise CommandError(TOO_MANY)
        if policy == b"FLUSH":
            self.clear()
        for library in new.values():
            self.delete(library.name)
            self._table.put(_LIBRARY + library.name, _encode(library))
            for function in library.functions:
                self._table.put(_FUNCTION + function.name.lower(), library.name)

    def delete(self, name: bytes) -> bool:
        """Remove a library. Returns whether it was there."""
        library = self.get(name)
        if library is None:
            return False
        for function in library.functions:
            self._table.delete(_FUNCTION + function.name.lower())
        return self._table.delete(_LIBRARY + name)

    def clear(self) -> None:
        """Remove all libraries."""
        for library in self.all():
            self.delete(library.name)
