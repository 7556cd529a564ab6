"""Helpers for discovering and entering a later configuration (MEMBER-7, MEMBER-8)."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable
from pathlib import Path
from typing import Final, TypeVar

from quorate.config import ClusterConfiguration, Settings
from quorate.contract.hooks import hooks_of, unwrapped
from quorate.core.ports import Service
from quorate.errors import ConfigurationError
from quorate.folders.folder import CLUSTER_FILE
from quorate.host import system
from quorate.net.handshake import Identity
from quorate.net.probe import probe
from quorate.net.tls import Credentials
from quorate.runtime.disk.disk_writer import RETRY_SECONDS
from quorate.runtime.open_links import Roster
from quorate.runtime.telemetry import Telemetry
from quorate.services.loading import with_settings

SETTINGS_OF_SERVICES: Final = ("request_bytes_max", "reply_bytes_max", "operation_work_ms")
"""The settings that `for_settings` uses. If one changes, the replica reloads its state into a new service."""
PROBE_PAUSE_SECONDS: Final = 3.0

_Result = TypeVar("_Result")


def keeps_service(service: Service, before: ClusterConfiguration, after: ClusterConfiguration) -> bool:
    """Whether the next configuration can go on with the same service."""
    if hooks_of(service).for_settings is None:
        return True
    return all(getattr(before.settings, name) == getattr(after.settings, name) for name in SETTINGS_OF_SERVICES)


def tell_settings(service: Service, settings: Settings) -> None:
    """Pass the next configuration's settings to a reused service."""
    with_settings(settings, unwrapped(service))


def may_save_configuration(folder: Path) -> bool:
    """Whether `cluster.toml` can be replaced. It cannot if it is a mount point, as a container's configuration often
    is. Nothing is written, since the disk may hang."""
    return os.access(folder, os.W_OK) and not system.mount_at(folder.resolve() / CLUSTER_FILE)


async def keep_trying(write: Callable[[], _Result], telemetry: Telemetry, end: asyncio.Future[bool]) -> _Result:
    """Retry *write* on disk errors until it succeeds or *end* is done.

    All replicas may have a full disk, and in-memory ones would lose the state if they exited.
    """
    while True:
        try:
            return write()
        except ConfigurationError as error:
            if end.done() or not isinstance(error.__cause__, OSError):
                raise
            telemetry.say_now_and_then(logging.WARNING, "configuration-waits", (), {"why": str(error)})
        await asyncio.sleep(RETRY_SECONDS)


async def probe_unconnected(identity: Identity, own_id: int, roster: Roster, credentials: Credentials | None) -> None:
    """Periodically probe the unconnected replicas with higher ids, which should have dialled this one. If either side
    missed a reconfiguration they may not know its address, so the probe carries the configuration chain."""
    replicas = identity.configuration.replicas
    while True:
        await asyncio.sleep(PROBE_PAUSE_SECONDS)
        unconnected = [one for at, one in enumerate(replicas) if at > own_id and roster.replica(at) is None]
        await asyncio.gather(*(probe(identity, one.host, one.port, credentials) for one in unconnected))
