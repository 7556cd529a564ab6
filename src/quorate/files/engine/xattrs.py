"""Operations on extended attributes. Those of a file share one row.

The namespaces `system.` and `security.` are refused: their attributes promise checks that the service does not make.
"""

from __future__ import annotations

from stat import S_ISREG, S_ISVTX
from typing import Final

from msgspec.structs import replace

from quorate.files.engine import inodes, permissions
from quorate.files.engine.execution import OperationContext
from quorate.files.engine.inodes import XATTRS, Inode
from quorate.files.engine.permissions import READ, WRITE
from quorate.files.protocol import limits, operations
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.results import Change, Data, Names

_USER: Final = b"user."
_TRUSTED: Final = b"trusted."


def get_xattr(run: OperationContext, operation: operations.GetXattr) -> Data:
    inode, values = _reach(run, operation.inode, operation.name, READ)
    need(operation.name in values, Errno.ENODATA)
    return Data(inode.attributes, values[operation.name])


def list_xattrs(run: OperationContext, operation: operations.ListXattrs) -> Names:
    names = XATTRS.get(run.tx, run.inode(operation.inode).number)
    return Names(sorted(name for name in names if name.startswith(_USER) or permissions.is_root(run.caller)))


def set_xattr(run: OperationContext, operation: operations.SetXattr) -> Change:
    inode, values = _reach(run, operation.inode, operation.name, WRITE)
    exists = operation.name in values
    need(operation.must_exist in (None, exists), Errno.EEXIST if exists else Errno.ENODATA)
    return _store(run, inode, {**values, operation.name: operation.value})


def remove_xattr(run: OperationContext, operation: operations.RemoveXattr) -> Change:
    inode, values = _reach(run, operation.inode, operation.name, WRITE)
    need(operation.name in values, Errno.ENODATA)
    return _store(run, inode, {name: value for name, value in values.items() if name != operation.name})


def _reach(run: OperationContext, number: int, name: bytes, right: int) -> tuple[Inode, dict[bytes, bytes]]:
    """Check the caller's *right* to the attribute *name*, and return the inode and all its extended attributes."""
    inode = run.inode(number)
    need(0 < len(name) <= limits.NAME_BYTES_MAX, Errno.ERANGE)
    need(name.startswith((_USER, _TRUSTED)), Errno.EOPNOTSUPP)
    hidden = Errno.EPERM if right == WRITE else Errno.ENODATA
    if name.startswith(_TRUSTED):
        need(permissions.is_root(run.caller), hidden)
    else:
        need(S_ISREG(inode.mode) or inode.is_directory, hidden)
        if right == WRITE and inode.is_directory and inode.mode & S_ISVTX:
            need(permissions.acts_as_owner(run.caller, inode), Errno.EPERM)
        permissions.need_rights(run.caller, inode, right)
    need(name not in (_USER, _TRUSTED) and b"\0" not in name, Errno.EINVAL)
    return inode, XATTRS.get(run.tx, inode.number)


def _store(run: OperationContext, inode: Inode, values: dict[bytes, bytes]) -> Change:
    size = sum(len(name) + len(value) for name, value in values.items())
    need(size <= limits.XATTR_BYTES_MAX and len(values) <= limits.XATTRS_MAX, Errno.ENOSPC)
    XATTRS.put(run.tx, values, inode.number)
    return inodes.change(inode, inodes.save(run.tx, inodes.changed(replace(inode, xattr_bytes=size), run.now)))
