"""Operations on volumes and quotas. A volume is a tree of its own, and is known by the inode of its root."""

from __future__ import annotations

import re
from stat import S_IFDIR
from typing import Final

from msgspec.structs import replace

from quorate import features
from quorate.files.engine import inodes
from quorate.files.engine.accounts import OF_USERS, OF_VOLUMES
from quorate.files.engine.execution import VOLUME_NAMES, OperationContext
from quorate.files.engine.inodes import Inode
from quorate.files.engine.transaction import Table, Transaction, next_number
from quorate.files.protocol import limits, operations
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.results import Attributes, Names, Space

FIRST_VOLUME: Final = operations.SetVolume(operations.DEFAULT_VOLUME, bytes_max=16 << 30, files_max=1 << 22)
"""The default volume of a new cluster, if its disks are large enough."""
DISK_FACTOR: Final = 2
"""Estimated disk bytes per volume byte. Large files take less, small ones more."""
_FITTED_PERCENT: Final = 75
"""The default volume's share of a small disk, which leaves room for the vote log to grow."""
_PROMISED_MAX: Final = 1 << 62
_IS_FIRST_SIZED: Final = Table("first volume sized", bool, False)
"""Whether an administrator has set the default volume's size, which disables automatic shrinking."""
_NAME: Final = re.compile(rb"[A-Za-z0-9][A-Za-z0-9_.:-]*")
_ROOTS: Final = Table("roots", dict[bytes, int], {})


def get_root(run: OperationContext, operation: operations.GetRoot) -> Attributes:
    roots = _ROOTS.get(run.tx)
    need(run.may_use(operation.volume), Errno.EACCES)
    need(operation.volume in roots, Errno.ENOENT)
    run.found = roots[operation.volume]
    return run.inode(run.found).attributes


def list_volumes(run: OperationContext, operation: operations.ListVolumes) -> Names:
    return Names(sorted(filter(run.may_use, _ROOTS.get(run.tx))))


def get_space(run: OperationContext, operation: operations.GetSpace) -> Space:
    return _space(run.tx, run.inode(operation.inode).volume, operation.uid)


def set_volume(run: OperationContext, operation: operations.SetVolume) -> Space:
    need(run.context.is_administrator and run.may_use(operation.volume), Errno.EPERM)
    need(len(operation.volume) <= limits.VOLUME_NAME_BYTES_MAX, Errno.ENAMETOOLONG)
    need(_NAME.fullmatch(operation.volume), Errno.EINVAL)
    run.found = provide(run.tx, operation, run.now)
    if operation.volume == FIRST_VOLUME.volume and run.context.state_format >= features.DISK_ALARM:
        _IS_FIRST_SIZED.put(run.tx, True)
    return _space(run.tx, run.found, None)


def set_quota(run: OperationContext, operation: operations.SetQuota) -> Space:
    return _limit_user(
        run, operation.inode, operation.uid, bytes_max=operation.bytes_max, files_max=operation.files_max
    )


def set_quota_limit(run: OperationContext, operation: operations.SetQuotaLimit) -> Space:
    return _limit_user(run, operation.inode, operation.uid, **{operation.limit: operation.value})


def _limit_user(run: OperationContext, inode: int, uid: int, **changes: int | None) -> Space:
    need(run.context.is_administrator, Errno.EPERM)
    volume = run.inode(inode).volume
    OF_USERS.put(run.tx, replace(OF_USERS.get(run.tx, volume, uid), **changes), volume, uid)
    return _space(run.tx, volume, uid)


def provide(tx: Transaction, wanted: operations.SetVolume, now: int) -> int:
    """Create a volume if needed, and set its limits. Return its root inode, which starts out world-writable."""
    roots = _ROOTS.get(tx)
    root = roots.get(wanted.volume)
    if root is None:
        need(len(roots) < limits.VOLUMES_MAX, Errno.ENOSPC)
        root = next_number(tx, b"inodes")
        _ROOTS.put(tx, {**roots, wanted.volume: root})
        VOLUME_NAMES.put(tx, wanted.volume, root)
        inodes.save(tx, Inode(root, root, S_IFDIR | 0o1777, 0, 0, 2, atime=now, mtime=now, ctime=now, parent=root))
    OF_VOLUMES.put(tx, replace(OF_VOLUMES.get(tx, root), bytes_max=wanted.bytes_max, files_max=wanted.files_max), root)
    return root


def all_roots(tx: Transaction) -> list[int]:
    """The root of each volume."""
    return list(_ROOTS.get(tx).values())


def unregister(tx: Transaction, name: bytes) -> None:
    """Free the name of a volume, which makes all its inodes unreachable."""
    roots = dict(_ROOTS.get(tx))
    VOLUME_NAMES.put(tx, None, roots.pop(name))
    _ROOTS.put(tx, roots)


def fit_first_volume(tx: Transaction, capacity: int) -> None:
    """Shrink the default volume so that its free space fits into *capacity* bytes of disk."""
    root = _ROOTS.get(tx)[FIRST_VOLUME.volume]
    account = OF_VOLUMES.get(tx, root)
    size = account.bytes_used + capacity * _FITTED_PERCENT // 100 // DISK_FACTOR
    if not _IS_FIRST_SIZED.get(tx) and size < (account.bytes_max or 0):
        OF_VOLUMES.put(tx, replace(account, bytes_max=size), root)


def promised_disk_bytes(tx: Transaction) -> int:
    """The disk space that filling all volumes would take."""
    spaces = (_space(tx, root, None) for root in _ROOTS.get(tx).values())
    return min(DISK_FACTOR * sum(max(0, space.bytes_max - space.bytes_used) for space in spaces), _PROMISED_MAX)


def _space(tx: Transaction, volume: int, uid: int | None) -> Space:
    """Return the usage and limits of a volume or a user. A user without a quota gets the volume's limits."""
    whole = OF_VOLUMES.get(tx, volume)
    account = whole if uid is None else OF_USERS.get(tx, volume, uid)
    bytes_max = whole.bytes_max if account.bytes_max is None else account.bytes_max
    files_max = whole.files_max if account.files_max is None else account.files_max
    return Space(account.bytes_used, bytes_max or 0, account.files_used, files_max or 0)
