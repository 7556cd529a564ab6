"""Finds the file objects that a program has wrapped around others, such as a `TextIOWrapper` or a `ZipFile`."""

from __future__ import annotations

import gc
from collections import defaultdict
from collections.abc import Iterator
from io import IOBase
from typing import Final
from zipfile import ZipFile

_File = IOBase | ZipFile


class Wrappers:
    """The wrappers that exist now. Finding them takes a pass over all objects."""

    def __init__(self) -> None:
        self._by_wrapped: Final = defaultdict[int, list[_File]](list)
        for one in gc.get_objects():
            # An instance of a private class is a part of another wrapper, which closes it.
            if issubclass(type(one), _File) and not type(one).__name__.startswith("_"):
                for wrapped in (*gc.get_referents(one), *getattr(one, "__dict__", {}).values()):
                    self._by_wrapped[id(wrapped)].append(one)

    def outermost_first(self, file: _File) -> Iterator[_File]:
        """Yield the wrappers of *file* and then itself, so that closing each in turn loses no buffered data."""
        for wrapper in self._by_wrapped.pop(id(file), ()):
            yield from self.outermost_first(wrapper)
        yield file
