"""The program that `pages` starts. It passes notices from a socket, its input, to a clone of the device, its output.

If the mount ends while the kernel works on a notice, it fails the kernel's requests until that work is over. It uses
only the standard library, so that it starts at once.
"""

import errno
import os
import select
import signal
import struct
import threading
from contextlib import suppress
from typing import Final

_MOUNT: Final = 0
_DEVICE: Final = 1
_MESSAGE_BYTES_MAX: Final = 1 << 20
_HEADER: Final = struct.Struct("=IiQ")
"""Of a reply: its length, an error, and the request's number, which stands at the same place in the request."""
_PAUSE_SECONDS: Final = 0.001


def _pass_notices_on() -> None:
    with suppress(ConnectionError):
        while notice := os.read(_MOUNT, _MESSAGE_BYTES_MAX):
            with suppress(OSError):  # the kernel has forgotten the file, or the whole mount
                os.write(_DEVICE, notice)
            os.write(_MOUNT, b".")


def _fail_a_request() -> None:
    with suppress(OSError):  # no request waits, or this one takes no reply
        unique = _HEADER.unpack_from(os.read(_DEVICE, _MESSAGE_BYTES_MAX))[2]
        os.write(_DEVICE, _HEADER.pack(_HEADER.size, -errno.ENOTCONN, unique))


def _main() -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # a service manager sends it to all processes of the mount
    os.set_blocking(_DEVICE, False)
    worker = threading.Thread(target=_pass_notices_on)
    worker.start()
    mount_has_ended = select.poll()
    mount_has_ended.register(_MOUNT, select.POLLRDHUP)
    mount_has_ended.poll()
    while worker.is_alive():
        if select.select([_DEVICE], [], [], _PAUSE_SECONDS)[0]:
            _fail_a_request()


if __name__ == "__main__":
    _main()
