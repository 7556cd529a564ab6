"""Estimates the memory of a replica's state, and releases unused memory before and after the state is loaded."""

from __future__ import annotations

import gc
import sys
from contextlib import suppress
from typing import Final

from quorate.core.ports import Service
from quorate.host import system
from quorate.runtime.collector import Freezer
from quorate.runtime.disk.durable_service import DurableService
from quorate.services.emptying import emptied

_FREED_BYTES_KEPT: Final = 64 << 20
_BLOCK_BYTES_REUSED: Final = 16 << 20
_COLLECTIONS_MAX: Final = 6
_FREEZER: Final = Freezer()
_ROW_BYTES: Final = 150
_OBJECT_BYTES: Final = 80
"""What a table's row, and a Python object, take beyond their stored bytes."""
_OBJECTS_OF_THE_PROGRAM: Final = 500_000


def estimate_state(stored_bytes: int, rows: int) -> int:
    """Estimate the memory of a state. Unlike the size of the process, the estimate falls when data are deleted.

    The elements of Redis's containers are Python objects, which take many times their stored size. The interpreter's
    count covers them, and whatever else a service keeps, without a walk through the state.
    """
    objects = max(0, sys.getallocatedblocks() - _OBJECTS_OF_THE_PROGRAM)
    return stored_bytes + rows * _ROW_BYTES + objects * _OBJECT_BYTES


def drop_state(service: Service) -> None:
    """Empty a service whose closed storage is about to be loaded into a new instance. There may be no room for both."""
    if isinstance(service, DurableService):
        with suppress(Exception):  # a user's service may refuse, which only costs memory
            emptied(service.inner)


def settle_memory() -> None:
    """After loading the state, freeze it for the garbage collector and return unused heap to the OS.

    From then on the allocator retains some freed memory. Each checkpoint frees an interval's batches, and faulting in
    fresh pages would take a quarter of the time of large writes.
    """
    if _FREEZER in gc.callbacks:
        gc.callbacks.remove(_FREEZER)
        _collect_earlier_configurations()
    else:
        gc.collect()
    gc.freeze()
    gc.callbacks.append(_FREEZER)
    system.trim_heap(_FREED_BYTES_KEPT, _BLOCK_BYTES_REUSED)


def _collect_earlier_configurations() -> None:
    """Unfreeze and garbage-collect the objects of earlier configurations. This takes several passes, as what a native
    object held becomes collectable only after that object is freed."""
    gc.unfreeze()
    for _ in range(_COLLECTIONS_MAX):
        if not gc.collect():
            return
