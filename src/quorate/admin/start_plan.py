"""Which replicas `quorate up` runs, and whether the cluster can have a quorum. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError
from quorate.host.manual import MANUAL


class Obstacle(NamedTuple):
    """Why a replica cannot run."""

    reason: str
    remedy: str


LOST: Final = Obstacle("its folder is missing", f"put the folder back, or see {MANUAL}/operations/trouble.md")
EXITED: Final = Obstacle("it has exited", "see its log")
LocalReplicas = Mapping[str, Obstacle | None]
"""Local replicas by public key, each with its obstacle, or None if it can run."""


class StartPlan(NamedTuple):
    """Replica ids, grouped by whether they can start here, run elsewhere, or are blocked."""

    configuration: ClusterConfiguration
    runnable: list[int]
    elsewhere: list[int]
    blocked: dict[int, Obstacle]

    @property
    def spare(self) -> int:
        """Number of further replicas that may fail, assuming the remote ones run. Negative if there is no quorum."""
        return len(self.runnable) + len(self.elsewhere) - quorums_of(self.configuration.replica_count).quorum

    def require_quorum(self) -> None:
        """Raise ConfigurationError, with all obstacles, if too many replicas are blocked."""
        if self.spare < 0:
            reasons = "; ".join(f"{self.configuration.name_of(at)}: {one.reason}" for at, one in self.blocked.items())
            remedies = "; ".join(dict.fromkeys(one.remedy for one in self.blocked.values()))
            raise ConfigurationError(f"too few replicas can start for a quorum ({reasons}): {remedies}")


def plan_start(configuration: ClusterConfiguration, local: LocalReplicas) -> StartPlan:
    """Classify the members as runnable, remote or blocked. Only a reconfiguration adds replicas with folders elsewhere,
    so before the first one a missing folder counts as lost."""
    plan = StartPlan(configuration, [], [], {})
    for replica_id, member in enumerate(configuration.replicas):
        if member.public_key not in local and configuration.number:
            plan.elsewhere.append(replica_id)
        elif obstacle := local.get(member.public_key, LOST):
            plan.blocked[replica_id] = obstacle
        else:
            plan.runnable.append(replica_id)
    return plan
