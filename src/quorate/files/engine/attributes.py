"""Operations on the owner, the mode, the size and the times of a file."""

from __future__ import annotations

from stat import S_IFMT, S_ISGID, S_ISLNK

from msgspec.structs import replace

from quorate.files.engine import contents, inodes, permissions
from quorate.files.engine.execution import OperationContext
from quorate.files.engine.inodes import Inode
from quorate.files.engine.permissions import WRITE, acts_as_owner, acts_in_group
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.errors import Errno, need
from quorate.files.protocol.operations import NOW, Access, GetAttributes, SetAttributes
from quorate.files.protocol.results import Attributes, Change, Rights


def get_attributes(run: OperationContext, operation: GetAttributes) -> Attributes:
    return run.inode(operation.inode).attributes


def access(run: OperationContext, operation: Access) -> Rights:
    inode = run.inode(operation.inode)
    return Rights(inode.attributes, permissions.rights(run.caller, inode))


def set_attributes(run: OperationContext, operation: SetAttributes) -> Change:
    before = run.inode(operation.inode)
    need(operation.if_ctime in (None, before.ctime), Errno.ECANCELED)
    if operation.size is None:
        inode = inodes.changed(before, run.now)
    else:
        inode = contents.resized(run, before, operation.size, operation.opened)
    if operation.uid is not None or operation.gid is not None:
        inode = _with_owner(run.caller, inode, operation.uid, operation.gid)
    if operation.mode is not None:
        inode = _with_mode(run.caller, inode, operation.mode)
    if operation.atime is not None or operation.mtime is not None:
        inode = _with_times(run.caller, inode, operation)
    return inodes.change(before, inodes.save(run.tx, inode))


def _with_owner(caller: Caller, inode: Inode, uid: int | None, gid: int | None) -> Inode:
    uid, gid = inode.uid if uid is None else uid, inode.gid if gid is None else gid
    need(acts_as_owner(caller, inode), Errno.EPERM)
    need(uid == inode.uid or permissions.is_root(caller), Errno.EPERM)
    need(gid == inode.gid or acts_in_group(caller, gid), Errno.EPERM)
    mode = inode.mode if inode.is_directory else permissions.without_privileges(caller, inode)
    return replace(inode, uid=uid, gid=gid, mode=mode)


def _with_mode(caller: Caller, inode: Inode, mode: int) -> Inode:
    need(not S_ISLNK(inode.mode), Errno.EOPNOTSUPP)
    need(acts_as_owner(caller, inode), Errno.EPERM)
    return replace(inode, mode=S_IFMT(inode.mode) | (mode if acts_in_group(caller, inode.gid) else mode & ~S_ISGID))


def _with_times(caller: Caller, inode: Inode, operation: SetAttributes) -> Inode:
    """Apply the new atime and mtime.

    A non-owner may only set them to now: with write permission, or as part of a resize, with which kernels send the
    current time.
    """
    atime, mtime = operation.atime, operation.mtime
    is_part_of_resizing = operation.size is not None and atime in (None, NOW) and mtime in (None, NOW)
    if not acts_as_owner(caller, inode) and not is_part_of_resizing:
        need(atime == mtime == NOW, Errno.EPERM)
        permissions.need_rights(caller, inode, WRITE)
    if atime is not None:
        inode = replace(inode, atime=inode.ctime if atime == NOW else atime)
    if mtime is not None:
        inode = replace(inode, mtime=inode.ctime if mtime == NOW else mtime)
    return inode
