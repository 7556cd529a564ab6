"""What an operation has done to the directories, for clients that keep their own record of names."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from quorate.files.protocol import operations as op
from quorate.files.protocol.results import Named, Renamed, Result

CREATIONS: Final = (op.Create, op.MakeDirectory, op.MakeSymlink, op.MakeSpecial, op.Link)
REMOVALS: Final = (op.Unlink, op.RemoveDirectory)

NameChange = tuple[int, bytes, int | None]
"""A directory, a name in it, and the inode that has this name now, if any."""


def changed_names(step: op.Operation[Result], result: Result) -> Iterator[NameChange]:
    """Yield the directory entries that a successful operation has set or removed."""
    if isinstance(step, CREATIONS + REMOVALS) and isinstance(result, Named):
        yield result.directory.after.inode, step.name, None if isinstance(step, REMOVALS) else result.file.inode
    elif isinstance(step, op.Rename) and isinstance(result, Renamed):
        other = None if result.other is None else result.other.inode
        stays = step.flag is op.RenameFlag.EXCHANGE or other == result.file.inode  # two names of one file both stay
        yield result.source.after.inode, step.name, other if stays else None
        yield result.target.after.inode, step.new_name, result.file.inode
