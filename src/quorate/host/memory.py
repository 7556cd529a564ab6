"""The size of this process, and the fixed limit of its memory."""

from __future__ import annotations

import os
import resource
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePath
from typing import Final, NamedTuple

from quorate.host.system import process_bytes

_LIMIT_FILES: Final = {"": "memory.max", "memory": "memory.limit_in_bytes"}
"""The file with a cgroup's limit, by controller. Version 2 names none."""


class Usage(NamedTuple):
    """A limit of memory, and the bytes that count against it."""

    limit: int
    size: int


def memory_usage(sharers: int = 1) -> Usage:
    """Return this process's memory limit and its use of it. The limit is the lowest of its rlimits and of its share of
    the cgroup or the machine, which *sharers* replicas divide equally."""
    shared = min([os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), *cgroup_limits(Path("/"))]) // sharers
    limits = [(shared, "RssAnon")]
    if (data := resource.getrlimit(resource.RLIMIT_DATA)[0]) != resource.RLIM_INFINITY:
        limits.append((data, "VmData"))
    if (space := resource.getrlimit(resource.RLIMIT_AS)[0]) != resource.RLIM_INFINITY:
        # Libraries and mapped files take address space too.
        limits.append((max(0, space - process_bytes("VmSize") + process_bytes("VmData")), "VmData"))
    limit, field = min(limits)
    return Usage(limit, process_bytes(field))


def cgroup_limits(root: Path) -> Iterator[int]:
    """Yield the memory limits of this process's cgroup and its ancestors. A container sees only some of them."""
    with suppress(OSError):
        for line in (root / "proc/self/cgroup").read_text(errors="replace").splitlines():
            _, controller, path = line.split(":", 2)
            group = PurePath(path.lstrip("/"))
            for folder in (group, *group.parents) if controller in _LIMIT_FILES else ():
                with suppress(OSError, ValueError):  # "max" is no limit
                    yield int((root / "sys/fs/cgroup" / controller / folder / _LIMIT_FILES[controller]).read_text())
