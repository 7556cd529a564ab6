"""The contents of a file or directory: a sparse array of blocks, as a radix tree.

A tree is only as high as its last block needs, so a small file has no node. Every pointer knows the bytes below it.
So cutting off any range takes a bounded number of steps, and tells at once what is left.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

from quorate.files.engine import blocks
from quorate.files.engine.blocks import NODES, Pointer
from quorate.files.engine.transaction import Transaction
from quorate.files.protocol.limits import UNIT_BYTES

Tree: TypeAlias = Pointer | None

_CHILDREN: Final = 64
END: Final = 1 << 48
"""An index greater than that of any block."""


def room_for(size: int) -> int:
    """Round a block size up to the quota unit."""
    return size + -size % UNIT_BYTES


def read(tx: Transaction, tree: Tree, index: int) -> bytes:
    """Return the block at *index*, or empty bytes for a hole."""
    number = find(tx, tree, index)
    return b"" if number is None else tx.read_block(number)


def find(tx: Transaction, tree: Tree, index: int) -> int | None:
    """Return the store's number for block *index*, or None for a hole."""
    while tree is not None and index < _span(tree.height):
        if tree.height == 0:
            return tree.number
        slot, index = divmod(index, _span(tree.height - 1))
        tree = NODES.get(tx, tree.number).get(slot)
    return None


def blocks_from(tx: Transaction, tree: Tree, first: int) -> Iterator[bytes]:
    """The blocks from an index on, without the holes."""
    if tree is None or first >= _span(tree.height):
        return
    if tree.height == 0:
        yield tx.read_block(tree.number)
        return
    for slot, child in sorted(NODES.get(tx, tree.number).items()):
        yield from blocks_from(tx, child, first - slot * _span(child.height))


def write(tx: Transaction, tree: Tree, index: int, data: bytes) -> Tree:
    """Replace the block at *index* and return the new tree. Empty data makes a hole."""
    if not data:
        return drop(tx, tree, index, index + 1)
    height = 0 if tree is None else tree.height
    while index >= _span(height):
        height += 1
        if tree is not None:
            tree = _node(tx, blocks.allocate(tx), height, {0: tree})
    return _write_below(tx, tree, height, index, data)


def drop(tx: Transaction, tree: Tree, first: int = 0, end: int = END) -> Tree:
    """Discard the blocks in [first, end) and return the new tree."""
    if tree is None or max(first, 0) >= min(end, _span(tree.height)):
        return tree
    if first <= 0 and end >= _span(tree.height):
        blocks.discard(tx, tree)
        return None
    span, children = _span(tree.height - 1), {}
    for slot, child in NODES.get(tx, tree.number).items():
        if (left := drop(tx, child, first - slot * span, end - slot * span)) is not None:
            children[slot] = left
    if not children:
        blocks.free_node(tx, tree.number)
        return None
    return _node(tx, tree.number, tree.height, children)


def _write_below(tx: Transaction, tree: Tree, height: int, index: int, data: bytes) -> Pointer:
    number = blocks.allocate(tx) if tree is None else tree.number
    if height == 0:
        tx.write_block(number, data)
        return Pointer(number, 0, room_for(len(data)))
    children = {} if tree is None else NODES.get(tx, number)
    slot, rest = divmod(index, _span(height - 1))
    child = _write_below(tx, children.get(slot), height - 1, rest, data)
    if tree is not None and child == children.get(slot):
        return tree
    return _node(tx, number, height, {**children, slot: child})


def _node(tx: Transaction, number: int, height: int, children: dict[int, Pointer]) -> Pointer:
    NODES.put(tx, children, number)
    return Pointer(number, height, sum(child.used for child in children.values()))


def _span(height: int) -> int:
    """Return the block capacity of a subtree of this height."""
    span: int = _CHILDREN**height
    return span
