"""Timeout messages that explain why an operation has no result. Pure."""

from __future__ import annotations

from typing import Final, NamedTuple

NO_ANSWER: Final = "no answer that enough replicas vouch for came in time"
START_THEM: Final = "start the replicas, or correct their addresses in cluster.toml"
_DIFFER: Final = (
    "their answers differ: is the service deterministic? `quorate status` names the call, and "
    "`quorate repair` shows the values and repairs the cluster"
)
_THROTTLED: Final = "they throttle this busy client in favour of others: make fewer calls at once, or raise the timeout"
_LOOK: Final = "`quorate status` says what each of them does, and names a call that has diverged or does not return"


class Reach(NamedTuple):
    """The number of connected replicas, and why the others are unreachable."""

    connected: int
    total: int
    needed: int
    """Number of connected replicas needed for a trusted result."""
    failures: str = ""
    """Connection errors, such as "replica 2 at 127.0.0.1:7002: Connection refused"."""
    remedy: str = ""
    """What to do if replicas refuse the client; empty if none does."""
    is_throttled: bool = False

    def describe(self) -> str:
        """Format a summary, such as "3 of 4 replicas are connected (replica 2 at ...: Connection refused)"."""
        count = f"{self.connected} of {self.total} replicas {'is' if self.connected == 1 else 'are'} connected"
        return f"{count} ({self.failures})" if self.failures else count


def explain(reach: Reach, answered: int | None = None, are_alike: bool = True) -> str:
    """Explain a timeout and suggest a remedy. *answered* is the number of replies, or None if nothing was sent."""
    if not are_alike:
        remedy = _DIFFER
    elif reach.connected < reach.needed:
        remedy = reach.remedy or START_THEM
    else:
        remedy = reach.remedy or (_THROTTLED if reach.is_throttled else _LOOK)
    count = "" if answered is None else f", {answered or 'none'} answered"
    return f"{reach.describe()}{count}; {remedy}"
