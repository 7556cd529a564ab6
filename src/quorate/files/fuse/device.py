"""Mounts and unmounts a folder: root with system calls, and other users through `fusermount3`."""

from __future__ import annotations

import ctypes
import errno
import io
import os
import shutil
import socket
import subprocess
from pathlib import Path
from typing import Final, NamedTuple

from quorate.errors import ConfigurationError
from quorate.files.fuse.wire import TRANSFER_BYTES
from quorate.files.mount_points import need_empty
from quorate.host import system

DEVICE: Final = "/dev/fuse"
_HELPER: Final = "fusermount3"
_TYPE: Final = "fuse.quorate"
_MS_RDONLY: Final = 1
_MS_NOEXEC: Final = 8
_MS_NOSUID_AND_NODEV: Final = 2 | 4
"""Mount flags that disable setuid files and devices, as any client of the volume can create them as root."""
_MNT_DETACH_AND_NOFOLLOW: Final = 2 | 8
_FUSE_DEV_IOC_CLONE: Final = 0x8004E500


class Options(NamedTuple):
    """How a folder is mounted."""

    source: str
    """The source name shown by `df` and `mount`."""
    is_for_all_users: bool = False
    is_read_only: bool = False
    is_noexec: bool = False

    @property
    def of_fuse(self) -> list[str]:
        """The FUSE mount options. `default_permissions` covers checks that never reach the service, as in `open`."""
        return ["default_permissions", f"max_read={TRANSFER_BYTES}", *(["allow_other"] * self.is_for_all_users)]


def prepare(folder: Path, *, nonempty: bool = False) -> Path:
    """Return the resolved path of an empty mount point, creating it or removing a dead mount if needed.

    Raises ConfigurationError.
    """
    if not system.IS_LINUX:
        raise ConfigurationError("mounting needs Linux: use `quorate gateway nfs` or `quorate files`")
    if not os.path.exists(DEVICE):
        raise ConfigurationError(f"{DEVICE} is missing: run `modprobe fuse`, or give the container this device")
    if not os.access(DEVICE, os.R_OK | os.W_OK):
        raise ConfigurationError(f"this user may not open {DEVICE}: mount as root, or ask for access to it")
    folder = Path(os.path.realpath(folder))
    unmount_if_dead(folder)
    if is_mounted(folder):
        raise ConfigurationError(f"{folder} is mounted already")
    need_empty(folder, only_warns=nonempty)
    return folder


def mount(folder: Path, options: Options) -> int:
    """Mount, and return the open device. Closing it fails every request, and leaves the mount dead."""
    return mount_directly(folder, options) if os.geteuid() == 0 else mount_through_helper(folder, options)


def mount_directly(folder: Path, options: Options) -> int:
    """Mount with the system call, which requires root. Return the open device."""
    flags = ctypes.c_ulong(_MS_NOSUID_AND_NODEV | _MS_RDONLY * options.is_read_only | _MS_NOEXEC * options.is_noexec)
    try:
        device = os.open(DEVICE, os.O_RDWR)
    except OSError as error:
        raise ConfigurationError(f"{DEVICE} cannot be opened: {error.strerror}") from None
    data = ",".join([f"fd={device},rootmode=40000,user_id={os.getuid()},group_id={os.getgid()}", *options.of_fuse])
    if reason := _call("mount", os.fsencode(options.source), bytes(folder), _TYPE.encode(), flags, data.encode()):
        os.close(device)
        raise ConfigurationError(f"{folder} cannot be mounted: {reason}; in a container, root needs CAP_SYS_ADMIN")
    return device


def mount_through_helper(folder: Path, options: Options) -> int:
    """Mount through `fusermount3`, which sets nosuid and nodev. Return the device that it passes over a socket."""
    source = options.source.replace("\\", "\\\\").replace(",", "\\,")
    flags = ["ro" if options.is_read_only else "rw", "noexec" if options.is_noexec else "exec"]
    words = [f"fsname={source}", "subtype=quorate", *flags, *options.of_fuse]
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            _run_helper(["-o", ",".join(words), "--", str(folder)], theirs.fileno())
        _, [device], _, _ = socket.recv_fds(ours, 1, 1)
    os.set_inheritable(device, False)
    return device


def clone(mounted: int) -> io.FileIO:
    """Clone a mount's device descriptor. Closing one of several fails only the requests that were read from it."""
    other = io.FileIO(DEVICE, "r+")
    request = ctypes.c_ulong(_FUSE_DEV_IOC_CLONE)
    if reason := _call("ioctl", other.fileno(), request, ctypes.byref(ctypes.c_uint32(mounted))):
        other.close()
        raise OSError(errno.ENOLCK, f"{DEVICE} cannot be cloned: {reason}")
    return other


def is_mounted(folder: Path) -> bool:
    """Whether a Quorate volume is mounted on the absolute path *folder*, even if its server process has died."""
    found = system.mount_at(folder)
    return found is not None and found.kind == _TYPE


def unmount_if_dead(folder: Path) -> None:
    """Lazily unmount a volume whose server is gone. A live mount belongs to another process, and is left alone."""
    if not is_mounted(folder) or not _is_dead(folder):
        return
    if os.geteuid() != 0:
        _run_helper(["-u", "-z", "--", str(folder)])
    elif reason := _call("umount2", bytes(folder), _MNT_DETACH_AND_NOFOLLOW):
        raise ConfigurationError(f"{folder} cannot be unmounted: {reason}")


def _is_dead(folder: Path) -> bool:
    try:
        os.statvfs(folder)
    except OSError as error:
        return error.errno in (errno.ENOTCONN, errno.ECONNABORTED)
    return False


def _call(function: str, *arguments: object) -> str:
    """Call a libc function. Return its error message, or "" on success."""
    has_failed = getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments)
    return os.strerror(ctypes.get_errno()) if has_failed else ""


def _run_helper(arguments: list[str], *channel: int) -> None:
    if shutil.which(_HELPER) is None:
        raise ConfigurationError(f"{_HELPER} is missing, and only root can do without it: install the package fuse3")
    environment = os.environ | ({"_FUSE_COMMFD": str(channel[0])} if channel else {})
    done = subprocess.run([_HELPER, *arguments], env=environment, pass_fds=channel, capture_output=True, check=False)
    if done.returncode:
        raise ConfigurationError(os.fsdecode(done.stderr).strip() or f"{_HELPER} failed")
