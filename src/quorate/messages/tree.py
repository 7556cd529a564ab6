"""Digests of the nodes of a checkpoint's Merkle tree, shared by the code that builds and verifies such trees.

A checkpoint of a service is a Merkle tree. An inner node consists of its children's 32-byte digests, and a leaf of
canonical contents. The digest of a node covers its kind and its path as well as its bytes. So no node passes for
another: neither a leaf for an inner node, nor a subtree for its neighbour. A node without contents has no bytes, and
the digest `EMPTY`.

Everything here is pure. A state transfer checks a peer's bytes with `kind_of_node` before it believes them.

A node may be too large for one message, as a leaf has the whole values of its keys. Then it travels in parts. They
have paths as if they were leaves below it: (3, 7, PARTS, 5) is the sixth part of the node (3, 7), and (3, 7, PARTS)
is the list of the digests of all its parts. Only its sender vouches for that list. In the end the node that the
parts make must have the right digest.
"""

from __future__ import annotations

import struct
from enum import Enum
from hashlib import sha256
from typing import Final

Path = tuple[int, ...]
"""The path of a tree node: () is the root, (3,) its fourth child, and (3, 7) that node's eighth child."""

DIGEST_SIZE = 32
EMPTY = bytes(DIGEST_SIZE)
"""The digest of a node without contents. Nobody can find contents with this SHA-256 digest."""

PARTS: Final = 2**32 - 1
"""The path element that introduces the parts of a large node."""
ROOT_ENTRY: Final[Path] = (2**32 - 2,)
"""The pseudo path of the root entry (the core's tables and the root's digest), for sending it in parts."""
PART_BYTES: Final = 1 << 18
"""The size of a part; the last one may be smaller."""
PARTS_A_QUESTION: Final = 4
"""Number of parts requested at once: 1 MiB."""


_LONGEST_PATH = 16
_headers = [struct.Struct(f">cB{length}I").pack for length in range(_LONGEST_PATH + 1)]


class NodeKind(Enum):
    """The type of a tree node, which its digest covers."""

    INNER = b"\x00"
    LEAF = b"\x01"


_INNER: bytes = NodeKind.INNER.value
_LEAF: bytes = NodeKind.LEAF.value
"""The `NodeKind` values as plain bytes, cached for speed because a checkpoint hashes every changed leaf."""


def leaf_digest(path: Path, contents: bytes) -> bytes:
    """The digest of the leaf at *path*."""
    # `_digest` inlined, to save a call per changed leaf.
    return sha256(_headers[len(path)](_LEAF, len(path), *path) + contents).digest() if contents else EMPTY


def inner_digest(path: Path, children: bytes) -> bytes:
    """The digest of the inner node at *path*, whose children have the concatenated digests *children*."""
    return EMPTY if children == bytes(len(children)) else _digest(_INNER, path, children)


def kind_of_node(path: Path, data: bytes, digest: bytes) -> NodeKind | None:
    """Verify *data* against the *digest* of the node at *path*. Return its kind, or None if it does not match."""
    if digest == EMPTY:
        return None if data else NodeKind.LEAF
    if _digest(_LEAF, path, data) == digest:
        return NodeKind.LEAF
    if len(data) % DIGEST_SIZE == 0 and _digest(_INNER, path, data) == digest:
        return NodeKind.INNER
    return None


def child_digests(data: bytes) -> list[bytes]:
    """The digests of the children of an inner node, in order."""
    return [data[start : start + DIGEST_SIZE] for start in range(0, len(data), DIGEST_SIZE)]


def parted_node_of(path: Path) -> Path | None:
    """Return the node whose part or part list *path* names, or None for a plain node path."""
    if path[-1:] == (PARTS,):
        return path[:-1]
    return path[:-2] if path[-2:-1] == (PARTS,) else None


def part_of(data: bytes, number: int) -> bytes:
    """Return one part of a node, or no bytes if *number* is past the end."""
    return data[number * PART_BYTES : (number + 1) * PART_BYTES]


def list_of_parts(path: Path, data: bytes) -> bytes:
    """Return the concatenated digests of the parts of the node at *path*."""
    count = -(-len(data) // PART_BYTES)
    return b"".join(leaf_digest((*path, PARTS, number), part_of(data, number)) for number in range(count))


def may_have_parts(path: Path) -> bool:
    """Whether a node's path is short enough to extend into part paths."""
    return len(path) + 2 <= _LONGEST_PATH


def _digest(kind: bytes, path: Path, data: bytes) -> bytes:
    # The path has its length before it: no two (kind, path, data) give the same bytes to hash.
    return sha256(_headers[len(path)](kind, len(path), *path) + data).digest()
