"""Reads from `/proc` the details of a request's thread that FUSE does not provide."""

from __future__ import annotations

from pathlib import Path
from signal import SIGINT, SIGKILL, SIGQUIT, SIGTERM
from typing import Final

from quorate.files.protocol.limits import GROUPS_MAX

_ENDING_SIGNALS: Final = sum(1 << (number - 1) for number in (SIGINT, SIGQUIT, SIGKILL, SIGTERM))
"""Mask of the termination signals.

Other fatal signals appear as SIGKILL. SIGHUP is excluded, because a program that handles it usually continues.
"""
_PF_SIGNALED: Final = 0x400


def groups_of(pid: int) -> tuple[int, ...]:
    """The supplementary groups; none if the thread cannot be seen."""
    return tuple(map(int, _status(pid).get(b"Groups", b"").split()[:GROUPS_MAX]))


def is_asked_to_end(pid: int, *, even_if_handled: bool) -> bool | None:
    """Whether the thread has a termination signal pending, or None if the thread is not visible."""
    status = _status(pid)
    if not status:
        return None
    own, shared, blocked, handled = (int(status[name], 16) for name in (b"SigPnd", b"ShdPnd", b"SigBlk", b"SigCgt"))
    pending = (own | shared) & ~blocked & _ENDING_SIGNALS
    return bool(pending if even_if_handled else pending & ~handled)


def was_killed(pid: int) -> bool:
    """Whether the thread was killed by a signal and is only closing its files."""
    # Only a thread that is ending has no memory. Reading `stat` of another would wait for its `exec`, and that may be
    # waiting for the mount.
    if b"VmSize" in _status(pid):
        return False
    fields = _read(pid, "stat").rpartition(b")")[2].split()
    return bool(fields and int(fields[6]) & _PF_SIGNALED)


def _status(pid: int) -> dict[bytes, bytes]:
    lines = (line.partition(b":") for line in _read(pid, "status").split(b"\n") if line)
    return {name: value for name, _, value in lines}


def _read(pid: int, name: str) -> bytes:
    try:
        return Path(f"/proc/{pid}/{name}").read_bytes()
    except OSError:
        return b""
