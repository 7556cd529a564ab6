"""Diagnoses full memory, and full, slow and hanging disks, from the replicas' reports. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf
from typing import Final

from quorate.core.quorum import quorums_of
from quorate.messages.report import Disk
from quorate.monitor.answers import Replica
from quorate.runtime.health.agreement import name_replicas
from quorate.runtime.health.readiness import hangs

SLOW_SECONDS: Final = 0.25
REMEDY: Final = "look at the disk of its `storage`, and at the kernel's log"
_FULL_BYTES: Final = 1 << 20
_FREE_BYTES_MIN: Final = 100 << 20
_FREE_BYTES_PLENTY: Final = 10 << 30
_FREE_SHARE_MIN: Final = 0.05


def hanging_disks(replicas: Sequence[Replica]) -> Iterator[str]:
    """Report each hanging disk as a problem."""
    for replica in replicas:
        if replica.disk is not None and hangs(replica.disk):
            seconds = replica.disk.waiting_seconds
            yield f"the disk of replica {replica.id} has not finished a write for {seconds:.0f} seconds: {REMEDY}"


def damaged_files(replicas: Sequence[Replica]) -> Iterator[str]:
    """Report each replica with deleted or damaged storage files that it has not rewritten yet."""
    for replica in replicas:
        if names := ", ".join(replica.damaged_files):
            yield (
                f"replica {replica.id} has deleted or damaged files to write again ({names}): "
                "keep it running; if this lasts, make a backup, and give it write access and room for a copy of them"
            )


def is_nearly_full(free: int, size: int) -> bool:
    """Whether free space is low enough for a warning."""
    return size > 0 and free < min(max(_FREE_BYTES_MIN, _FREE_SHARE_MIN * size), _FREE_BYTES_PLENTY, size / 2)


def is_full(replica: Replica) -> bool:
    """Whether a replica's disk is full. It may still vote until its files have to grow."""
    disk = replica.disk
    return disk is not None and bool(disk.size_bytes) and (disk.free_bytes or 0) < _FULL_BYTES


def full_disks(replicas: Sequence[Replica]) -> Iterator[str]:
    """Report a problem for each full disk, unless its replica already reports failed writes."""
    for replica in filter(is_full, replicas):
        if not replica.storage_trouble:
            yield f"the disk of replica {replica.id} is full, so it will stop voting: make room"


def nearly_full_disks(replicas: Sequence[Replica]) -> Iterator[str]:
    """Return a note for each nearly full disk."""
    for replica in replicas:
        disk = None if replica.storage_trouble or is_full(replica) else replica.disk
        if disk and disk.room_bytes is not None and disk.room_bytes < 0:
            lacking = -(disk.room_bytes >> 20)
            yield f"the disk of replica {replica.id} lacks {lacking:,} MB of its reserve: make room"
        elif disk and is_nearly_full(free := _usable_bytes(disk), disk.size_bytes or 0):
            beyond = "" if disk.room_bytes is None else " beyond its reserve"
            yield f"the disk of replica {replica.id} has only {free >> 20:,} MB free{beyond}: make room"


def _usable_bytes(disk: Disk) -> int:
    """Return the free bytes beyond the disk's reserve, or all free bytes if the replica reports no reserve."""
    return (disk.free_bytes or 0) if disk.room_bytes is None else disk.room_bytes


def _memory_room(replica: Replica) -> float:
    return inf if replica.memory is None or replica.memory.room_bytes is None else replica.memory.room_bytes


def nearly_full_memory(replicas: Sequence[Replica]) -> Iterator[str]:
    """Return a note for each replica whose state has little room left in memory."""
    for replica in replicas:
        if replica.memory and (room := _memory_room(replica)) < _FREE_SHARE_MIN * replica.memory.limit_bytes:
            yield (
                f"replica {replica.id} has room for {max(0, int(room)) >> 20:,} MB more in its memory of "
                f"{replica.memory.limit_bytes >> 20:,} MB: delete data, or add memory"
            )


def disk_alarm(replicas: Sequence[Replica]) -> Iterator[str]:
    """Report a problem if f + 1 replicas have the disk alarm on."""
    weak = quorums_of(len(replicas)).weak
    if sum(replica.disk_alarm for replica in replicas) < weak:
        return
    if sum(_memory_room(replica) < ((replica.disk and replica.disk.room_bytes) or inf) for replica in replicas) >= weak:
        yield "the memory is nearly full, so writes that add data are refused: delete data, or add memory"
    else:
        yield (
            "the disks are nearly full, so writes that add data are refused: delete data, or enlarge the disks; "
            "a running backup may hold deleted data until it ends"
        )


def would_raise_alarm(replicas: Sequence[Replica]) -> bool:
    """Whether f + 1 replicas have no room on disk or in memory: the condition for the disk alarm."""
    rooms = (min(replica.disk.room_bytes or 0, _memory_room(replica)) for replica in replicas if replica.disk)
    return sum(room < 0 for room in rooms) >= quorums_of(len(replicas)).weak


def oversized_volumes(replicas: Sequence[Replica]) -> Iterator[str]:
    """Yield a note if filling the file service's volumes would take more disk space than some replicas have."""
    disks = {replica.id: replica.disk for replica in replicas if replica.disk}
    excess = {
        at: disk.promised_bytes - max(0, disk.room_bytes or 0) for at, disk in disks.items() if disk.promised_bytes
    }
    if small := [replica_id for replica_id, size in excess.items() if size > 0]:
        yield (
            f"full volumes would need up to {max(1, max(excess.values()) >> 20):,} MB more disk space at "
            f"{name_replicas(small)}, counting twice their size: enlarge the disks, or shrink a volume with "
            "`quorate volume resize DIR NAME --size BYTES`"
        )


def slow_disks(replicas: Sequence[Replica]) -> Iterator[str]:
    """Return a note for each slow disk."""
    for replica in replicas:
        seconds = (replica.disk.sync_seconds or 0) if replica.disk else 0
        if seconds > SLOW_SECONDS:
            yield (
                f"the disk of replica {replica.id} takes {seconds:.2f} seconds for a sync: see what else uses it, "
                "or move `storage` to a quicker one"
            )
