"""Keeps a client's configuration and the `cluster.toml` in its folder in sync across reconfigurations."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError
from quorate.folders.folder import load_configuration
from quorate.folders.member_folders import save_configuration

LOOK_SECONDS: Final = 1.0


def write_down(folder: Path, configuration: ClusterConfiguration) -> None:
    """Save a newer configuration in the client's folder, or log a warning. If it is not saved, the client learns it
    from the replicas again at each start.
    """
    try:
        save_configuration(folder, configuration)
    except (OSError, ConfigurationError) as error:
        remedy = "copy cluster.toml from a replica before all replicas that this folder names are gone"
        fields = {"folder": str(folder), "why": str(error), "remedy": remedy}
        logging.getLogger("quorate").warning("configuration-not-saved", extra={"fields": fields})


async def look_when_cut_off(
    folder: Path, is_cut_off: Callable[[], bool], follow: Callable[[ClusterConfiguration], None]
) -> None:
    """While too few replicas are reachable, poll the client's folder for a newer configuration.

    All replicas that it knows may have left, and another process or an operator may have updated the folder.
    """
    while True:
        await asyncio.sleep(LOOK_SECONDS)
        if is_cut_off():
            with suppress(ConfigurationError):
                follow(load_configuration(folder))
