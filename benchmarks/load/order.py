"""What the suite asks of a load process."""

from __future__ import annotations

import msgspec

from benchmarks.load.operations import WRITES, Operations

WARM_UP_SHARE = 0.2
"""The unmeasured load before a turn, as a share of its length."""


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """One turn of a closed loop, or the filling of all keys."""

    outstanding: int = 1
    """Number of operations in flight."""
    seconds: float = 0.0
    warm_up: float = 0.0
    pids: list[int] = []
    """The servers whose CPU time and disk writes are counted."""
    operations: Operations = WRITES
    is_filling: bool = False


class Ready(msgspec.Struct, frozen=True):
    """The load process is connected."""

    ready: bool = True
