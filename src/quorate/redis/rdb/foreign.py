"""Values that are read only to find their end: arrays, and what modules have written."""

from __future__ import annotations

from string import ascii_lowercase, ascii_uppercase, digits
from typing import Final, NoReturn

from quorate.redis.rdb.source import MalformedData, Source, Unsupported

_LETTERS: Final = ascii_uppercase + ascii_lowercase + digits + "-_"


def pass_module_data(source: Source) -> NoReturn:
    """Raises Unsupported. The id of a module's type has nine letters of six bits, and ten bits for a version. Each
    part of the data says of which kind it is."""
    identity = source.length()
    name = "".join(_LETTERS[identity >> shift & 63] for shift in range(58, 9, -6))
    while kind := source.length():
        match kind:
            case 1 | 2:  # integers
                source.length()
            case 3 | 4:  # floating-point numbers
                source.take(4 if kind == 3 else 8)
            case 5:
                source.string()
            case _:
                raise MalformedData(f"the data of a module has a part of the unknown kind {kind}")
    raise Unsupported(f"data of the module type {name}")


def pass_array(source: Source) -> NoReturn:
    """Raises Unsupported."""
    count = source.length()
    if source.length():
        source.length()  # where ARINSERT goes on
    for _ in range(count):
        source.length()  # the index
        match source.length():
            case 0 | 3:
                source.string()
            case 1 | 2:  # numbers
                source.take(8)
            case kind:
                raise MalformedData(f"an array has an element of the unknown kind {kind}")
    raise Unsupported("a value of the type array")
