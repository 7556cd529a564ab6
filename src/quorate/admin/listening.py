"""Checks that the replicas that `quorate up` is about to start can all bind their addresses at the same time."""

from __future__ import annotations

import errno
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from quorate.admin.start_plan import LocalReplicas, Obstacle
from quorate.config import Member
from quorate.errors import ConfigurationError
from quorate.folders.folder import CLUSTER_FILE, ClusterFolder, load_configuration, load_replica_settings
from quorate.host.own_command import own_name
from quorate.local.addresses import why_not_free
from quorate.services.registry import Gateway
from quorate.text.address import Address


class Listener(NamedTuple):
    """A service's gateway and its listening address."""

    gateway: Gateway
    host: str
    port: int
    options: tuple[str, ...] = ()
    """Further options of the gateway's command."""

    def __str__(self) -> str:
        return str(Address(self.host, self.port))


def probe_replicas(cluster: ClusterFolder, here: Mapping[int, Path], gateway: Listener | None) -> LocalReplicas:
    """Try to bind each local replica's address. Return, by public key, why it cannot listen, or None if it can."""
    local = {}
    with ExitStack() as probes:
        if gateway is not None:
            why_not_free(gateway.host, gateway.port, probes)
        for replica_id, folder in here.items():
            member = cluster.configuration.replicas[replica_id]
            if gateway and (gateway.host, gateway.port) == member.address:
                raise ConfigurationError(
                    f"{gateway.gateway.option} {gateway}: replica {replica_id} listens there; name another port"
                )
            local[member.public_key] = _probe_former(cluster, folder, member) or _probe(folder, member, gateway, probes)
    return local


def _probe(folder: Path, member: Member, gateway: Listener | None, probes: ExitStack | None) -> Obstacle | None:
    address = Address(load_replica_settings(folder).listen_host or member.host, member.port)
    if (why := why_not_free(*address, probes)) is None:
        return None
    if why.errno != errno.EADDRINUSE:
        remedy = "on the machine that has this address, start `quorate replica` with the replica's folder"
    elif gateway is not None and gateway.port == member.port:
        remedy = f"give the gateway another port with {gateway.gateway.option}"
    else:
        remedy = "free the port and start again"
    return Obstacle(f"it cannot listen on {address}: {why}", remedy)


def _probe_former(cluster: ClusterFolder, folder: Path, member: Member) -> Obstacle | None:
    """Check the old address of a replica that was moved while it was down, because it will start there."""
    for known in load_configuration(folder).replicas:
        has_moved = known.public_key == member.public_key and known.address != member.address
        if has_moved and (obstacle := _probe(folder, known, None, None)):
            command = f"{own_name()} join {folder} {cluster.client() / CLUSTER_FILE}"
            return Obstacle(obstacle.reason, f"`{command}` updates its address")
    return None
