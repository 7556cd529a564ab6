"""The helper process of `kernel_cache`. Its stdin is a command socket, and its stdout a clone of the FUSE device.

If the mount exits during a command, the helper fails the kernel's requests until that command finishes. It uses only
the standard library, so that it starts quickly.
"""

import codecs
import errno
import os
import select
import signal
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

NOTIFY: Final = b"n"
"""Command: write the following bytes to the device."""
TOUCH: Final = b"t"
"""Command: trigger a no-op SETATTR. Followed by inode, device, the pid of a process using the file, and mount point."""
DONE: Final = b"1"
PREFIX: Final = b".quorate-inode-"
"""Prefix of a special name: with an inode number appended, it resolves to that file, for this helper only."""
_MOUNT: Final = 0
_DEVICE: Final = 1
_MESSAGE_BYTES_MAX: Final = 256 << 10
_HEADER: Final = struct.Struct("=IiQ")
"""A reply header: length, error and request id. The id is at the same offset in a request."""
_PAUSE_SECONDS: Final = 0.001


def fail_requests(device: int, goes_on: Callable[[], bool]) -> None:
    """Answer every FUSE request with ENOTCONN while `goes_on()` is true, as the kernel does for a dead mount."""
    os.set_blocking(device, False)
    readable = select.poll()
    readable.register(device, select.POLLIN)
    while goes_on():
        readable.poll(1000 * _PAUSE_SECONDS)
        with suppress(OSError):  # no request waits, or this one takes no reply
            unique = _HEADER.unpack_from(os.read(device, _MESSAGE_BYTES_MAX))[2]
            os.write(device, _HEADER.pack(_HEADER.size, -errno.ENOTCONN, unique))


def mounts_of(table: str) -> Iterator[tuple[int, bytes]]:
    """Yield (device, mount point) for each line of the `mountinfo` file *table*, or nothing if it is unreadable."""
    with suppress(OSError), open(table, "rb") as lines:
        for line in lines:
            _, _, device, _, folder, *_ = line.split(b" ")
            major, minor = map(int, device.split(b":"))
            yield os.makedev(major, minor), codecs.escape_decode(folder)[0]


def _directories(device: int, pid: int, folder: bytes) -> Iterator[bytes]:
    """Yield candidate paths into the mount, which may have moved or be visible only to process *pid*."""
    yield folder
    for process in ("self", pid):
        root = f"/proc/{process}/root".encode()
        yield from (root + place for one, place in mounts_of(f"/proc/{process}/mountinfo") if one == device)
    yield b"/proc/%d/cwd" % pid


def _touch(inode: int, device: int, pid: int, folder: bytes) -> bool:
    """Trigger a no-op SETATTR on a file, and return whether it was reached.

    After `umount -l`, it may be reachable only through the descriptors of process *pid*.
    """
    is_read_only = False
    for directory in _directories(device, pid, folder):
        try:
            os.lchown(b"%b/%b%d" % (directory, PREFIX, inode), -1, -1)
        except OSError as error:
            if error.errno == errno.EINTR:  # the request was abandoned
                return False
            is_read_only |= error.errno == errno.EROFS
        else:
            return True
    for number in () if is_read_only else os.listdir(f"/proc/{pid}/fd"):
        with suppress(OSError):
            held = os.open(f"/proc/{pid}/fd/{number}", os.O_PATH)  # the program may close its own meanwhile
            try:
                if (found := os.fstat(held)).st_dev == device and found.st_ino == inode:
                    os.chown(f"/proc/self/fd/{held}", -1, -1)
                    return True
            finally:
                os.close(held)
    return False


def _carry_out(order: bytes) -> bool:
    try:
        if order.startswith(NOTIFY):
            return bool(os.write(_DEVICE, order.removeprefix(NOTIFY)))
        inode, device, pid, folder = order.removeprefix(TOUCH).split(b" ", 3)
        return _touch(int(inode), int(device), int(pid), folder)
    except OSError:  # the file, the program or the mount is gone
        return False


def _stand_in_for_the_mount() -> None:
    has_ended = select.poll()
    has_ended.register(_MOUNT, select.POLLRDHUP)
    has_ended.poll()
    fail_requests(_DEVICE, threading.main_thread().is_alive)


def _main() -> None:
    """Execute commands on the main thread, because the mount recognizes a notifier's requests by its pid."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # a service manager sends it to all processes of the mount
    threading.Thread(target=_stand_in_for_the_mount, daemon=True).start()
    with suppress(ConnectionError):
        while order := os.read(_MOUNT, _MESSAGE_BYTES_MAX):
            os.write(_MOUNT, DONE if _carry_out(order) else b"0")


if __name__ == "__main__":
    _main()
