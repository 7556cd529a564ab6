"""A node that is too large for one answer: the replica sends the list of its parts, and is asked for one after another.

Example: a Redis hash of 20 MB stands in one leaf. The same goes for the root entry, when many clients' last results are
in it. What the parts make has to prove itself like any other node, so nobody is believed here.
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
"""A gibibyte. A replica that claims more lies: no service can hold it in one value."""
SECONDS_A_PART: Final = 2.0
"""Who is slower than 1 Mbit/s is passed over: it may want to delay."""
PAUSE_SECONDS: Final = 0.1
"""Before a busy replica is asked again."""

Ask = Callable[[tuple[Path, ...]], Awaitable[Pieces]]
"""Asks the replica that sent the list."""


async def complete(pieces: Pieces, ask: Ask) -> Pieces:
    """The answer with the whole node in the place of the list of its parts; without it, if the parts do not come or do
    not fit the list."""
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
    """All parts, one behind the other."""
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
