"""Serves the tree nodes of a checkpoint, for state transfer and backups (ST-2; `messages.tree`).

A response holds up to 1 MiB of nodes, or a single larger one. For a node that does not fit a frame it holds the list of
its parts, which the requester then fetches.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

import msgspec

from quorate.core import allowance, guard
from quorate.core.context import Core
from quorate.core.parts import SplitNode
from quorate.core.state import HeldCheckpoint
from quorate.core.tables import encode_snapshot
from quorate.messages.history import PART_BYTES, SOURCES
from quorate.messages.tree import PARTS, ROOT_ENTRY, Path, list_of_parts, may_have_parts, part_of, parted_node_of

PIECES_BYTES_MAX: Final = 1 << 20
"""Maximum bytes of nodes per response. The requester asks again for the rest."""

RootEntry = Callable[[], tuple[bytes, ...]]
"""Returns a checkpoint's root entry: the data above the root of the service's tree."""


class FetchResponse(NamedTuple):
    """The contents of a response to a fetch."""

    paths: tuple[Path, ...]
    """Paths of the nodes; empty for the root entry."""
    pieces: tuple[bytes, ...]
    size: int
    """Bytes read to build the response, for rate limiting."""


class Piece(NamedTuple):
    """One item of a response: a node, a part of one, or a list of parts."""

    path: Path
    data: bytes
    size: int


def root_entry_of(held: HeldCheckpoint) -> tuple[bytes, ...]:
    """Return a checkpoint's root entry: the encoded core tables and the digest of the service's tree. Equal checkpoints
    give identical bytes."""
    rows = dict(sorted(held.tables.rows.items()))
    return encode_snapshot(msgspec.structs.replace(held.tables, rows=rows)), held.service_digest


def largest_piece(core: Core) -> int:
    """Return the size above which a tree node is sent in parts. A frame has room for the largest reply or batch, and
    for 1 MiB of nodes."""
    return max(PIECES_BYTES_MAX, core.settings.reply_bytes_max, core.settings.batch_bytes_max)


def look_up(
    core: Core, asker: int, sequence_number: int, paths: tuple[Path, ...], root_entry: RootEntry
) -> FetchResponse:
    """Return as many of the nodes at *paths* as fit one message, or the root entry if *paths* is empty."""
    if not paths:
        pieces = root_entry()
        size = sum(map(len, pieces))
        if size <= largest_piece(core):
            return FetchResponse((), pieces, size)
        paths = ((*ROOT_ENTRY, PARTS),)
    found: list[Piece] = []
    size, room = 0, PIECES_BYTES_MAX
    for path in paths:
        piece = find(core, asker, sequence_number, path, root_entry) if room > 0 else None
        if piece is None:
            continue
        size += piece.size
        if found and len(piece.data) > room:
            break
        found.append(piece)
        room -= piece.size if piece.path == path else room  # one large node at a time
    return FetchResponse(tuple(piece.path for piece in found), tuple(piece.data for piece in found), size)


def find(core: Core, asker: int, sequence_number: int, path: Path, root_entry: RootEntry) -> Piece | None:
    """Return the node, part or part list at *path*. An oversized node yields its part list."""
    node = parted_node_of(path)
    whole = path if node is None else node
    known = known_parts(core, asker, sequence_number, whole)
    size = 0
    if known is None:
        is_root_entry = whole == ROOT_ENTRY
        data = msgspec.msgpack.encode(root_entry()) if is_root_entry else guard.fetch(core, sequence_number, whole)
        if data is None or (node is not None and not may_have_parts(whole)):
            return None
        size = len(data)
        if node is None and (size <= largest_piece(core) or not may_have_parts(path)):
            return Piece(path, data, size)
        known = SplitNode(sequence_number, whole, data, list_of_parts(whole, data))
        core.parted[asker] = known
    place = (*path, PARTS) if node is None else path
    piece = known.digests if place[-1] == PARTS else part_of(known.data, place[-1])
    return Piece(place, piece, max(size, len(piece))) if piece else None


def look_up_sources(core: Core, asker: int, paths: tuple[Path, ...]) -> tuple[bytes, ...]:
    """BACKUP-5: return the part of a class version that a peer or a newcomer asks for, within its allowance."""
    match paths:
        case [[tag, high, low, part]] if tag == SOURCES and allowance.may_answer(core, asker):
            data = stored_sources(core, high, low, part)
            allowance.charge(core, asker, 1, PART_BYTES)  # each request encodes the whole version
            return () if data is None else (data,)
    return ()


def stored_sources(core: Core, high: int, low: int, part: int) -> bytes | None:
    """BACKUP-5: return a part of the files of the class version whose id has these halves."""
    files = {} if core.hooks.class_sources is None else core.hooks.class_sources()
    sources = [files[name] for name in sorted(files) if name.startswith(f"{high:08x}{low:08x}")]
    encoded, start = msgspec.msgpack.encode(sources), (part - 1) * PART_BYTES
    return encoded[start : start + PART_BYTES] if sources and 0 <= start <= len(encoded) else None


def known_parts(core: Core, asker: int, sequence_number: int, node: Path) -> SplitNode | None:
    """Return a large node's cached parts, if an earlier request has split it.

    Root entries are not shared between requesters, because a backup's also contains the certificate.
    """
    for other, parted in core.parted.items():
        is_shared = other == asker or node != ROOT_ENTRY
        if is_shared and (parted.sequence_number, parted.path) == (sequence_number, node):
            core.parted[asker] = parted
            return parted
    return None
