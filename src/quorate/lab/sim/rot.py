"""Injection and detection of silent corruption (rot) in a service's memory."""

from __future__ import annotations

from collections.abc import Mapping
from random import Random
from typing import Any, Final, get_args

from quorate.core.ports import Service
from quorate.lab.sim.plan import MemoryRot, RotKind
from quorate.lab.sim.register import SHAPE, RegisterService
from quorate.messages.tree import NodeKind, Path, child_digests, kind_of_node
from quorate.state import Table

KINDS: Final[tuple[RotKind, ...]] = get_args(RotKind)
FINDS: Final = ("state-damaged", "state-diverged")
"""Trace events with which a replica reports corruption."""
TIMES_MAX: Final = 3
"""Maximum number of memory corruptions per replica."""


def draw_rots(random: Random, replicas: list[int], safety: int) -> tuple[MemoryRot, ...]:
    """Generate random memory corruption faults for these replicas."""
    return tuple(
        MemoryRot(random.randrange(safety), replica, random.choice(KINDS), random.random())
        for replica in replicas
        for _ in range(random.randint(1, TIMES_MAX))
    )


def damage(service: RegisterService, kind: RotKind, place: float) -> bool:
    """Silently corrupt a service's state. Return False if it holds nothing of this kind."""
    table = service.table
    if kind == "digest":
        return _damage_digest(table, place)
    keys = sorted(table)
    if not keys:
        return False
    table.damage_value(keys[int(place * len(keys))], b"rotten" if kind == "value" else None)
    return True


def _damage_digest(table: Table[Any], place: float) -> bool:
    """Corrupt one leaf's digest, and return whether there was any. An empty leaf has one if a sibling is non-empty."""
    first = int(place * SHAPE.leaves)
    return any(table.damage_digest(SHAPE.path_of(leaf % SHAPE.leaves)) for leaf in range(first, first + SHAPE.leaves))


class CorruptReplicas:
    """The replicas whose memory is damaged."""

    def __init__(self) -> None:
        self.replicas: set[int] = set()
        self.repaired: set[int] = set()
        """Replicas that have refetched their state, but not yet emitted the `state-fetched` event."""
        self.found: set[int] = set()
        """Replicas that have reported their corruption."""
        self.fetching: set[int] = set()
        """Replicas that are refetching their state. That also repairs any further corruption."""
        self.checkpoints: dict[int, tuple[int, bytes]] = {}
        """Number and digest of each corrupt replica's latest checkpoint."""

    def begin(self, replica: int) -> None:
        """Mark a replica's memory as corrupt."""
        is_fetching = replica in self.fetching
        self.end(replica)
        self.replicas.add(replica)
        if is_fetching:
            self.found.add(replica)
            self.fetching.add(replica)

    def hear(self, replica: int, event: str, details: Mapping[str, Any]) -> bool:
        """Track a replica's trace event. Return whether corruption exempts it from checking."""
        if event == "state-fetched":
            self.fetching.discard(replica)
        if replica not in self.replicas:
            return False
        if event in FINDS:
            self.found.add(replica)
            self.fetching.add(replica)
        if event == "stable":
            return replica not in self.found  # a lagging replica learns it later, from its peers
        if event != "checkpoint":
            return False
        self.checkpoints[replica] = (details["sequence_number"], details["digest"])
        return True

    def end(self, replica: int) -> None:
        """Clear a replica's corruption status."""
        for kind in (self.replicas, self.repaired, self.found, self.fetching):
            kind.discard(replica)
        self.checkpoints.pop(replica, None)


def is_whole(service: Service, sequence_number: int) -> bool:
    """Whether every node of a checkpoint's tree matches the digest in its parent."""
    unread: list[tuple[Path, bytes]] = [((), hashed(service, sequence_number))]
    while unread:
        path, digest = unread.pop()
        data = service.fetch(sequence_number, path) or b""
        kind = kind_of_node(path, data, digest)
        if kind is None:
            return False
        if kind is NodeKind.INNER:
            unread += [((*path, child), part) for child, part in enumerate(child_digests(data))]
    return True


def hashed(service: Service, sequence_number: int) -> bytes:
    """Finish hashing a checkpoint, and return its digest."""
    while (digest := service.digest(sequence_number)) is None:
        pass
    return digest
