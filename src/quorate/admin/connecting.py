"""Connects a command to its cluster."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Final

from quorate.client import aio, from_folder

NO_WAIT: Final = 0.0
"""The timeout of a command that also works while the cluster is down, such as `status` or a gateway."""


def connect(
    directory: Path, timeout: float, *, passphrase: str | None = None
) -> AbstractAsyncContextManager[aio.AsyncClient]:
    """Connect as the client in *directory*. Raises ClusterUnreachable after *timeout* seconds.

    Unlike `quorate.connect` it has no default timeout, so a command cannot forget to pass its `--timeout`.
    """
    return from_folder.connect(directory, wait_seconds=timeout, passphrase=passphrase)
