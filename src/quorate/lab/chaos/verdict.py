"""The result of a chaos run."""

from __future__ import annotations

from msgspec import Struct


class Verdict(Struct, frozen=True, kw_only=True):
    """The violations and statistics of a chaos run."""

    seed: int
    replicas: int
    seconds: float
    """Length of the period in which faults were started."""
    problems: tuple[str, ...] = ()
    """The violations found; empty if the run passed."""
    faults: dict[str, int] = {}
    """How often each fault has hit a replica, a gateway or a file."""
    restores: int = 0
    """How often the cluster was restored from its folders."""
    skipped: dict[str, int] = {}
    """Faults that are not possible on this machine."""
    why_skipped: str = ""
    operations: int = 0
    """How many operations were answered."""
    unknown_outcomes: int = 0
    failures: dict[str, int] = {}
    """Counts of the operations with an unknown outcome, by cause."""
    keys: int = 0
    longest_outage_seconds: float = 0.0
    """The longest time without any answer after all replicas had been killed."""
    longest_gap_seconds: float = 0.0
    """The longest time without a reply, excluding whole-cluster outages."""
    slowest_recoveries: dict[str, float] = {}
    """For each fault the longest time from its end until the replica was up to date again, in seconds."""
    views: int = 0
    """The highest view at the end."""
    incidents: dict[str, int] = {}
    """The replicas' incident counts since they last started."""
    apart: tuple[int, ...] = ()
    """Replicas that ended the run alone in a view change."""
