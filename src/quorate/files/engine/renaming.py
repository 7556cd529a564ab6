"""The `rename` operation. Errors are checked in the same order as in Linux."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from quorate.files.engine import directories, inodes, names
from quorate.files.engine.execution import OperationContext
from quorate.files.engine.inodes import INODES, Inode
from quorate.files.engine.permissions import WRITE, need_right_to_remove, need_rights
from quorate.files.engine.transaction import Transaction
from quorate.files.protocol.errors import Errno, Refused, need
from quorate.files.protocol.limits import DEPTH_MAX
from quorate.files.protocol.operations import Rename, RenameFlag
from quorate.files.protocol.results import Renamed


class _Move(NamedTuple):
    source: Inode
    target: Inode
    file: Inode
    other: Inode | None
    """The existing file at the target name, if any."""
    is_exchange: bool


def rename(run: OperationContext, operation: Rename) -> Renamed:
    move = _find(run, operation)
    source, target, file, other, is_exchange = move
    if other is None or other.number != file.number:  # renaming onto another link to the same file is a no-op
        _check_rights(run, move)
        if other is not None:
            other = _moved(run, other, source) if is_exchange else names.lose_name(run, other)
        file = _moved(run, file, target)
        # The old name goes first, so that the new one can have its room in a full volume.
        directories.set_name(run, source.number, operation.name, other if is_exchange else None)
        directories.set_name(run, target.number, operation.new_name, file)
    return Renamed(
        inodes.change(source, INODES.get(run.tx, source.number)),
        inodes.change(target, INODES.get(run.tx, target.number)),
        file.attributes,
        None if other is None else other.attributes,
    )


def _find(run: OperationContext, operation: Rename) -> _Move:
    source = directories.searched(run, operation.directory)
    target = directories.searched(run, operation.new_directory)
    need(source.volume == target.volume, Errno.EXDEV)
    need(operation.name not in directories.DOTS and operation.new_name not in directories.DOTS, Errno.EINVAL)
    file = directories.get(run.tx, source, operation.name)
    other = directories.find(run.tx, target, operation.new_name)
    is_exchange = operation.flag is RenameFlag.EXCHANGE
    need(other is None or operation.flag is not RenameFlag.NO_REPLACE, Errno.EEXIST)
    need(other is not None or not is_exchange, Errno.ENOENT)
    if source.number != target.number:
        need(not _contains(run.tx, file, target), Errno.EINVAL)
        need(other is None or not _contains(run.tx, other, source), Errno.EINVAL if is_exchange else Errno.ENOTEMPTY)
    return _Move(source, target, file, other, is_exchange)


def _check_rights(run: OperationContext, move: _Move) -> None:
    need_right_to_remove(run.caller, move.source, move.file)
    if move.other is None:
        need_rights(run.caller, move.target, WRITE)
    else:
        need_right_to_remove(run.caller, move.target, move.other)
        if not move.is_exchange:
            names.need_type(move.other, is_directory=move.file.is_directory)
    if move.source.number != move.target.number:
        for inode in (move.file, move.other if move.is_exchange else None):
            if inode is not None and inode.is_directory:
                need_rights(run.caller, inode, WRITE)  # its `..` changes


def _contains(tx: Transaction, ancestor: Inode, directory: Inode) -> bool:
    if not ancestor.is_directory:
        return False
    for _ in range(DEPTH_MAX):
        if directory.number in (ancestor.number, directory.parent):
            return directory.number == ancestor.number
        directory = INODES.get(tx, directory.parent)
    raise Refused(Errno.ELOOP)


def _moved(run: OperationContext, inode: Inode, directory: Inode) -> Inode:
    parent = directory.number if inode.is_directory else 0
    return inodes.save(run.tx, inodes.changed(replace(inode, parent=parent), run.now))
