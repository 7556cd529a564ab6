"""Which replica would be the fastest primary, from the round trips between the replicas. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import product
from statistics import mean
from typing import Final

from quorate.core.quorum import quorums_of
from quorate.monitor.answers import Replica

GAIN_FACTOR: Final = 1.3
GAIN_SECONDS: Final = 0.01
"""A move is advised only if it gains both this factor and this time."""

Delays = dict[tuple[int, int], float]
"""The seconds that a message takes from one replica to another."""


def note_on_primary(replicas: Sequence[Replica], primary: int) -> str | None:
    """Return `doctor`'s note: the advice to move the primary, or a remark that some long links are not measured."""
    if (delays := delays_between(replicas)) is not None:
        return advice(delays, len(replicas), primary)
    pings = (heard.ping_seconds or 0 for one in replicas for heard in (one.peers or {}).values())
    if max(pings, default=0) < 2 * GAIN_SECONDS:
        return None
    return "which replica would be the fastest primary is unknown, until all are up and have measured their links"


def delays_between(replicas: Sequence[Replica]) -> Delays | None:
    """Return the delays, or None unless all links are measured. The slower figure of a link's two ends counts, so no
    replica can make itself look closer."""
    delays = {(one.id, one.id): 0.0 for one in replicas}
    for one, other in product(replicas, repeat=2):
        if one is not other:
            heard = (one.peers or {}).get(str(other.id))
            if heard is None or heard.ping_seconds is None:
                return None
            longer = max(heard.ping_seconds / 2, delays.get((other.id, one.id), 0))
            delays[one.id, other.id] = delays[other.id, one.id] = longer
    return delays


def write_seconds(delays: Delays, count: int, primary: int) -> float:
    """Return the time that a write spends on the links, averaged over a client at each replica's site."""
    replicas, last = range(count), quorums_of(count).quorum - 1
    votes = [sorted(delays[primary, voter] + delays[voter, one] for voter in replicas) for one in replicas]
    prepared = [max(delays[primary, one], votes[one][last]) for one in replicas]
    return mean(
        delays[site, primary] + sorted(prepared[one] + delays[one, site] for one in replicas)[last] for site in replicas
    )


def advice(delays: Delays, count: int, primary: int) -> str | None:
    """Return the advice to move the primary, or None if that would gain little."""
    present = write_seconds(delays, count, primary)
    least, best = min((write_seconds(delays, count, one), one) for one in range(count))
    if present < max(GAIN_FACTOR * least, least + GAIN_SECONDS):
        return None
    return (
        f"with clients at all sites, a write would spend {1000 * least:.0f} ms on the links instead of "
        f"{1000 * present:.0f} if replica {best} were the primary: run `quorate primary DIR {best}`"
    )
