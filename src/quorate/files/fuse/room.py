"""Estimates free space, to decide whether a write may be buffered.

Near a volume or quota limit, writes are not buffered, so that `write` itself fails as on a local disk. Many programs
never check `close`, or do not sync.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from time import monotonic
from typing import Final, NamedTuple

from quorate.files.fuse.cluster import Cluster
from quorate.files.protocol.operations import GetSpace

USERS_MAX: Final = 1024
FRESH_SECONDS: Final = 1.0
_PATIENCE_SECONDS: Final = 2.0
_SLACK_BYTES: Final = 68 << 10
"""Maximum quota cost of a write beyond its size. A block is charged up to its last written byte, rounded up."""


def cost_of(size: int, pieces: int = 1) -> int:
    """Return the worst-case quota cost of writing *size* bytes in *pieces* separate ranges."""
    return size + pieces * _SLACK_BYTES


class _Share(NamedTuple):
    """This mount's budget for one user: half of the free space. The other half is left to other mounts."""

    size: int
    taken_before: int
    asked_at: float


class Room:
    """The mount's estimate of the free space in the volume *root*."""

    def __init__(self, cluster: Cluster, root: int) -> None:
        self._cluster = cluster
        self._root = root
        self._shares: dict[int, _Share] = {}
        self._taken = 0
        """The worst-case cost of all writes so far."""
        self._committing = 0

    async def take(self, owner: int, size: int, unwritten: int) -> bool:
        """Charge a write of *size* bytes to the user *owner*, and return whether it almost certainly fits. *unwritten*
        is the quota cost of the writes that are still buffered.
        """
        cost, share = cost_of(size), self._shares.get(owner)
        if share is None or monotonic() - share.asked_at > FRESH_SECONDS or self._left(share) < cost <= share.size:
            share = await self._ask(owner, unwritten + self._committing)
        self._taken += cost
        return self._left(share) >= 0

    @contextmanager
    def committing(self, size: int) -> Iterator[None]:
        """Account for an unbuffered write in flight, which the cluster's free space may not reflect yet."""
        self._committing += cost_of(size)
        try:
            yield
        finally:
            self._committing -= cost_of(size)

    def forget(self, owner: int) -> None:
        """Discard a user's cached budget, after a file was transferred to that user."""
        self._shares.pop(owner, None)

    def _left(self, share: _Share) -> int:
        return share.size - (self._taken - share.taken_before)

    async def _ask(self, owner: int, under_way: int) -> _Share:
        """Refresh a user's budget from the cluster. If that fails, keep the remainder of the old one."""
        share, taken = self._shares.get(owner, _Share(0, self._taken, 0)), self._taken
        with suppress(OSError):  # includes TimeoutError
            asked = asyncio.gather(*(self._cluster.run(GetSpace(self._root, uid)) for uid in (None, owner)))
            free = min(space.bytes_free for space in await asyncio.wait_for(asked, _PATIENCE_SECONDS))
            share = _Share((free - under_way) // 2, taken, 0)
        if len(self._shares) >= USERS_MAX:
            self._shares.clear()
        self._shares[owner] = share._replace(asked_at=monotonic())
        return share
