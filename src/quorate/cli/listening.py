"""Whether the replicas that `quorate up` is about to start can listen at their addresses, all at the same time."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

from quorate.address import Address
from quorate.cli.supervisor import Listener
from quorate.config import Member
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError
from quorate.folders.folder import CLUSTER_FILE, ClusterFolder, load_configuration, load_replica_settings
from quorate.local.addresses import TAKEN, why_not_free
from quorate.own_command import own_name


def replicas_that_cannot_listen(cluster: ClusterFolder, gateway: Listener | None) -> dict[str, str]:
    """The replicas to leave out, as a map from public key to reason.

    A change of members may have given a replica a wrong address, and only a running cluster can correct that. So the
    cluster starts without them. Raises ConfigurationError if the others are no quorum, or if a port is taken before the
    first change: then it is the other program that has to go."""
    configuration = cluster.configuration
    unable: dict[int, str] = {}
    spare = configuration.replica_count - quorums_of(configuration.replica_count).quorum
    with ExitStack() as probes:
        if gateway is not None and configuration.number:  # a move may have given its port to a replica
            why_not_free(gateway.host, gateway.port, probes)
        for replica_id, folder in cluster.replicas_here().items():
            member = configuration.replicas[replica_id]
            if gateway and (gateway.host, gateway.port) == (member.host, member.port):
                raise ConfigurationError(
                    f"{gateway.gateway.option} {gateway}: replica {replica_id} listens there; name another port"
                )
            if why := _why_not_at_former_address(cluster, folder, member) or _why_not_at(folder, member, probes):
                unable[replica_id] = why
    for replica_id, why in unable.items():
        if len(unable) > spare or (TAKEN in why and not configuration.number):
            raise ConfigurationError(f"replica {replica_id} {why}; {_remedy_for(why)}")
    return {configuration.replicas[replica_id].public_key: f"it {why}" for replica_id, why in unable.items()}


def _why_not_at(folder: Path, member: Member, probes: ExitStack) -> str | None:
    host = load_replica_settings(folder).listen_host or member.host
    reason = why_not_free(host, member.port, probes)
    return reason and f"cannot listen on {Address(host, member.port)}: {reason}"


def _remedy_for(why: str) -> str:
    if TAKEN in why:
        return "free it, or have a new cluster made with another --dir"
    return "on the machine that has this address, start `quorate replica` with the replica's folder"


def _why_not_at_former_address(cluster: ClusterFolder, folder: Path, member: Member) -> str | None:
    """A replica that was moved while it was down starts at the address that its own folder names."""
    for known in load_configuration(folder).replicas:
        if known.public_key == member.public_key and (known.host, known.port) != (member.host, member.port):
            with ExitStack() as probes:
                if why := _why_not_at(folder, known, probes):
                    return f"{why}; `{own_name()} join {folder} {cluster.client() / CLUSTER_FILE}` tells it of its move"
    return None
