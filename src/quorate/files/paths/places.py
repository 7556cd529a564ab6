"""What a copy needs of a file system, so that one way of copying serves both directions."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from typing import Protocol, Self, TypeAlias

Visit: TypeAlias = Generator["Visit", None, None]
"""The work on one place of a tree. It yields the work on each child, in place of calling itself."""


class Status(Protocol):
    """What `lstat` tells. Times are nanoseconds since 1970."""

    @property
    def mode(self) -> int: ...
    @property
    def size(self) -> int: ...
    @property
    def atime(self) -> int: ...
    @property
    def mtime(self) -> int: ...


class Place(Protocol):
    """A name in a directory, which may be free. No method follows a symbolic link."""

    @property
    def path(self) -> bytes:
        """For messages."""

    @property
    def name(self) -> bytes: ...

    @property
    def file(self) -> Status | None:
        """What had the name when the place was found."""

    def found_again(self) -> Self:
        """The same place, with what has the name now."""

    def child(self, name: bytes) -> Self: ...

    def children(self) -> Iterator[Self]: ...

    def blocks(self) -> Iterator[bytes]: ...

    def link_target(self) -> bytes: ...

    def make_directory(self) -> Self:
        """A directory that its owner can fill, new or not. `stamp` gives it its mode afterwards."""

    def make_file(self, blocks: Iterable[bytes], like: Status) -> None:
        """Take the name in one step, or not at all."""

    def make_link(self, target: bytes, like: Status) -> None:
        """Take the name in one step, or not at all."""

    def stamp(self, like: Status) -> None:
        """Give a directory the mode and the times of another."""


def copied_mode(like: Status) -> int:
    """A copy belongs to whoever made it, so set-id bits would grant other rights than they did."""
    return like.mode & 0o1777


def descend(visit: Visit) -> None:
    """Do the work on a tree, depth first. A tree may be deeper than Python's stack."""
    stack = [visit]
    while stack:
        if (inner := next(stack[-1], None)) is None:
            stack.pop()
        else:
            stack.append(inner)
