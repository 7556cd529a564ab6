"""The file system interface for copying, so that uploads and downloads share one implementation."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from typing import Protocol, Self, TypeAlias

Visit: TypeAlias = Generator["Visit", None, None]
"""A generator that processes one node of a tree. Instead of recursing, it yields a generator for each child."""


class Status(Protocol):
    """File metadata, as from `lstat`. Times are in Unix nanoseconds."""

    @property
    def mode(self) -> int: ...
    @property
    def size(self) -> int: ...
    @property
    def atime(self) -> int: ...
    @property
    def mtime(self) -> int: ...
    @property
    def uid(self) -> int: ...
    @property
    def gid(self) -> int: ...
    @property
    def links(self) -> int: ...


class Place(Protocol):
    """A name in a directory, which need not exist. No method follows a symbolic link."""

    @property
    def path(self) -> bytes:
        """The path, for error messages."""

    @property
    def name(self) -> bytes: ...

    @property
    def file(self) -> Status | None:
        """The file's metadata at lookup time, or None if it did not exist."""

    def found_again(self) -> Self:
        """Look up the name again, and return the refreshed entry."""

    def child(self, name: bytes) -> Self: ...

    def children(self) -> Iterator[Self]: ...

    def blocks(self) -> Iterator[bytes]: ...

    def link_target(self) -> bytes: ...

    def has_xattrs(self) -> bool: ...

    def make_directory(self) -> Self:
        """Create or reuse a directory that its owner can write to. `stamp` sets its final mode."""

    def make_file(self, blocks: Iterable[bytes], like: Status) -> None:
        """Atomically create or replace a file with *blocks*, and with the mode and times of *like*."""

    def make_link(self, target: bytes, like: Status) -> None:
        """Atomically create or replace a symbolic link to *target*, with the times of *like*."""

    def stamp(self, like: Status) -> None:
        """Copy the mode and times of *like* to this directory."""


def copied_mode(like: Status) -> int:
    """Return the mode without set-id bits, which would grant the rights of the copy's new owner."""
    return like.mode & 0o1777


def descend(visit: Visit) -> None:
    """Run a traversal depth first, without recursion, as a tree may be deeper than Python's stack."""
    stack = [visit]
    while stack:
        if (inner := next(stack[-1], None)) is None:
            stack.pop()
        else:
            stack.append(inner)
