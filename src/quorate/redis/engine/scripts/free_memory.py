"""Tells a machine that is short of memory from a script that has reached its limit. Lua reports both alike."""

from __future__ import annotations

import mmap


def require_free_memory(size: int) -> None:
    """Raise MemoryError unless the process could get so many more bytes. That is the trouble of one replica, which
    tries again later (GUARD-2), and never a result. The memory is not touched, so this takes microseconds."""
    try:
        mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE).close()
    except OSError as error:
        raise MemoryError(f"a script needs {size >> 20} MB of free memory") from error
