"""The root of a mount. `umount` looks at it first, so it has to answer even when the cluster does not."""

from __future__ import annotations

import asyncio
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
        self._cluster = cluster
        self._attributes = attributes
        self._space = space

    async def attributes(self) -> Attributes:
        """`stat`."""
        with suppress(OSError):  # TimeoutError is one
            self._attributes = await asyncio.wait_for(self._cluster.run(GetAttributes(self.inode)), _PATIENCE_SECONDS)
        return self._attributes

    async def space(self) -> Space:
        """`df`."""
        with suppress(OSError):
            self._space = await asyncio.wait_for(self._cluster.run(GetSpace(self.inode)), _PATIENCE_SECONDS)
        return self._space
