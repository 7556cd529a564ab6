"""Reads Linux's TCP_INFO statistics of a connection."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from quorate.host import system

_FIELDS: Final = struct.Struct("=B51xII60xQ16xII")
_CLOSED_STATES: Final = (7, 8)
"""TCP_CLOSE and TCP_CLOSE_WAIT."""
_NOT_MEASURED: Final = 2**32 - 1


class TcpInfo(NamedTuple):
    """Selected fields of `struct tcp_info`. The defaults apply where it is unavailable."""

    state: int = 0
    last_data_recv: int = _NOT_MEASURED
    """Milliseconds since data was last received."""
    last_ack_recv: int = _NOT_MEASURED
    """Milliseconds since the last acknowledgement, such as a FIN."""
    bytes_acked: int = 0
    notsent_bytes: int = 0
    min_rtt: int = _NOT_MEASURED
    """Minimum round trip in microseconds. The smoothed one would include the delayed ACKs of a quiet link."""

    @property
    def silence_before_close(self) -> float:
        """The seconds between the peer's last data and its close, read or not. 0 if it is open."""
        return (self.last_data_recv - self.last_ack_recv) / 1000 if self.state in _CLOSED_STATES else 0.0


def tcp_info_of(descriptor: int) -> TcpInfo:
    """Return a socket's statistics, or the defaults if they are unavailable or *descriptor* is negative (closed)."""
    if descriptor < 0:
        return TcpInfo()
    try:
        return TcpInfo(*_FIELDS.unpack(system.tcp_info(descriptor, _FIELDS.size)))
    except (OSError, struct.error):
        return TcpInfo()


def round_trip_of(descriptor: int) -> float | None:
    """Return the minimum round-trip time of the last minutes, in seconds, or None if it is unavailable."""
    microseconds = tcp_info_of(descriptor).min_rtt
    return None if microseconds == _NOT_MEASURED else microseconds / 1_000_000
