"""Adding and revoking clients in a simulation. The first client is the administrator."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorate.auth.authenticator import ClientAuthenticator
from quorate.core.replica import Replica
from quorate.lab.sim.cluster import Cluster
from quorate.lab.sim.nodes import Environment, ReplicaNode
from quorate.lab.sim.plan import AccessChange, Plan
from quorate.messages.access import (
    AccessOperation,
    AddClient,
    AssignOwner,
    Grant,
    PermitAction,
    RevokeClient,
    RevokeOwner,
    encode_access,
)
from quorate.messages.protocol import Request

FIRST_TIMESTAMP: Final = 2**60
"""Timestamp of the administrator's first request. It exceeds any with which a client opens a session."""
BETWEEN_CHANGES: Final = 2**40
ASK_AGAIN_EVERY: Final = 200_000
_ACTION: Final = "SWAPDB 0 1"
"""A restricted action among the sample operations of Redis."""


def frame_of(
    authenticator: ClientAuthenticator,
    index: int,
    change: AccessChange,
    key: bytes,
    is_repeated: bool,
    is_multi_party: bool = False,
) -> bytes:
    """Build the administrator's request frame for the plan's *index*-th access change, which concerns client *key*.

    A retransmission is signed, like that of any client (REQ-3).
    """
    grant = Grant(key, f"client-{change.client}")
    operations: list[AccessOperation] = [RevokeClient(key) if change.is_revoked else AddClient(grant)]
    if is_multi_party and change.is_revoked and index % 2:
        operations = [AssignOwner((key,), "leaver"), RevokeOwner("leaver")]
    if is_multi_party:
        keys = key, authenticator.client_id
        operations += [AssignOwner(keys, f"member-{index}"), *(PermitAction(one, _ACTION) for one in keys)]
    timestamp = FIRST_TIMESTAMP + index * BETWEEN_CHANGES
    return authenticator.seal(
        Request(authenticator.client_id, 0, timestamp, tuple(map(encode_access, operations))), is_repeated
    )


class AccessChanges:
    """Submits a plan's access changes in order, each once some replica has executed the previous one."""

    def __init__(self, world: Environment, plan: Plan, cluster: Cluster, replicas: Sequence[ReplicaNode]) -> None:
        self._world: Final = world
        self._is_multi_party: Final = plan.settings.multi_party
        self._changes: Final = plan.access
        self._keys: Final = cluster.client_keys
        self._administrator: Final = ClientAuthenticator(cluster.client_keys[0], cluster.configuration)
        self._replicas: Final = replicas

    def ask(self, index: int = 0) -> None:
        """Submit change *index* when it is due, retry until a correct replica executes it, then submit the next."""
        if index < len(self._changes):
            self._world.schedule(max(self._world.now, self._changes[index].at), lambda: self._ask(index))

    def _ask(self, index: int, is_repeated: bool = False) -> None:
        change = self._changes[index]
        key = self._keys[change.client].public_key
        if self._is_done(key, change.is_revoked):
            self.ask(index + 1)
            return
        frame = frame_of(self._administrator, index, change, key, is_repeated, self._is_multi_party)
        for replica in range(len(self._replicas)):
            self._world.transmit(len(self._replicas), replica, frame)
        self._world.schedule(self._world.now + ASK_AGAIN_EVERY, lambda: self._ask(index, is_repeated=True))

    def _is_done(self, key: bytes, is_revoked: bool) -> bool:
        replicas = [node.behaviour for node in self._replicas if isinstance(node.behaviour, Replica)]
        tables = [replica.core.tables.access for replica in replicas]
        return any(key in table.revoked() if is_revoked else table.grant(key) is not None for table in tables)
