"""The round trip of a TCP connection, as the kernel has measured it."""

from __future__ import annotations

import socket
import struct
import sys
from typing import Final

_TCP_INFO: Final = 11
_MIN_RTT: Final = struct.Struct("=148xI")
"""`tcpi_min_rtt` in Linux' `struct tcp_info`. The smoothed round trip of a quiet link includes delayed ACKs."""
_NOT_MEASURED: Final = 2**32 - 1


def round_trip_of(descriptor: int) -> float | None:
    """The shortest round trip of the last minutes, in seconds. None: the system does not say."""
    if descriptor < 0 or not sys.platform.startswith("linux"):
        return None
    try:
        with socket.fromfd(descriptor, socket.AF_INET, socket.SOCK_STREAM) as copy:
            [microseconds] = _MIN_RTT.unpack(copy.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, _MIN_RTT.size))
    except (OSError, struct.error):
        return None
    return None if microseconds == _NOT_MEASURED else float(microseconds / 1_000_000)
