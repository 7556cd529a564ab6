"""Pure functions that measure availability and check that no acknowledged write is lost."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

MICROSECONDS = 1_000_000


class Availability(NamedTuple):
    """Throughput and outages during an attack."""

    operations: int
    """How many operations were completed during the attack."""
    operations_per_second: float
    longest_gap_seconds: float
    """The longest time without a completed operation, between the begin of the attack and the end of the work."""
    recovery_seconds: float | None
    """Time from the start of the attack to the end of its last outage; 0 without an outage, None if one persists."""


def availability(completed: Sequence[int], begin: int, end: int, over: int, disruption: int) -> Availability:
    """Compute throughput and outages from the sorted completion times of operations, in microseconds.

    The attack lasts from *begin* to *end*, and the workload until *over*. A gap longer than *disruption* is an outage.
    """
    during = sum(1 for moment in completed if begin <= moment < end)
    gaps = gaps_of(completed, begin, over)
    longest = max((last - first for first, last in gaps), default=0)
    disrupted = [(first, last) for first, last in gaps if last - first > disruption and first <= end]
    lasts = bool(disrupted) and disrupted[-1][1] == over
    until = disrupted[-1][1] - begin if disrupted else 0
    return Availability(
        operations=during,
        operations_per_second=during * MICROSECONDS / max(1, end - begin),
        longest_gap_seconds=longest / MICROSECONDS,
        recovery_seconds=None if lasts else until / MICROSECONDS,
    )


def gaps_of(completed: Sequence[int], begin: int, over: int) -> list[tuple[int, int]]:
    """Return the (start, end) intervals between consecutive completions, from *begin* to *over*."""
    moments = [begin, *(moment for moment in completed if begin < moment < over), over]
    return list(pairwise(moments))


def rate(completed: Sequence[int], begin: int, end: int) -> float:
    """Operations a second between two moments."""
    return sum(1 for moment in completed if begin <= moment < end) * MICROSECONDS / max(1, end - begin)


class Appended(NamedTuple):
    """The unique strings appended to one register, either acknowledged or of unknown outcome."""

    acknowledged: Collection[str]
    unknown: Collection[str]


def account(appended: Mapping[str, Appended], values: Mapping[str, str]) -> list[str]:
    """Return the problems in the final values of append-only registers. Each appended token ends with a full stop. An
    acknowledged token must occur exactly once, and any other at most once."""
    problems = []
    for key, (acknowledged, unknown) in sorted(appended.items()):
        found = Counter(part + "." for part in values[key].split(".") if part not in ("", "-"))
        lost = sorted(text for text in acknowledged if found[text] == 0)
        twice = sorted(text for text, count in found.items() if count > 1)
        foreign = sorted(set(found) - set(acknowledged) - set(unknown))
        problems += [f"{key}: the acknowledged append {text} is lost" for text in lost]
        problems += [f"{key}: the append {text} was executed {found[text]} times" for text in twice]
        problems += [f"{key}: {text} was never appended by a caller" for text in foreign]
    return problems


def grown(before: Mapping[str, int], after: Mapping[str, int]) -> dict[str, int]:
    """The counters that have grown, and by how much."""
    return {name: count - before.get(name, 0) for name, count in after.items() if count > before.get(name, 0)}
