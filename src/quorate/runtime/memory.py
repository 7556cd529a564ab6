"""Gives back the memory that a replica needs no more, before and after it reads its state."""

from __future__ import annotations

import gc
from contextlib import suppress
from typing import Final

from quorate.core.ports import Service
from quorate.host import system
from quorate.runtime.collector import Freezer
from quorate.runtime.disk.durable_service import KeptService
from quorate.services.emptying import emptied

_FREED_BYTES_KEPT: Final = 64 << 20
_BLOCK_BYTES_REUSED: Final = 16 << 20
_COLLECTIONS_MAX: Final = 6
_FREEZER: Final = Freezer()


def drop_state(service: Service) -> None:
    """Empty a service whose storage is closed, and is about to be read into another. There may be no room for both."""
    if isinstance(service, KeptService):
        with suppress(Exception):  # a user's service may refuse, which only costs memory
            emptied(service.inner)


def settle_memory() -> None:
    """The state was read. The garbage collector need not look at it again, and memory that was needed only for
    reading is given back to the system. The C library would keep it.

    From now on it keeps some of what is freed: each checkpoint frees the bodies of an interval, and to get fresh pages
    for the next ones takes a quarter of the time of large writes."""
    if _FREEZER in gc.callbacks:
        gc.callbacks.remove(_FREEZER)
        _collect_earlier_configurations()
    else:
        gc.collect()
    gc.freeze()
    gc.callbacks.append(_FREEZER)
    system.trim_heap(_FREED_BYTES_KEPT, _BLOCK_BYTES_REUSED)


def _collect_earlier_configurations() -> None:
    """The collector cannot look into native objects. It finds what they held only in the pass after it freed them."""
    gc.unfreeze()
    for _ in range(_COLLECTIONS_MAX):
        if not gc.collect():
            return
