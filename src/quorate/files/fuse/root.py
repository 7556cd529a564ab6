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
    """Gives the cluster's answer, or after a while the last one."""

    def __init__(self, cluster: Cluster, attributes: Attributes, space: Space) -> None:
        self.inode: Final = attributes.inode
        self.volume: Final = attributes.volume
        self._cluster = cluster
        self._attributes = attributes
        self._space = space

    async def attributes(self, uid: int) -> tuple[Attributes, bool]:
        """`stat`, and whether it is current. A user who cannot unmount waits: an old mode may let them in or not."""
        patience = _PATIENCE_SECONDS if uid in (0, os.getuid()) else None
        try:
            self.note(await asyncio.wait_for(self._cluster.run(GetAttributes(self.inode)), patience))
        except OSError:  # TimeoutError is one
            if patience is None:
                raise
            return self._attributes, False
        return self._attributes, True

    def note(self, file: Attributes) -> None:
        """The cluster has told the attributes of a file, which may be the root."""
        if file.inode == self.inode:
            self._attributes = file

    async def space(self) -> Space:
        """`df`."""
        with suppress(OSError):
            self._space = await asyncio.wait_for(self._cluster.run(GetSpace(self.inode)), _PATIENCE_SECONDS)
        return self._space
