"""Quorum sizes and replica roles. No other module computes f, f + 1 or the quorum."""

from __future__ import annotations

from typing import NamedTuple

from quorate.errors import require


class Quorums(NamedTuple):
    """The thresholds of a group of `replica_count` replicas."""

    replica_count: int
    faults: int
    """f, the replicas that may lie: (n - 1) // 3."""
    weak: int
    """Size of a weak certificate, f + 1, which includes at least one correct replica."""
    quorum: int
    """Quorum size: ceil((n + f + 1) / 2), or 2f + 1 when n = 3f + 1. Any two quorums share a correct replica."""


def quorums_of(replica_count: int) -> Quorums:
    """Return the thresholds for n >= 1 replicas (facts 1.1). With n < 4, f is 0 and no fault is tolerated."""
    require(replica_count >= 1, "a group has at least one replica")
    faults = (replica_count - 1) // 3
    quorum = (replica_count + faults + 2) // 2
    require(2 * quorum - replica_count >= faults + 1, "two quorums share f + 1 replicas")
    require(replica_count - faults >= quorum, "the correct replicas make a quorum")
    return Quorums(replica_count, faults, faults + 1, quorum)


def leavers_max(replica_count: int) -> int:
    """MEMBER-3: return how many replicas may leave in one change; f when n = 3f + 1.

    At least one correct signer of the transition then stays, and the others can fetch the state from it.
    """
    quorums = quorums_of(replica_count)
    return quorums.quorum - quorums.faults - 1


def primary_of(view: int, replica_count: int) -> int:
    """The primary of a view: v mod n (OSDI'99 section 4)."""
    return view % replica_count


def designated_of(client: bytes, session: int, timestamp: int, replica_count: int) -> int:
    """Return the replica that sends a request's large results in full (OSDI'99 5.1). It rotates to spread the load."""
    return (int.from_bytes(client[-2:], "big") + session + timestamp) % replica_count
