"""Removes a volume. One step makes it unreachable, and ticks then delete its files in slices."""

from __future__ import annotations

from stat import S_IFDIR
from typing import Final

from msgspec.structs import replace

from quorate.files.engine import accounts, directories, inodes, schedule, volumes
from quorate.files.engine.execution import OperationContext
from quorate.files.engine.inodes import INODES, Inode
from quorate.files.engine.transaction import Stack, Transaction
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.operations import DEFAULT_VOLUME, GetRoot, RemoveVolume
from quorate.files.protocol.results import Done

FILES_A_SLICE: Final = 64
"""Number of files deleted per tick, rounded up to a whole directory page."""
_PENDING: Final = Stack("directories to remove")


def remove_volume(run: OperationContext, operation: RemoveVolume) -> Done:
    need(run.context.is_administrator, Errno.EPERM)
    need(operation.volume != DEFAULT_VOLUME, Errno.EINVAL)  # clients rely on `operations.ROOT`
    root = volumes.get_root(run, GetRoot(operation.volume)).inode
    volumes.unregister(run.tx, operation.volume)
    accounts.clear_limits(run.tx, accounts.OF_VOLUMES, root)
    run.tx.conflicts.add(root)
    _PENDING.push(run.tx, root)
    schedule.plan(run.tx, schedule.Chore.REMOVAL, schedule.AT_ONCE)
    return Done()


def delete_slice(tx: Transaction, time: int) -> None:
    """Delete a batch of files from removed volumes. A file that is held open is deleted when its lease ends."""
    work = 0
    while work < FILES_A_SLICE and not _PENDING.is_empty(tx):
        directory = INODES.get(tx, _PENDING.pop(tx))
        entries = directories.pop_page(tx, directory)
        if entries:
            _PENDING.push(tx, directory.number)
        else:
            _unlink(tx, directory)
        for entry in entries:
            if entry.kind == S_IFDIR:
                _PENDING.push(tx, entry.inode)
            else:
                _unlink(tx, INODES.get(tx, entry.inode))
        work += 1 + len(entries)
    schedule.plan(tx, schedule.Chore.REMOVAL, None if _PENDING.is_empty(tx) else time + schedule.PAUSE)


def _unlink(tx: Transaction, inode: Inode) -> None:
    accounts.clear_limits(tx, accounts.OF_USERS, inode.volume, inode.uid)
    inodes.save(tx, replace(inode, links=0 if inode.is_directory else inode.links - 1))
