"""Measures the memory that a call needs, also in compiled code, which `tracemalloc` does not see."""

from __future__ import annotations

import ctypes
from collections.abc import Callable
from pathlib import Path

_RESET_PEAK = "5"


def megabytes_needed_by(call: Callable[[], object]) -> int:
    """How much larger this process was at the highest point of the call than before it."""
    ctypes.CDLL(None).malloc_trim(0)  # otherwise the call could reuse what earlier tests have freed, unseen
    Path("/proc/self/clear_refs").write_text(_RESET_PEAK)
    before = _peak_kilobytes()
    call()
    return (_peak_kilobytes() - before) >> 10


def _peak_kilobytes() -> int:
    return int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])
