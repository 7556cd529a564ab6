"""Which operations on replicated objects are refused while the disks are nearly full (SPACE-3, SPACE-6)."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import starmap
from typing import Final

from quorate.objects.calls import Call
from quorate.objects.classes import DELETE
from quorate.objects.execution import method_of
from quorate.objects.format_2.classes import OF_SERVICE
from quorate.objects.lock_queues import WAIT, has_queue
from quorate.objects.rows import GARBAGE, ChangedRows, Rows
from quorate.objects.served import Served

_ENOSPC: Final = 28
_NO_SPACE: Final = "the replicas' disks are nearly full: delete data, or enlarge the disks"
_BOUNDED_METHODS: Final = frozenset({"acquire", "renew", "release", "stand", "resign", "take", "done", WAIT.name})
"""Methods of the built-in classes that add at most a lease. Locks must keep working, and queues must drain."""
_DISCARD_BYTES: Final = 128
"""Clearing a container first adds up to this much. Later ticks remove its entries."""


def refuse_growth(
    served: Served, calls: Sequence[Call], before: Rows, after: ChangedRows, allowed: int, state_format: int
) -> None:
    """Raise OSError if the calls would add more than *allowed* bytes."""
    if outgrows(before, after, allowed) and not all(_is_exempt(served, call, before, state_format) for call in calls):
        raise OSError(_ENOSPC, _NO_SPACE)


def outgrows(before: Rows, after: ChangedRows, allowed: int) -> bool:
    """Whether the changes add bytes, and more than *allowed*."""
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


def _is_exempt(served: Served, call: Call, rows: Rows, state_format: int) -> bool:
    if call.method in OF_SERVICE or call.method == DELETE:
        return True
    stored, method = method_of(served, call, state_format)
    if method.only_reads:  # it may have migrated the object
        return True
    # A free lock has no row, so it cannot be told from a new one.
    exists = has_queue(stored.kind, state_format) or rows.get(stored.key_of(call.name)) is not None
    return exists and stored.kind.is_built_in and call.method in _BOUNDED_METHODS
