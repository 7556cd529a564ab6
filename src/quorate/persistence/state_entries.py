"""The entries of the state log, and their replay into the leaves of one version (checkpoint).

Replay takes two passes, each with one group in memory at a time. `History` finds the groups that belong to the version,
and `Replay` applies them in order.
"""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct

from quorate.messages.rows import apply_rows
from quorate.messages.tree import Path
from quorate.persistence.sectors import Extent

_LEAF_TO_PENDING_RATIO: Final = 4
"""A leaf is rebuilt once its pending rows reach its size divided by this. That bounds memory and time per row."""


class Leaf(Struct, frozen=True, array_like=True, tag=1, gc=False):
    """A leaf's contents as of the next checkpoint; empty if deleted."""

    path: Path
    contents: bytes


class Version(Struct, frozen=True, array_like=True, tag=2):
    """Marks the entries so far as the state at `sequence_number`. `oldest` is the oldest segment that it needs."""

    sequence_number: int
    oldest: int


class Rewind(Struct, frozen=True, array_like=True, tag=3):
    """A log entry that discards what was written after checkpoint `sequence_number`. Later entries build on that
    checkpoint."""

    sequence_number: int


class Rows(Struct, frozen=True, array_like=True, tag=4, gc=False):
    """The changed rows of a leaf (`messages.rows`), as of the next checkpoint."""

    path: Path
    rows: bytes


Entry = Leaf | Version | Rewind | Rows
"""An entry of the state log. A `Version` or `Rewind` is always alone in a commit group of one sector."""
decode_entries: Final = msgspec.msgpack.Decoder(list[Entry]).decode
Group = tuple[int, Extent]
"""The number of a segment, and a group's position in it."""


class History:
    """Assigns the state log's commit groups to the checkpoints that they belong to."""

    def __init__(self) -> None:
        self._versions: list[tuple[Version, list[Group]]] = []
        self._pending: list[Group] = []

    def add(self, group: Group, entries: list[Entry]) -> None:
        """Add the log's next commit group. *entries* may be empty for a group of several sectors, which cannot be a
        `Version` or `Rewind`."""
        match entries:
            case [Version() as version]:
                self._versions.append((version, self._pending))
                self._pending = []
            case [Rewind(sequence_number)]:
                self.rewind(sequence_number)
            case _:
                self._pending.append(group)

    def rewind(self, sequence_number: int) -> Version | None:
        """Drop everything after the last version with this number, and return that version if there is one.

        Numbers can repeat or fall: a fetched version may be written after a later one that never became stable.
        """
        self._pending = []
        while self._versions and self._versions[-1][0].sequence_number != sequence_number:
            self._versions.pop()
        return self._versions[-1][0] if self._versions else None

    def groups(self, oldest: int) -> list[Group]:
        """The groups of all versions in order, from the segment *oldest* on."""
        return [group for _, groups in self._versions for group in groups if group[0] >= oldest]


class Replay:
    """Rebuilds the state's leaves by applying log entries in order."""

    def __init__(self) -> None:
        self._homes: dict[Path, int] = {}
        """The segment in which each leaf was last written whole."""
        self._leaves: dict[Path, bytes] = {}
        self._pending: dict[Path, tuple[list[bytes], int]] = {}
        """For each leaf the rows that are not applied yet, and their total size."""

    def apply(self, segment: int, group: bytes) -> None:
        """Apply an encoded group. Rows of a missing leaf are skipped: compaction has written that leaf whole further
        on. Raises msgspec.DecodeError."""
        leaves, pending = self._leaves, self._pending
        for entry in decode_entries(group):
            if isinstance(entry, Leaf):
                leaves[entry.path], self._homes[entry.path] = entry.contents, segment
                pending.pop(entry.path, None)
            elif isinstance(entry, Rows) and (leaf := leaves.get(entry.path)):
                rows, size = pending.pop(entry.path, ([], 0))
                rows.append(entry.rows)
                size += len(entry.rows)
                if size * _LEAF_TO_PENDING_RATIO < len(leaf):
                    pending[entry.path] = (rows, size)
                else:
                    leaves[entry.path] = apply_rows(leaf, rows)

    def finish(self) -> tuple[dict[Path, bytes], dict[Path, int]]:
        """Apply the remaining rows. Return the non-empty leaves, and the segment of each one's last whole copy."""
        while self._pending:
            path, (rows, _) = self._pending.popitem()
            self._leaves[path] = apply_rows(self._leaves[path], rows)
        return {path: contents for path, contents in self._leaves.items() if contents}, self._homes
