"""The difference between two versions of a tree's node. No I/O.

A change proves nothing by itself: `chain` checks the node that it makes against the certified root.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from enum import IntEnum
from itertools import groupby, zip_longest
from operator import attrgetter
from typing import Final

from msgspec import DecodeError, Struct, msgpack

from quorate.backup.file import CHILDREN_MAX
from quorate.backup.gathering import Node
from quorate.messages.rows import apply_rows, changed_rows
from quorate.messages.tree import DIGEST_SIZE, EMPTY, NodeKind, Path, child_digests

_MALFORMED: Final = (DecodeError, ValueError, RecursionError)
_decode_children: Final = msgpack.Decoder(tuple[int, dict[int, bytes]]).decode


class Form(IntEnum):
    """What the data of a change are."""

    LEAF = 0
    ROWS = 1
    """The changed rows of a table's leaf (`messages.rows`)."""
    CHILDREN = 2
    """The number of an inner node's children, and the changed digests by their index."""


class Change(Struct, array_like=True, forbid_unknown_fields=True, gc=False):
    """Turns the last version of a node that earlier files have into the next one."""

    path: Path
    form: Form
    data: bytes


def children_of(node: Node) -> list[bytes]:
    """Return the digests of a node's children. A leaf has none."""
    return child_digests(node.data) if node.kind is NodeKind.INNER else []


def change_between(before: Node, after: Node) -> Change:
    """Return the shortest change that makes *after* of *before*."""
    if after.kind is NodeKind.INNER:
        children = children_of(after)
        pairs = zip_longest(children, children_of(before)[: len(children)], fillvalue=EMPTY)
        changed = {at: new for at, (new, old) in enumerate(pairs) if new != old}
        return Change(after.path, Form.CHILDREN, msgpack.encode((len(children), changed)))
    with suppress(*_MALFORMED):  # only a table's leaves have rows
        rows = Change(after.path, Form.ROWS, changed_rows(before.data, after.data))
        if before.kind is NodeKind.LEAF and len(rows.data) < len(after.data) and applied(before, [rows]) == after:
            return rows
    return Change(after.path, Form.LEAF, after.data)


def applied(node: Node, changes: Iterable[Change]) -> Node:
    """Return *node* after *changes*, oldest first. Malformed ones leave an empty leaf, which fits no digest."""
    for form, run in groupby(changes, attrgetter("form")):
        parts = [change.data for change in run]
        try:
            if form is Form.CHILDREN:
                data = _with_children(node.data if node.kind is NodeKind.INNER else b"", parts)
            else:
                data = parts[-1] if form is Form.LEAF else apply_rows(node.data, parts)
            node = Node(node.path, NodeKind.INNER if form is Form.CHILDREN else NodeKind.LEAF, data)
        except _MALFORMED:
            node = Node(node.path, NodeKind.LEAF, b"")
    return node


def _with_children(data: bytes, changes: list[bytes]) -> bytes:
    digests = bytearray(data)
    for count, changed in map(_decode_children, changes):
        if not 0 <= count <= CHILDREN_MAX:
            raise ValueError(count)
        digests = digests[: count * DIGEST_SIZE].ljust(count * DIGEST_SIZE, b"\0")
        for at, digest in changed.items():
            digests[at * DIGEST_SIZE : (at + 1) * DIGEST_SIZE] = digest
    return bytes(digests)
