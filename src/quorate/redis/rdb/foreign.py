"""Skips unsupported values: arrays and module data."""

from __future__ import annotations

from string import ascii_lowercase, ascii_uppercase, digits
from typing import Final, NoReturn

from quorate.redis.rdb.source import MalformedData, Source, Unsupported

_LETTERS: Final = ascii_uppercase + ascii_lowercase + digits + "-_"


def pass_module_data(source: Source) -> NoReturn:
    """Skip a module's data, then raise Unsupported.

    A module type id consists of nine 6-bit characters and a 10-bit version. Each field of the data has a type tag.
    """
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
    """Skip an array value, then raise Unsupported."""
    count = source.length()
    if source.length():
        source.length()  # the next index for ARINSERT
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
