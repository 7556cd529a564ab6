"""Creates the cluster under test: an ordinary one, with a client for each gateway and each library caller."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorate.config import ClientEntry, Settings, new_settings
from quorate.folders.creation import create_client, create_cluster
from quorate.folders.folder import CLUSTER_FILE, ClusterFolder, render_configuration
from quorate.lab.chaos.plan import SMALL_WORK_MS

SETTINGS: Final = new_settings(
    checkpoint_interval=32,
    key_refresh_ms=5000,
    recovery_pause_ms=1000,
    operation_work_ms=SMALL_WORK_MS,
    multi_party=True,
    history_bytes=1 << 30,
)
"""The cluster's settings. Acknowledged writes must be durable, as all replicas may be killed at once. Checkpoints, key
refreshes, recoveries and over-budget requests are frequent, so that a run sees many."""
GATEWAYS: Final = ("gateway-0", "gateway-1")
CLIENTS: Final = ("client", "client-1")
"""Folder names of the clients that use the Python library directly. `client` exists in every cluster."""


def make_members(
    directory: Path, addresses: Sequence[tuple[str, int]], service: str, settings: Settings = SETTINGS
) -> ClusterFolder:
    """Make the folders of all members."""
    cluster = create_cluster(directory, addresses, service, settings)
    new = [
        create_client(directory / name, cluster.configuration, ClientEntry(name, "", owner=name))
        for name in (*CLIENTS[1:], *GATEWAYS)
    ]
    configuration = msgspec.structs.replace(cluster.configuration, clients=(*cluster.configuration.clients, *new))
    text = render_configuration(configuration)
    for folder in [*cluster.replicas(), cluster.client()]:
        (folder / CLUSTER_FILE).write_text(text, encoding="utf-8")
    return cluster._replace(configuration=configuration)
