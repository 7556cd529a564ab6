"""Detects and describes replicas that signed different digests for a checkpoint."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from quorate.core.quorum import Quorums


class Disagreement(NamedTuple):
    """Replicas whose states have diverged."""

    sequence_number: int
    groups: tuple[tuple[int, ...], ...]
    """Replicas grouped by digest, the largest group first."""


def find_disagreement(signed: Mapping[int, Mapping[int, str]], quorums: Quorums) -> Disagreement | None:
    """The newest checkpoint for which replicas signed different digests. None if there is none. *signed* maps replica
    -> sequence number -> digest. The search ends at a checkpoint for which a quorum signed one digest and nobody
    another: whatever differed before it has been mended."""
    numbers = {number for digests in signed.values() for number in digests}
    for number in sorted(numbers, reverse=True):
        by_digest: dict[str, list[int]] = {}
        for replica, digests in sorted(signed.items()):
            if number in digests:
                by_digest.setdefault(digests[number], []).append(replica)
        if len(by_digest) > 1:
            groups = sorted(map(tuple, by_digest.values()), key=lambda group: (-len(group), group))
            return Disagreement(number, tuple(groups))
        if any(len(group) >= quorums.quorum for group in by_digest.values()):
            return None
    return None


def describe_disagreement(found: Disagreement, quorums: Quorums) -> str:
    """Describe which replicas disagree."""
    first, *others = found.groups
    at = f"at sequence number {found.sequence_number}"
    if len(first) >= quorums.weak and not any(len(group) >= quorums.weak for group in others):
        odd = name_replicas(sorted(replica for group in others for replica in group))
        return f"the state of {odd} differs from that of {name_replicas(first)} {at}"
    return f"replicas came to different states {at}: {' | '.join(map(name_replicas, found.groups))}"


def name_replicas(replicas: list[int] | tuple[int, ...]) -> str:
    """Format ids as `replica 2`, or `replicas 0, 1 and 3`."""
    *front, last = map(str, replicas)
    return f"replicas {', '.join(front)} and {last}" if front else f"replica {last}"


def describe_cause(service: str) -> str:
    """Say why correct replicas of this service can come to different states, and how to find out."""
    from quorate.services.registry import BUILT_IN  # `quorate status` rarely gets here

    machine = "a machine has another version of Quorate, other settings or bad memory"
    remedy = "`quorate repair DIR` shows the calls that differ, and repairs the cluster"
    if service in BUILT_IN:
        return f"{machine}; {remedy}"
    return f"either {service} is not deterministic, or {machine}; {remedy}"
