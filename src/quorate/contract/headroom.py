"""The headroom: how many bytes a service's state may still grow (SPACE-6).

A service has it as `disk_headroom`, and subtracts what its operations add. The disk table sets it, and keeps it in
checkpoints, so all replicas must count alike. Tables and stores therefore count net sizes: a user's service may reach
the same state by writes in a different order.
"""

from __future__ import annotations

from array import array
from typing import Final, TypeAlias

Headroom: TypeAlias = "array[int]"
"""The remaining bytes, in a one-element array shared with native code."""
NO_LIMIT: Final = 1 << 62


def new_headroom() -> Headroom:
    """Return a counter of allowed state growth that starts without a limit."""
    return array("q", [NO_LIMIT])
