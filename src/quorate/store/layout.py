"""Where rows and blocks are in the tree, and how they are written. All digests depend on this, so it cannot change.

Every inner node has 64 children. Below the root's first child are three levels of buckets, and the hash of a row's
key chooses its bucket. Below the second child are five levels of blocks, in the order of their numbers.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final

import msgspec

from quorate.messages.tree import DIGEST_SIZE, EMPTY, Path

CHILDREN: Final = 64
NO_CHILDREN: Final = EMPTY * CHILDREN
BLOCKS: Final = CHILDREN**5
_ROWS_AT: Final = 0
_BLOCKS_AT: Final = 1
_LEAF_DEPTHS: Final = {_ROWS_AT: 4, _BLOCKS_AT: 6}
END: Final[Path] = (CHILDREN,)
"""A sentinel path that sorts after all real ones."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(dict[bytes, bytes]).decode


def path_of_row(key: bytes) -> Path:
    """Return the path of the leaf (bucket) that holds the row *key*."""
    first, second, third = sha256(key).digest()[:3]
    return _ROWS_AT, first & 63, second & 63, third & 63


def path_of_block(number: int) -> Path:
    """Return the path of the leaf that holds block *number*."""
    return _BLOCKS_AT, number >> 24, number >> 18 & 63, number >> 12 & 63, number >> 6 & 63, number & 63


def is_leaf(path: Path) -> bool:
    """Whether the node at *path* is a bucket or a block."""
    return bool(path) and len(path) == _LEAF_DEPTHS.get(path[0])


def is_in_tree(path: Path) -> bool:
    """Whether *path* is a valid position in the tree, occupied or not. Peers may ask for any path."""
    return not path or (len(path) <= _LEAF_DEPTHS.get(path[0], 1) and all(0 <= child < CHILDREN for child in path))


def is_before(path: Path, place: Path) -> bool:
    """Whether a node and everything below it comes before *place*, in the order of paths."""
    return path < place[: len(path)] if path else place == END


def child_of(node: bytes, child: int) -> bytes:
    """The digest of one child of an inner node, which may be empty."""
    return node[child * DIGEST_SIZE : (child + 1) * DIGEST_SIZE] or EMPTY


def encode_bucket(rows: dict[bytes, bytes]) -> bytes:
    """Encode rows canonically. An empty bucket encodes as no bytes."""
    if len(rows) > 1:
        rows = dict(sorted(rows.items()))
    return _encode(rows) if rows else b""


def decode_bucket(leaf: bytes) -> dict[bytes, bytes]:
    """The rows of a leaf."""
    return _decode(leaf) if leaf else {}


def key_of(path: Path, digest: bytes) -> bytes:
    """Return a node's engine key. The path comes first, so that neighbours are adjacent on disk."""
    return bytes(path) + digest


def node_of(key: bytes) -> tuple[Path, bytes]:
    """The path and the digest in an engine's key."""
    return tuple(key[:-DIGEST_SIZE]), key[-DIGEST_SIZE:]
