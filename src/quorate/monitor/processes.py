"""Diagnoses an unresponsive local process from the state of its threads in Linux.

A replica cannot always report a hanging disk itself: under load its event loop blocks on writes to mapped files.
"""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

from quorate.folders.folder import LOCK_FILE
from quorate.host import system

_WATCH_SECONDS: Final = 1.0
_UNINTERRUPTIBLE: Final = "D"
_STOPPED: Final = ("T", "t")


def why_stuck(pid: int) -> Literal["disk", "suspended"] | None:
    """Return whether a process is blocked on disk or suspended, or None if neither is seen.

    Healthy threads often wait for the disk too, so a thread counts only if it has not run for a second.
    """
    before = _threads(pid)
    if not any(state in (_UNINTERRUPTIBLE, *_STOPPED) for state, _ in before.values()):
        return None
    time.sleep(_WATCH_SECONDS)
    unmoved = {seen[0] for thread, seen in _threads(pid).items() if before.get(thread) == seen}
    if _UNINTERRUPTIBLE in unmoved:
        return "disk"
    return "suspended" if unmoved.intersection(_STOPPED) else None


def _threads(pid: int) -> dict[str, tuple[str, int]]:
    """Return each thread's state and number of voluntary context switches."""
    threads = {}
    for thread, fields in system.thread_statuses(pid).items():
        with suppress(KeyError):  # the thread has ended, or a sandbox omits fields
            threads[thread] = (fields["State"][:1], int(fields["voluntary_ctxt_switches"]))
    return threads


def holder_of(path: Path) -> int | None:
    """Return the pid in the folder's lock file if that process still has the file open, or else None."""
    lock = path / LOCK_FILE
    try:
        pid = int(lock.read_text(encoding="ascii"))
    except (FileNotFoundError, ValueError):
        return None
    return pid if system.may_have_open(pid, lock) else None
