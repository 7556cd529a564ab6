"""Which operations on replicated objects are refused while the disks are nearly full (SPACE-3, SPACE-6)."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import starmap
from typing import Final

from quorate import features
from quorate.contract.headroom import NO_LIMIT
from quorate.core.ports import Context
from quorate.objects.coordination.lock_queues import WAIT, has_queue
from quorate.objects.declaration.builtin_methods import DELETE, OF_SERVICE
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.dispatch import method_of
from quorate.objects.rows import GARBAGE, ChangedRows, Rows
from quorate.objects.wire.calls import Call

_ENOSPC: Final = 28
_NO_SPACE: Final = "the replicas' disks lack room: write less, delete data, or enlarge the disks"
_NO_ROOM: Final = "the replicas' disks or memory lack room: write less, delete data, or enlarge them"
_ALWAYS_ALLOWED: Final = frozenset({"renew", "release", "resign", "take", "done"})
"""Methods of batteries allowed even on a full disk, so that lease holders can finish and queues can drain."""
_ALLOWED_DURING_ALARM: Final = frozenset({"acquire", "stand", WAIT.name})
"""Methods of batteries allowed during a disk alarm, as a cleanup job may need a lock. They must still fit into the disk
headroom, because the number of leases is unbounded.
"""
_DISCARD_BYTES: Final = 128
"""Maximum temporary growth of the state from clearing a container, whose entries are garbage-collected later."""


def refuse_growth(
    registry: ClassRegistry, calls: Sequence[Call], before: Rows, after: ChangedRows, headroom: int, context: Context
) -> None:
    """Raise OSError if the calls' storage growth exceeds any call's allowance."""
    if not outgrows(before, after, 0 if context.is_disk_full else headroom):
        return
    if outgrows(before, after, min(_allowance(registry, call, before, headroom, context) for call in calls)):
        raise no_space(context)


def no_space(context: Context) -> OSError:
    """The error of an operation for which the replicas lack room."""
    return OSError(_ENOSPC, _NO_ROOM if context.state_format >= features.MEMORY_IN_ERRORS else _NO_SPACE)


def outgrows(before: Rows, after: ChangedRows, allowed: int) -> bool:
    """Whether the changes grow the state by more than *allowed* bytes."""
    written = sum(starmap(_size, after.changed.items()))
    if written <= allowed:
        return False
    growth = written - sum(_size(key, before.get(key)) for key in after.changed)
    discarded = (after.get(GARBAGE) or 0) - (before.get(GARBAGE) or 0)
    return growth > max(allowed, 0) + discarded * _DISCARD_BYTES


def _size(key: bytes, row: object) -> int:
    if row is None:
        return 0
    return len(key) + (len(row) if isinstance(row, bytes) else 0)


def _allowance(registry: ClassRegistry, call: Call, rows: Rows, headroom: int, context: Context) -> int:
    if call.method in OF_SERVICE or call.method == DELETE:
        return NO_LIMIT
    stored, method = method_of(registry, call, context.state_format)
    if method.only_reads:  # it may have migrated the object
        return NO_LIMIT
    if stored.info.is_battery and method.name in _ALWAYS_ALLOWED | _ALLOWED_DURING_ALARM:
        if rows.get(stored.key_of(call.name)) is not None:
            return NO_LIMIT if method.name in _ALWAYS_ALLOWED else headroom
        if has_queue(stored.info, context.state_format):  # a free lock has no row, so it cannot be told from a new one
            return headroom
    return 0 if context.is_disk_full else headroom
