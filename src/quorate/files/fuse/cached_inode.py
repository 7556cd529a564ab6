"""What a mount has cached of one inode under a delegation. Pure."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

from quorate.files.protocol import operations as op
from quorate.files.protocol.limits import TRANSFER_BYTES_MAX
from quorate.files.protocol.results import Attributes, Data, Listing, Names, Result

CHUNK_BYTES: Final = 16 << 10
FILE_BYTES_MAX: Final = 8 << 20
"""Largest file whose contents are cached, so that copying a big one does not evict everything else."""
_INODE_BYTES: Final = 1024
_ITEM_BYTES: Final = 256
"""Estimated memory overhead per name, entry or chunk."""


class CachedInode:
    """The cached attributes, entries and contents of one inode, all for the version in `attributes`."""

    __slots__ = ("_answer_bytes", "_chunks", "answers", "attributes", "bytes_used", "names", "was_listed")

    def __init__(self, attributes: Attributes) -> None:
        self.attributes = attributes
        self.bytes_used = _INODE_BYTES
        self.names: Final[dict[bytes, int]] = {}
        """Some or all entries of a directory, without `.` and `..`."""
        self.was_listed = False
        self.answers: Final[dict[Hashable, Result | None]] = {}
        """Cached results of other queries, discarded on any change. None marks a missing name."""
        self._answer_bytes = 0
        self._chunks: dict[int, bytes] = {}
        """File contents by chunk index. A short chunk is implicitly zero-padded up to the end of the file."""

    def lacks(self, name: bytes) -> bool:
        """Whether *name* is known to be absent from the directory, whose size is its entry count."""
        return name not in self.names and (len(self.names) == self.attributes.size or name in self.answers)

    def set_name(self, name: bytes, inode: int | None) -> None:
        """Add or replace an entry; None removes it."""
        self.bytes_used += ((inode is not None) - (name in self.names)) * (_ITEM_BYTES + len(name))
        if inode is None:
            self.names.pop(name, None)
        else:
            self.names[name] = inode

    def remember(self, key: Hashable, result: Result | None) -> None:
        """Cache a query result in `answers`."""
        if key not in self.answers:
            size = 2 * _ITEM_BYTES + sum(_ITEM_BYTES + len(part) for part in _parts_of(result))
            self.answers[key] = result
            self._answer_bytes += size
            self.bytes_used += size

    def advance(self, attributes: Attributes) -> None:
        """Replace the attributes after a change, and drop cached query results. The caller updates names and
        contents.
        """
        self.attributes = attributes
        self.answers.clear()
        self.bytes_used, self._answer_bytes = self.bytes_used - self._answer_bytes, 0

    def read(self, offset: int, count: int) -> bytes | None:
        """Return the bytes that `Read` would, or None if any of them are not cached."""
        end, parts = min(offset + min(count, TRANSFER_BYTES_MAX), self.attributes.size), []
        for index in _indexes(offset, end):
            if (chunk := self._chunks.get(index)) is None:
                return None
            start = index * CHUNK_BYTES
            parts.append(chunk.ljust(CHUNK_BYTES, b"\0")[max(0, offset - start) : end - start])
        return b"".join(parts)

    def fill(self, offset: int, data: bytes) -> None:
        """Cache the whole chunks among the bytes that were read."""
        if self.attributes.size <= FILE_BYTES_MAX:
            self._overlay(offset, data, self.attributes.size)

    def apply(self, steps: tuple[op.Operation[Result], ...]) -> None:
        """Apply a committed call's *steps* to the cached contents. Call this before `advance`."""
        size = self.attributes.size
        for step in steps:
            match step:
                case op.Write(_, offset, data, reach=op.Reach.ALL) if data and size <= FILE_BYTES_MAX:
                    offset = size if offset is None else offset
                    self._overlay(offset, data, size)
                    size = max(size, offset + len(data))
                case op.Write() | op.Allocate() | op.PunchHole() | op.SetAttributes(size=int()):
                    self.bytes_used -= sum(_ITEM_BYTES + len(chunk) for chunk in self._chunks.values())
                    self._chunks.clear()
                    return

    def _overlay(self, offset: int, data: bytes, size: int) -> None:
        """Write *data* into the cached chunks of a file of *size* bytes. An uncached chunk is added only if *data*
        covers all its existing bytes.
        """
        end = offset + len(data)
        for index in _indexes(offset, end):
            start = index * CHUNK_BYTES
            if index not in self._chunks:
                if start < size and (start < offset or end < min(start + CHUNK_BYTES, size)):
                    continue
                self.bytes_used += _ITEM_BYTES
            old, at = self._chunks.get(index, b""), max(0, offset - start)
            part = data[max(0, start - offset) : start + CHUNK_BYTES - offset]
            self._chunks[index] = old[:at].ljust(at, b"\0") + part + old[at + len(part) :]
            self.bytes_used += len(self._chunks[index]) - len(old)


def _indexes(offset: int, end: int) -> range:
    return range(offset // CHUNK_BYTES, -(-end // CHUNK_BYTES)) if offset < end else range(0)


def _parts_of(result: Result | None) -> list[bytes]:
    match result:
        case Listing():
            return [entry.name for entry in result.entries]
        case Names():
            return result.names
        case Data():
            return [result.data]
    return []
