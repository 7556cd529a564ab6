"""The bounds of the model checker's search."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.config import Settings
from quorate.core.quorum import primary_of
from quorate.errors import ConfigurationError

REPLICAS: Final = 4
"""Group size: the smallest that tolerates a Byzantine replica."""
REQUESTS_MAX: Final = 2
EPOCH: Final = 1_800_000_000_000_000
"""The wall clock time: the year 2027, in microseconds."""

SETTINGS: Final = Settings(batch_requests_max=1, scrub_interval_ms=0)
"""The model's settings. One request per batch keeps digests few, and scrubbing is off as nothing is corrupted."""


class Bounds(NamedTuple):
    """The size of the model. Messages beyond a bound are lost, as any message may be."""

    requests: int = 1
    """Number of correct client requests, and of sequence numbers explored."""
    views: int = 2
    """How many views are explored, beginning with view 0."""
    traitors: tuple[int, ...] = (0,)
    is_reduced: bool = True
    """Whether to reduce states (see `forgetting`) and deliver votes in bundles.

    False is for checking these reductions on the smallest models.
    """
    clocks: int = 2
    """Number of distinct wall clock values among the replicas.

    With 2, the primary of view 0 proposes a different time, and so a different digest, than later primaries.
    """

    powers: frozenset[str] | None = None
    """The types of messages that the traitors use. None: all types."""
    early_proposals: bool = False
    power_cuts: bool = False
    """Whether correct replicas may lose power, any number of times and even mid-step."""

    @property
    def correct(self) -> tuple[int, ...]:
        """The replicas that follow the protocol."""
        return tuple(replica for replica in range(REPLICAS) if replica not in self.traitors)

    @property
    def primaries(self) -> frozenset[int]:
        """The replicas that are the primary of an explored view."""
        return frozenset(primary_of(view, REPLICAS) for view in range(self.views))

    @property
    def symmetric(self) -> tuple[int, int] | None:
        """Two symmetric correct replicas: neither is ever primary, so their ids are interchangeable."""
        backups = [replica for replica in self.correct if replica not in self.primaries]
        return (backups[0], backups[1]) if len(backups) == 2 else None

    def wall_of(self, replica: int) -> int:
        """Return a replica's wall clock time, which is constant."""
        return EPOCH + (0 if replica == 0 or self.clocks == 1 else 1)

    def check(self) -> None:
        """Raise an error if the bounds are unsupported."""
        if not 1 <= self.requests <= REQUESTS_MAX:
            raise ConfigurationError(f"{self.requests} requests: 1 or {REQUESTS_MAX} can be explored")
        if not 1 <= self.views <= REPLICAS:
            raise ConfigurationError(f"{self.views} views: 1 to {REPLICAS} can be explored")
        if not all(0 <= traitor < REPLICAS for traitor in self.traitors) or len(self.correct) < 2:
            raise ConfigurationError(f"traitors {self.traitors}: name at most two of replicas 0 to {REPLICAS - 1}")
