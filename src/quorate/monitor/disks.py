"""What the replicas' measurements say about their disks. Without side effects."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from quorate.monitor.answers import Replica
from quorate.runtime.health.readiness import hangs

SLOW_SECONDS: Final = 0.25
REMEDY: Final = "look at the disk of its `storage`, and at the kernel's log"
_FULL_BYTES: Final = 1 << 20
_FREE_BYTES_MIN: Final = 100 << 20
_FREE_BYTES_PLENTY: Final = 10 << 30
_FREE_SHARE_MIN: Final = 0.05


def hanging_disks(replicas: Sequence[Replica]) -> Iterator[str]:
    """A problem for each disk that hangs."""
    for replica in replicas:
        if replica.disk is not None and hangs(replica.disk):
            seconds = replica.disk.waiting_seconds
            yield f"the disk of replica {replica.id} has not finished a write for {seconds:.0f} seconds: {REMEDY}"


def is_nearly_full(free: int, size: int) -> bool:
    """Whether somebody should make room."""
    return size > 0 and free < min(max(_FREE_BYTES_MIN, _FREE_SHARE_MIN * size), _FREE_BYTES_PLENTY, size / 2)


def is_full(replica: Replica) -> bool:
    """Whether its disk has no room. It may still vote, until it needs more than the files that it has."""
    disk = replica.disk
    return disk is not None and bool(disk.size_bytes) and (disk.free_bytes or 0) < _FULL_BYTES


def full_disks(replicas: Sequence[Replica]) -> Iterator[str]:
    """A problem for each disk that is full, and has not refused a write yet."""
    for replica in filter(is_full, replicas):
        if not replica.storage_trouble:
            yield f"the disk of replica {replica.id} is full, so it will stop voting: make room"


def nearly_full_disks(replicas: Sequence[Replica]) -> Iterator[str]:
    """A note for each disk that is nearly full."""
    for replica in replicas:
        disk = None if replica.storage_trouble or is_full(replica) else replica.disk
        if disk and is_nearly_full(disk.free_bytes or 0, disk.size_bytes or 0):
            yield f"the disk of replica {replica.id} has only {(disk.free_bytes or 0) >> 20:,} MB free: make room"


def slow_disks(replicas: Sequence[Replica]) -> Iterator[str]:
    """A note for each disk that is slow."""
    for replica in replicas:
        seconds = (replica.disk.sync_seconds or 0) if replica.disk else 0
        if seconds > SLOW_SECONDS:
            yield (
                f"the disk of replica {replica.id} takes {seconds:.2f} seconds for a sync: see what else uses it, "
                "or move `storage` to a quicker one"
            )
