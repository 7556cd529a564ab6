"""Keeps the pauses of Python's garbage collector short, however large the state grows.

A full collection looks at every container: half a second for a stream of 300,000 entries, which costs views. So what
has survived a slow one is frozen. It is still freed when nothing refers to it, unless it is part of a cycle by then.
The state has no cycles.
"""

from __future__ import annotations

import gc
import time
from typing import Final

_OLDEST: Final = 2
SLOW_SECONDS: Final = 0.04


class Freezer:
    """A `gc` callback that freezes the survivors of a slow full collection."""

    def __init__(self, slow_seconds: float = SLOW_SECONDS) -> None:
        self._slow_seconds = slow_seconds
        self._began = 0.0

    def __call__(self, phase: str, info: dict[str, int]) -> None:
        """Time each full collection, and call `gc.freeze` after a slow one."""
        if info["generation"] != _OLDEST:
            return
        if phase == "start":
            self._began = time.thread_time()
        elif time.thread_time() - self._began >= self._slow_seconds:
            gc.freeze()
