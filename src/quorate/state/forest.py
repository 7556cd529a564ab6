"""Combines several tables under one root, with a common checkpoint and digest."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Any

from quorate.errors import require
from quorate.messages.leaves import pieces_of
from quorate.messages.tree import EMPTY, Path, inner_digest
from quorate.state.table import Table


class Forest:
    """A tree whose children are *tables*. Table i must have been created with the prefix (i,).

    The last *later* tables are left out of the root while they are empty. Until they are used, the digest therefore
    matches that of older releases, which lack them.
    """

    def __init__(self, tables: Sequence[Table[Any]], later: int = 0) -> None:
        self._tables = tables
        self._always = len(tables) - later
        """Number of tables that are always part of the root."""
        self._roots: dict[int, bytes] = {}
        """The root node (the concatenated table digests) of each hashed checkpoint."""
        self._frozen = -1
        """The sequence number of the newest checkpoint."""

    def freeze(self, sequence_number: int) -> None:
        """Take a checkpoint of all tables without hashing it."""
        for table in self._tables:
            table.freeze(sequence_number)
        self._frozen = sequence_number
        self._roots.pop(sequence_number, None)

    def digest(self, sequence_number: int, effort: int = sys.maxsize) -> bytes | None:
        """The digest of a held checkpoint; None if it is the newest and not hashed yet. Each call hashes up to
        *effort* more keys or leaves."""
        if sequence_number not in self._roots:
            require(sequence_number == self._frozen, f"there is no checkpoint {sequence_number} to hash")
            for table in self._tables:
                if table.unhashed and not table.hash_some(effort) and effort < sys.maxsize:
                    return None
            self._roots[sequence_number] = self._root(sequence_number)
        return inner_digest((), self._roots[sequence_number])

    def record_changes(self, into: dict[Path, bytes]) -> None:
        """Call `Table.record_changes` on every table."""
        for table in self._tables:
            table.record_changes(into)

    def checkpoint(self, sequence_number: int) -> bytes:
        """Freeze the contents and hash what changed."""
        self.freeze(sequence_number)
        return self.digest(sequence_number) or EMPTY

    def release(self, keep: Collection[int]) -> None:
        """Discard all checkpoints but the newest and those whose sequence numbers are in *keep*."""
        for table in self._tables:
            table.release(keep)
        self._roots = {held: root for held, root in self._roots.items() if held in keep or held == self._frozen}

    def fetch(self, sequence_number: int, path: Path) -> bytes | None:
        """The bytes of a node of a held checkpoint; b"" if nothing is below it, None if the checkpoint is not held."""
        if not path:
            if sequence_number == self._frozen:
                self.digest(sequence_number)
            root = self._roots.get(sequence_number)
            return root if root is None or any(root) else b""
        if not 0 <= path[0] < len(self._tables):
            return None
        return self._tables[path[0]].fetch(sequence_number, path[1:])

    def revert(self) -> list[Collection[bytes]]:
        """Roll back to the newest checkpoint. Returns for each table the keys that had changed since."""
        return [table.revert() for table in self._tables]

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Replace the contents of the given leaves (or empty subtrees), keep the others, forget all checkpoints and
        hold the result as the checkpoint *sequence_number*."""
        for piece in pieces_of(leaves, partial(self.fetch, sequence_number)):
            self._install_piece(sequence_number, piece)

    def _install_piece(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        shares: defaultdict[int, dict[Path, bytes]] = defaultdict(dict)
        for path, data in leaves.items():
            if path:
                require(0 <= path[0] < len(self._tables), f"there is no table at {path}")
                shares[path[0]][path[1:]] = data
            else:
                require(not data, "the root of a forest is no leaf: only its being empty can be installed")
                shares.update({number: {(): b""} for number in range(len(self._tables))})
        for number, table in enumerate(self._tables):
            table.install(sequence_number, shares[number])
        self._frozen = sequence_number
        self._roots.clear()
        self._roots[sequence_number] = self._root(sequence_number)

    def _root(self, sequence_number: int) -> bytes:
        """Return the root node: the table digests, without trailing optional tables that are empty."""
        digests = [table.digest(sequence_number) for table in self._tables]
        while len(digests) > self._always and digests[-1] == EMPTY:
            digests.pop()
        return b"".join(digests)
