"""Builds a simulated cluster's configuration and keys. All simulations share the same keys, which are cached."""

from __future__ import annotations

from functools import cache
from typing import NamedTuple

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.auth.keys import KeyPair
from quorate.config import ClientEntry, ClusterConfiguration, Member
from quorate.lab.sim.known_keys import KnownKeyPair
from quorate.lab.sim.plan import Plan


class Cluster(NamedTuple):
    """The configuration and key pairs of a simulated cluster."""

    configuration: ClusterConfiguration
    replica_keys: tuple[KeyPair, ...]
    client_keys: tuple[KeyPair, ...]

    def authenticator(self, replica: int) -> ReplicaAuthenticator:
        """Create a fresh authenticator for a starting replica, without the session keys of any earlier process."""
        return ReplicaAuthenticator(replica, self.replica_keys[replica], self.configuration)


def cluster_of(plan: Plan) -> Cluster:
    """Build the configuration and keys for a plan."""
    replica_keys = tuple(key_pair("replica", at) for at in range(plan.replicas))
    client_keys = tuple(key_pair("client", 0 if one.shares_key else at) for at, one in enumerate(plan.clients))
    strangers = {change.client for change in plan.access if not change.is_revoked}
    has_administrator = bool(plan.access or plan.changes or plan.time_resets)
    configuration = ClusterConfiguration(
        cluster_id="51" * 16,
        incarnation="0a" * 16,
        service="register",
        replicas=tuple(Member(f"replica-{at}", 1 + at, pair.public_key.hex()) for at, pair in enumerate(replica_keys)),
        clients=tuple(
            ClientEntry(
                f"client-{at}",
                pair.public_key.hex(),
                administrator=has_administrator and at == 0,
                owner=f"member-{at % 2}" if plan.settings.multi_party else "",
            )
            for at, pair in enumerate(client_keys)
            if at not in strangers and not (at and plan.clients[at].shares_key)
        ),
        settings=plan.settings,
    )
    return Cluster(configuration, replica_keys, client_keys)


@cache
def key_pair(role: str, at: int) -> KeyPair:
    """Return the deterministic key pair for a role and index. Anyone can derive it, so use it only in simulations."""
    return KnownKeyPair(f"simulated {role} {at}".encode().ljust(32))
