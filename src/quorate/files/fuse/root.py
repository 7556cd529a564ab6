"""The root of a mount. `umount` looks at it first, so it has to answer even when the cluster does not."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from typing import Final

from quorate.files.fuse.cluster import Cluster
from quorate.files.protocol.operations import GetAttributes, GetSpace
from quorate.files.protocol.results import Attributes, Space

_PATIENCE_SECONDS: Final = 2


class Root:
    """The root directory's attributes and free space, falling back to the last known values after a timeout."""

    def __init__(self, cluster: Cluster, attributes: Attributes, space: Space) -> None:
        self.inode: Final = attributes.inode
        self.volume: Final = attributes.volume
        self._cluster = cluster
        self._attributes = attributes
        self._space = space

    async def attributes(self, uid: int) -> tuple[Attributes, bool]:
        """Return the root's attributes, and whether they are current.

        Users who cannot unmount get no fallback, as a stale mode could wrongly grant or deny them access.
        """
        patience = _PATIENCE_SECONDS if uid in (0, os.getuid()) else None
        try:
            self.note(await asyncio.wait_for(self._cluster.run(GetAttributes(self.inode)), patience))
        except OSError:  # includes TimeoutError
            if patience is None:
                raise
            return self._attributes, False
        return self._attributes, True

    def note(self, file: Attributes) -> None:
        """Update the cached attributes if *file* is the root."""
        if file.inode == self.inode:
            self._attributes = file

    async def space(self) -> Space:
        """Return the volume's usage and limits, or the last known ones if the cluster does not respond."""
        with suppress(OSError):
            self._space = await asyncio.wait_for(self._cluster.run(GetSpace(self.inode)), _PATIENCE_SECONDS)
        return self._space
