"""Fetches a node that is too large for one reply: first the list of its parts, then the parts.

Examples are a leaf with a Redis hash of 20 MB, or a root entry with many clients' last results. The reassembled node is
verified like any other, so the sender need not be trusted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from quorate.client.backups import Pieces
from quorate.errors import RequestFailed
from quorate.messages.protocol import BackupAnswer
from quorate.messages.tree import PARTS, PARTS_A_QUESTION, ROOT_ENTRY, Path, child_digests, leaf_digest, parted_node_of

PARTS_MAX: Final = 4096
"""Maximum number of parts per node (1 GiB). No service can hold a larger value."""
SECONDS_A_PART: Final = 2.0
"""Time allowed per part (1 Mbit/s), so that a faulty replica cannot stall the backup."""
PAUSE_SECONDS: Final = 0.1
"""Delay before retrying a busy replica."""

Ask = Callable[[tuple[Path, ...]], Awaitable[Pieces]]
"""Fetches parts from the replica that listed them."""


async def complete(pieces: Pieces, ask: Ask) -> Pieces:
    """Replace a trailing list of parts in *pieces* by the whole node, or drop it if parts are missing or invalid."""
    if not pieces.paths or pieces.paths[-1][-1:] != (PARTS,) or len(pieces.paths) != len(pieces.data):
        return pieces
    *paths, place = pieces.paths
    *others, digests = pieces.data
    node = parted_node_of(place)
    assert node is not None
    whole = await _gather(place, child_digests(digests), ask)
    if whole is None:
        return pieces._replace(paths=tuple(paths), data=tuple(others))
    if node != ROOT_ENTRY:
        return pieces._replace(paths=(*paths, node), data=(*others, whole))
    try:
        return pieces._replace(paths=(), data=msgspec.msgpack.decode(whole, type=tuple[bytes, ...]))
    except msgspec.DecodeError:
        return pieces._replace(paths=(), data=())


async def _gather(place: Path, digests: list[bytes], ask: Ask) -> bytes | None:
    """Fetch, verify and concatenate the parts. Returns None on failure."""
    if len(digests) > PARTS_MAX:
        return None
    parts: list[bytes] = []
    try:
        async with asyncio.timeout(SECONDS_A_PART * (PARTS_A_QUESTION + len(digests))):
            while len(parts) < len(digests):
                wanted = range(len(parts), min(len(parts) + PARTS_A_QUESTION, len(digests)))
                answer = await ask(tuple((*place, number) for number in wanted))
                if answer.answer == BackupAnswer.BUSY:
                    await asyncio.sleep(PAUSE_SECONDS)
                    continue
                came = list(zip(answer.paths, answer.data, strict=False))
                for path, data in came:
                    if path != (*place, len(parts)) or leaf_digest(path, data) != digests[len(parts)]:
                        return None
                    parts.append(data)
                if not came:
                    return None
    except (RequestFailed, TimeoutError):
        return None
    return b"".join(parts)
