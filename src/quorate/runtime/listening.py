"""A replica's listening address."""

from __future__ import annotations

import logging

from quorate.folders.folder import ReplicaFolder
from quorate.net.addresses import host_to_bind


async def address_to_bind(folder: ReplicaFolder) -> tuple[str, int]:
    """Return the host and port at which the replica's peers can reach it. `listen_host` overrides the host."""
    host, port = folder.listens_at
    if folder.settings.listen_host or await host_to_bind(host, (one.host for one in folder.configuration.replicas)):
        return host, port
    logging.getLogger("quorate").info("listening-on-all-interfaces", extra={"fields": {"host": host, "port": port}})
    return "", port
