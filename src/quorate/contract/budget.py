"""The budget of a request: how much work it may still do before its remaining operations are postponed (EXEC-3).

A service has it as `request_budget`. The core fills it for each request, and the service subtracts what its operations
cost, in units of about a nanosecond. That decides what is executed, so all replicas must count alike: never by time,
and never by what a cache holds.
"""

from __future__ import annotations

from array import array
from typing import Final, TypeAlias

Budget: TypeAlias = "array[int]"
"""The remaining budget, in a one-element array shared with native code."""
UNITS_PER_WORK_MS: Final = 100_000
"""Budget units per millisecond of `operation_work_ms`: a request gets about a tenth of that time. With less, resending
the postponed operations would cost throughput."""


def new_budget() -> Budget:
    """Return an empty work budget, which the core refills for each request."""
    return array("q", [0])


def has_deterministic_access(service: object) -> bool:
    """Whether the service's own class sets `deterministic_access`, promising that all replicas read and write the same
    keys. The flag is not inherited, as a subclass may add a cache."""
    return bool(vars(type(service)).get("deterministic_access"))
