"""Supports file names such as `a[1]`, which fsspec treats as glob patterns even if the file exists."""

from __future__ import annotations

import os
from collections.abc import Callable
from glob import has_magic
from typing import Any

from fsspec.implementations.local import LocalFileSystem
from fsspec.spec import AbstractFileSystem
from fsspec.utils import other_paths, stringify_path


class LiteralNames(AbstractFileSystem):  # type: ignore[misc]
    """A file system in which an existing name is never treated as a glob pattern."""

    def expand_path(self, path: Any, recursive: bool = False, maxdepth: int | None = None, **kwargs: Any) -> list[str]:
        """Expand patterns, but keep existing names literal. fsspec would turn `[a]` into `a`, and `rm` that file."""
        if maxdepth is not None and maxdepth < 1:
            raise ValueError("maxdepth must be at least 1")
        found: set[str] = set()
        for one in map(self._strip_protocol, [path] if isinstance(path, str | os.PathLike) else path):
            if self._is_pattern(one):
                tops, depth = self.glob(one, maxdepth=maxdepth), maxdepth and maxdepth - 1
            else:
                tops, depth = [one] if not recursive or self.lexists(one) else [], maxdepth
            found.update(tops)
            if recursive and depth != 0:
                found.update(inner for top in tops for inner in self.find(top, depth, withdirs=True))
        if not found:
            raise FileNotFoundError(path)
        return sorted(found)

    def _is_pattern(self, path: str) -> bool:
        return has_magic(path) and not self.lexists(path)

    def spelled_out(
        self, source: Any, target: Any, recursive: bool, maxdepth: int | None, is_directory: Callable[[str], bool]
    ) -> tuple[Any, Any]:
        """Return a copy's source and target, expanded to explicit lists if a source has a name such as `a[1]`. fsspec
        would otherwise treat it as a pattern when it derives the targets."""
        if isinstance(source, list) and isinstance(target, list):
            return source, target
        if isinstance(source, str) and source.endswith("/."):  # fsspec spells a tree's contents `tree/`
            source = source.removesuffix(".")
        names = map(self._strip_protocol, [source] if isinstance(source, str | os.PathLike) else source)
        if not any(has_magic(name) and self.lexists(name) for name in names):
            return source, target
        sources, target = self.expand_path(source, recursive, maxdepth), stringify_path(target)
        if not isinstance(source, str) or isinstance(target, list):  # fsspec's pairing rule
            return sources, other_paths(sources, target, flatten=True)
        goes_inside = (target.endswith("/") or is_directory(target)) and not source.endswith("/")
        pairs = zip(sources, other_paths(sources, target, exists=goes_inside), strict=True)
        wanted = {one: to for one, to in pairs if (recursive and maxdepth is None) or not self.isdir(one)}
        return list(wanted), list(wanted.values())


class LocalNames(LiteralNames, LocalFileSystem):  # type: ignore[misc]
    """The local file system with literal names, used to expand the source paths of `put`."""
