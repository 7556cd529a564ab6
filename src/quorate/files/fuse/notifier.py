"""The program that `kernel_cache` starts. Its input is a socket that brings orders, and its output is a clone of the
mount's device.

If the mount ends while the kernel works on an order, it fails the kernel's requests until that work is over. It uses
only the standard library, so that it starts at once.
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
"""The order to write the bytes that follow to the device."""
TOUCH: Final = b"t"
"""The order to set no attribute of a file. Its inode, its device, a program that uses it, and the folder follow."""
DONE: Final = b"1"
PREFIX: Final = b".quorate-inode-"
"""With its number behind this, a notifier finds any file in any directory. For others this name means nothing."""
_MOUNT: Final = 0
_DEVICE: Final = 1
_MESSAGE_BYTES_MAX: Final = 256 << 10
_HEADER: Final = struct.Struct("=IiQ")
"""Of a reply: its length, an error, and the request's number, which stands at the same place in the request."""
_PAUSE_SECONDS: Final = 0.001


def fail_requests(device: int, goes_on: Callable[[], bool]) -> None:
    """Answer every request with ENOTCONN, as the kernel does once no device is open."""
    os.set_blocking(device, False)
    readable = select.poll()
    readable.register(device, select.POLLIN)
    while goes_on():
        readable.poll(1000 * _PAUSE_SECONDS)
        with suppress(OSError):  # no request waits, or this one takes no reply
            unique = _HEADER.unpack_from(os.read(device, _MESSAGE_BYTES_MAX))[2]
            os.write(device, _HEADER.pack(_HEADER.size, -errno.ENOTCONN, unique))


def mounts_of(table: str) -> Iterator[tuple[int, bytes]]:
    """The devices and folders in a `mountinfo`; none if that cannot be read."""
    with suppress(OSError), open(table, "rb") as lines:
        for line in lines:
            _, _, device, _, folder, *_ = line.split(b" ")
            major, minor = map(int, device.split(b":"))
            yield os.makedev(major, minor), codecs.escape_decode(folder)[0]


def _directories(device: int, pid: int, folder: bytes) -> Iterator[bytes]:
    """Where the mount may be. It may have been moved, or be known only to the program."""
    yield folder
    for process in ("self", pid):
        root = f"/proc/{process}/root".encode()
        yield from (root + place for one, place in mounts_of(f"/proc/{process}/mountinfo") if one == device)
    yield b"/proc/%d/cwd" % pid


def _touch(inode: int, device: int, pid: int, folder: bytes) -> bool:
    """Whether the file was reached. After `umount -l` only the program's descriptors may lead to it."""
    is_read_only = False
    for directory in _directories(device, pid, folder):
        try:
            os.lchown(b"%b/%b%d" % (directory, PREFIX, inode), -1, -1)
        except OSError as error:
            if error.errno == errno.EINTR:  # the program waits no more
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
    """The main thread carries the orders out, as the mount knows its requests by the id of the process."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # a service manager sends it to all processes of the mount
    threading.Thread(target=_stand_in_for_the_mount, daemon=True).start()
    with suppress(ConnectionError):
        while order := os.read(_MOUNT, _MESSAGE_BYTES_MAX):
            os.write(_MOUNT, DONE if _carry_out(order) else b"0")


if __name__ == "__main__":
    _main()
