"""The key-value mapper for `quorate://`."""

from __future__ import annotations

import errno
from collections.abc import Iterable
from typing import Any

from fsspec.mapping import FSMap


class Mapper(FSMap):  # type: ignore[misc]
    """An `FSMap` with literal keys. fsspec's would treat a missing `a?` as a pattern, and read or remove `a1`."""

    def __getitem__(self, key: str, default: bytes | None = None) -> Any:
        try:
            return self.fs.cat_file(self._key_to_str(key))
        except self.missing_exceptions as error:
            if default is not None:
                return default
            raise KeyError(key) from error

    def __delitem__(self, key: str) -> None:
        try:
            self.delitems([key])
        except OSError as error:
            if isinstance(error, self.missing_exceptions) or error.errno == errno.ENOTEMPTY:
                raise KeyError(key) from error
            raise

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), super().__reduce__()[1]

    def getitems(self, keys: Iterable[str], on_error: str = "raise") -> dict[str, Any]:
        found: dict[str, Any] = {}
        for key in keys:
            try:
                found[key] = self[key]
            except Exception as error:
                if on_error == "raise":
                    raise
                if on_error == "return":
                    found[key] = error
        return found

    def delitems(self, keys: Iterable[str]) -> None:
        for key in dict.fromkeys(keys):
            self.fs.rm_file(self._key_to_str(key))

    def clear(self) -> None:
        if self.fs.lexists(self.root):
            super().clear()
