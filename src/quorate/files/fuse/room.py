"""How much may be gathered. Near the end of a volume or a quota nothing is, so that `write` itself fails, as on a local
disk: many programs never look at `close`, or do not sync."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from time import monotonic
from typing import Final

from quorate.files.fuse.cluster import Cluster
from quorate.files.protocol.operations import GetSpace

USERS_MAX: Final = 1024
FRESH_SECONDS: Final = 1.0
_PATIENCE_SECONDS: Final = 2.0
_BLOCK_BYTES: Final = 64 << 10
"""A block counts up to its last written byte, so one byte may cost so many."""


@dataclass
class _Share:
    """Half of what was free for a user's files. The other half is left to other mounts, and to appends."""

    size: int
    asked_at: float
    spent: int = 0


class Room:
    """The free space in the volume of the inode *root*, as far as the mount knows it."""

    def __init__(self, cluster: Cluster, root: int) -> None:
        self._cluster = cluster
        self._root = root
        self._shares: dict[int, _Share] = {}

    async def take(self, owner: int, size: int, unwritten: int) -> bool:
        """Whether a write to a file of this user will very probably fit, after the *unwritten* bytes."""
        cost = size + _BLOCK_BYTES
        share = self._shares.get(owner)
        if (
            share is None
            or monotonic() - share.asked_at > FRESH_SECONDS
            or share.size - share.spent < cost <= share.size
        ):
            share = await self._ask(owner, unwritten)
        if share.size - share.spent < cost:
            return False
        for one in self._shares.values():  # they share the volume
            one.spent += cost
        return True

    async def _ask(self, owner: int, unwritten: int) -> _Share:
        """Without an answer the last one stays."""
        last = self._shares.get(owner)
        size = 0 if last is None else last.size
        with suppress(OSError):  # TimeoutError is one
            asked = asyncio.gather(*(self._cluster.run(GetSpace(self._root, uid)) for uid in (None, owner)))
            free = min(space.bytes_free for space in await asyncio.wait_for(asked, _PATIENCE_SECONDS))
            size = (free - unwritten) // 2
        if len(self._shares) >= USERS_MAX:
            self._shares.clear()
        share = self._shares[owner] = _Share(size, monotonic())
        return share
