"""What Linux knows of a TCP connection."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from quorate.host import system

_FIELDS: Final = struct.Struct("=52xI64xQ16xII")
_NOT_MEASURED: Final = 2**32 - 1


class TcpInfo(NamedTuple):
    """Some fields of `struct tcp_info`. The defaults are for a system that does not say."""

    last_data_recv: int = _NOT_MEASURED
    """The milliseconds since bytes last came."""
    bytes_acked: int = 0
    notsent_bytes: int = 0
    min_rtt: int = _NOT_MEASURED
    """In microseconds. The smoothed round trip of a quiet link includes delayed ACKs."""


def tcp_info_of(descriptor: int) -> TcpInfo:
    """A negative descriptor stands for a connection that has ended."""
    if descriptor < 0:
        return TcpInfo()
    try:
        return TcpInfo(*_FIELDS.unpack(system.tcp_info(descriptor, _FIELDS.size)))
    except (OSError, struct.error):
        return TcpInfo()


def round_trip_of(descriptor: int) -> float | None:
    """The shortest round trip of the last minutes, in seconds. None: the system does not say."""
    microseconds = tcp_info_of(descriptor).min_rtt
    return None if microseconds == _NOT_MEASURED else microseconds / 1_000_000
