"""The file service's operations as system calls on a local folder. A descriptor stands for each inode number."""

import ctypes
import os
import stat
from contextlib import contextmanager

from quorate.files.protocol import operations as op

LIBC = ctypes.CDLL(None, use_errno=True)
PUNCH_HOLE = 3  # with KEEP_SIZE


def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), "refused")


@contextmanager
def acting_for(caller):
    """Only this thread changes its identity, and only towards files."""
    umask = os.umask(0)
    LIBC.setfsgid(caller.gid)
    LIBC.setfsuid(caller.uid)
    try:
        yield
    finally:
        LIBC.setfsuid(os.geteuid())
        LIBC.setfsgid(os.getegid())
        os.umask(umask)


class Linux:
    def __init__(self, folder):
        folder.mkdir()
        folder.chmod(0o1777)
        self.descriptors = {op.ROOT: os.open(folder, os.O_PATH)}

    def close(self):
        for descriptor in self.descriptors.values():
            os.close(descriptor)

    def learn(self, inode, directory, name):
        if inode not in self.descriptors:
            self.descriptors[inode] = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=self.descriptors[directory])

    def stat(self, inode):
        return os.fstat(self.descriptors[inode])

    def path(self, inode):
        return b"/proc/self/fd/%d" % self.descriptors[inode]

    @contextmanager
    def opened(self, inode, flags):
        descriptor = os.open(self.path(inode), flags)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def run(self, operation):
        """What a query finds; None for other operations."""
        at = self.descriptors
        match operation:
            case op.Lookup(directory, name):
                return os.lstat(name, dir_fd=at[directory]).st_ino
            case op.ReadDirectory(directory):
                return sorted([b".", b"..", *os.listdir(self.path(directory))])
            case op.ReadLink(inode):
                return os.readlink(b"", dir_fd=at[inode])
            case op.Create(directory, name, mode):
                os.close(os.open(name, os.O_CREAT | os.O_EXCL, mode, dir_fd=at[directory]))
            case op.MakeDirectory(directory, name, mode):
                os.mkdir(name, mode, dir_fd=at[directory])
            case op.MakeSymlink(directory, name, target):
                os.symlink(target, name, dir_fd=at[directory])
            case op.MakeSpecial(directory, name, kind, mode):
                os.mknod(name, kind | mode, dir_fd=at[directory])
            case op.Link(inode, directory, name):
                os.link(self.path(inode), name, dst_dir_fd=at[directory], follow_symlinks=True)
            case op.Unlink(directory, name):
                os.unlink(name, dir_fd=at[directory])
            case op.RemoveDirectory(directory, name):
                os.rmdir(name, dir_fd=at[directory])
            case op.Rename(directory, name, new_directory, new_name, flag):
                checked(LIBC.renameat2(at[directory], name, at[new_directory], new_name, int(flag)))
            case op.SetAttributes():
                self.set_attributes(operation)
            case op.Read(inode, offset, count):
                with self.opened(inode, os.O_RDONLY) as file:
                    return os.pread(file, count, offset)
            case op.Write(inode, offset, data):
                with self.opened(inode, os.O_WRONLY | (os.O_APPEND if offset is None else 0)) as file:
                    os.pwrite(file, data, offset or 0)
            case op.Allocate(inode, offset, count):
                with self.opened(inode, os.O_WRONLY) as file:
                    checked(LIBC.fallocate64(file, 0, ctypes.c_int64(offset), ctypes.c_int64(count)))
            case op.PunchHole(inode, offset, count):
                with self.opened(inode, os.O_WRONLY) as file:
                    checked(LIBC.fallocate64(file, PUNCH_HOLE, ctypes.c_int64(offset), ctypes.c_int64(count)))
            case op.GetXattr(inode, name):
                return os.getxattr(self.path(inode), name)
            case op.SetXattr(inode, name, value, must_exist):
                flags = {None: 0, True: os.XATTR_REPLACE, False: os.XATTR_CREATE}[must_exist]
                os.setxattr(self.path(inode), name, value, flags)
            case op.RemoveXattr(inode, name):
                os.removexattr(self.path(inode), name)
            case _:
                raise AssertionError(operation)
        return None

    def set_attributes(self, operation):
        path = self.path(operation.inode)
        if operation.mode is not None:
            os.chmod(path, operation.mode)
        elif operation.size is not None:
            os.truncate(path, operation.size)
        elif operation.mtime == op.NOW:
            os.utime(path)
        elif operation.mtime is not None:
            os.utime(path, ns=(operation.atime, operation.mtime))
        else:
            os.chown(path, *(-1 if one is None else one for one in (operation.uid, operation.gid)))

    def summary(self, inode):
        """Local file systems differ in the size and the links of a directory."""
        found = self.stat(inode)
        counts = () if stat.S_ISDIR(found.st_mode) else (found.st_nlink, found.st_size)
        return oct(found.st_mode), found.st_uid, found.st_gid, *counts
