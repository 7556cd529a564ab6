"""The program that `kernel_cache` starts. Its input is a socket that brings orders, and its output is a clone of the
mount's device.

If the mount ends while the kernel works on an order, it fails the kernel's requests until that work is over. It uses
only the standard library, so that it starts at once.
"""

import errno
import os
import select
import signal
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final

NOTIFY: Final = b"n"
"""The order to write the bytes that follow to the device."""
TOUCH: Final = b"t"
"""The order to set no attribute of the file at the path that follows."""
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
            with suppress(OSError):  # the file or the mount is gone, or the mount is read-only
                if order.startswith(NOTIFY):
                    os.write(_DEVICE, order.removeprefix(NOTIFY))
                else:
                    os.chown(order.removeprefix(TOUCH), -1, -1)
            os.write(_MOUNT, b".")


if __name__ == "__main__":
    _main()
