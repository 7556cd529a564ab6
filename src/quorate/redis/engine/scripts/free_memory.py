"""Distinguishes a host that is out of memory from a script that has hit its limit. Lua reports both alike."""

from __future__ import annotations

import mmap


def require_free_memory(size: int) -> None:
    """Raise MemoryError unless the process can allocate *size* more bytes.

    This is a local failure, after which the replica retries (GUARD-2); it never becomes a result. The memory is not
    touched, so the check takes microseconds.
    """
    try:
        mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE).close()
    except OSError as error:
        raise MemoryError(f"a script needs {size >> 20} MB of free memory") from error
