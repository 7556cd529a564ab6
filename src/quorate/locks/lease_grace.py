"""The rule for leases after an outage, which files and the batteries share. Times are in microseconds.

Nobody can renew during an outage, and the agreed time jumps over it. So a lease whose check comes late gets a grace
period. It gets only one between two renewals, or repeated outages would keep a dead holder's lease alive.
"""

from __future__ import annotations

from typing import Final

WATCH: Final = 10_000_000
"""A lease is checked within this time before it expires, to detect an outage that ends too late for a renewal."""
OUTAGE: Final = 5_000_000
_GRACE: Final = 30_000_000


def after_check(ends: int, had_grace: bool, due: int, now: int) -> tuple[int, bool]:
    """Return a lease's expiry and whether it has had its grace period, if the check that was *due* runs *now*."""
    if now - due >= OUTAGE and not had_grace:
        return max(ends, now + _GRACE), True
    return ends, had_grace
