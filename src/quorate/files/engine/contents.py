"""Operations on the contents of regular files. Missing bytes read as zeros, and no block extends past end of file."""

from __future__ import annotations

from collections.abc import Iterator
from stat import S_ISREG
from typing import Final

from msgspec.structs import replace

from quorate.files.engine import inodes, permissions, trees
from quorate.files.engine.execution import OperationContext
from quorate.files.engine.inodes import Inode
from quorate.files.engine.permissions import READ, WRITE
from quorate.files.engine.transaction import Transaction
from quorate.files.protocol import limits, operations
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.operations import Reach
from quorate.files.protocol.results import Blocks, Change, Data, Digests, Done, Written
from quorate.store import Store

_BLOCK: Final = Store.BLOCK_BYTES
_HOLE: Final = 0, Store.digest_of(0, b"")
_Piece = tuple[int, int, int]


def read(run: OperationContext, operation: operations.Read) -> Data:
    inode, pieces = _to_read(run, operation)
    parts = [
        trees.read(run.tx, inode.contents, index)[start:stop].ljust(stop - start, b"\0")
        for index, start, stop in pieces
    ]
    return Data(inode.attributes, b"".join(parts))


def get_digests(run: OperationContext, operation: operations.GetDigests) -> Digests:
    inode, pieces = _to_read(run, operation)
    numbers = (trees.find(run.tx, inode.contents, index) for index, _, _ in pieces)
    return Digests(
        inode.attributes, tuple(_HOLE if one is None else (one, run.tx.block_digest(one)) for one in numbers)
    )


def read_blocks(run: OperationContext, operation: operations.ReadBlocks) -> Blocks:
    inode = run.inode(operation.inode)
    _need_file(run, inode, READ, operation.opened)
    indexes = range(operation.first, operation.first + operation.count)
    return Blocks(tuple(trees.read(run.tx, inode.contents, index) for index in indexes))


def _to_read(
    run: OperationContext, operation: operations.Read | operations.GetDigests
) -> tuple[Inode, Iterator[_Piece]]:
    inode = run.inode(operation.inode)
    _need_file(run, inode, READ, operation.opened)
    end = min(operation.offset + min(operation.count, limits.TRANSFER_BYTES_MAX), inode.size)
    return inode, _pieces(operation.offset, end)


def check_size(run: OperationContext, operation: operations.CheckSize) -> Done:
    need(run.inode(operation.inode).size >= operation.at_least, Errno.ECANCELED)
    return Done()


def write(run: OperationContext, operation: operations.Write) -> Written:
    inode, data = run.inode(operation.inode), operation.data
    _need_file(run, inode, WRITE, operation.opened)
    offset = inode.size if operation.offset is None else operation.offset
    end = offset + len(data)
    if operation.reach is not Reach.ALL:
        end = min(end, inode.size)
    if end <= offset:
        return Written(inodes.change(inode, inode), offset)
    need(end <= limits.FILE_BYTES_MAX, Errno.EFBIG)
    need(not run.context.is_disk_full, Errno.ENOSPC)  # overwrites too: checkpoints keep the old blocks
    tree, pieces = inode.contents, _pieces(offset, end)
    if operation.reach is Reach.ALLOCATED:
        pieces = _allocated(run.tx, tree, pieces)
    for index, start, stop in list(pieces):
        old = b"" if stop - start == _BLOCK else trees.read(run.tx, tree, index)
        at = index * _BLOCK - offset
        block = old[:start].ljust(start, b"\0") + data[at + start : at + stop] + old[stop:]
        tree = trees.write(run.tx, tree, index, block)
    after = _rewritten(run, inode, tree, max(inode.size, end))
    if operation.time is not None:
        after = replace(after, mtime=min(after.mtime, _mtime_after(inode, operation.time)))
    return Written(inodes.change(inode, inodes.save(run.tx, after)), offset)


def _mtime_after(inode: Inode, time: int) -> int:
    """Return the mtime for a write made at *time*.

    Programs use the mtime as a version, so it must increase, unless it was explicitly set to the future.
    """
    return inode.mtime + 1 if time <= inode.mtime <= inode.ctime else time


def allocate(run: OperationContext, operation: operations.Allocate) -> Change:
    inode = run.inode(operation.inode)
    _need_file(run, inode, WRITE, operation.opened)
    end, tree = operation.offset + operation.count, inode.contents
    need(end <= limits.FILE_BYTES_MAX, Errno.EFBIG)
    for index, _, stop in _pieces(operation.offset, end):
        old = trees.read(run.tx, tree, index)
        if len(old) < stop:
            tree = trees.write(run.tx, tree, index, old.ljust(stop, b"\0"))
    return inodes.change(inode, inodes.save(run.tx, _rewritten(run, inode, tree, max(inode.size, end))))


def punch_hole(run: OperationContext, operation: operations.PunchHole) -> Change:
    inode = run.inode(operation.inode)
    _need_file(run, inode, WRITE, operation.opened)
    end = operation.offset + operation.count
    need(end <= limits.FILE_BYTES_MAX, Errno.EFBIG)
    tree = _cleared(run.tx, inode.contents, operation.offset, end)
    return inodes.change(inode, inodes.save(run.tx, _rewritten(run, inode, tree, inode.size)))


def resized(run: OperationContext, inode: Inode, size: int, opened: operations.Opened) -> Inode:
    """Return the inode truncated or sparsely extended to *size*. The caller must save it."""
    _need_file(run, inode, WRITE, opened)
    return _rewritten(run, inode, _cleared(run.tx, inode.contents, size, trees.END * _BLOCK), size)


def _need_file(run: OperationContext, inode: Inode, right: int, opened: operations.Opened) -> None:
    need(S_ISREG(inode.mode), Errno.EISDIR if inode.is_directory else Errno.EINVAL)
    permissions.need_rights(run.caller, inode, right, opened)


def _rewritten(run: OperationContext, inode: Inode, tree: trees.Tree, size: int) -> Inode:
    mode = permissions.mode_after_writing(run.caller, inode)
    return inodes.modified(replace(inode, contents=tree, size=size, mode=mode), run.now)


def _pieces(offset: int, end: int) -> Iterator[_Piece]:
    """Yield (block index, start, stop) for each block that a byte range touches."""
    while offset < end:
        index, start = divmod(offset, _BLOCK)
        stop = min(_BLOCK, start + end - offset)
        yield index, start, stop
        offset += stop - start


def _allocated(tx: Transaction, tree: trees.Tree, pieces: Iterator[_Piece]) -> Iterator[_Piece]:
    """Clip each (block index, start, stop) range to the space that its block has already allocated."""
    for index, start, stop in pieces:
        if start < (room := trees.room_for(len(trees.read(tx, tree, index)))):
            yield index, start, min(stop, room)


def _cleared(tx: Transaction, tree: trees.Tree, offset: int, end: int) -> trees.Tree:
    """Zero a byte range and return the new tree. No block grows, so this works on a full volume."""
    whole_from = min(offset + -offset % _BLOCK, end)
    whole_to = max(end - end % _BLOCK, whole_from)
    for index, start, stop in (*_pieces(offset, whole_from), *_pieces(whole_to, end)):
        old = trees.read(tx, tree, index)
        if len(old) > start:
            block = old[:start] + bytes(stop - start) + old[stop:] if len(old) > stop else old[:start]
            tree = trees.write(tx, tree, index, block)
    return trees.drop(tx, tree, whole_from // _BLOCK, whole_to // _BLOCK)
