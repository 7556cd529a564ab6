"""A simulated disk: checksummed records, with fault injection.

Synced records are held in a table, one frame per key, and unsynced ones in a log. A crash keeps any prefix of that log,
which nothing depended on yet (a lost tail). A partly written frame fails its checksum and counts as unwritten (a torn
write). A corrupt frame in the table (bit rot) does lose durable data, and with it this disk's votes.

The disk also stores the service state of each checkpoint, as a durable service would. It is written in the same frame
as the checkpoint record, and kept in a separate one. Corrupting that frame loses the state, but no vote.

The records also pass through `lab.sim.vote_file`, which uses the real segments, with torn groups and stale sectors. At
each start its contents must equal the table's.
"""

from __future__ import annotations

from copy import copy
from random import Random
from struct import Struct as Layout
from typing import Final, NamedTuple
from zlib import crc32

import msgspec
from msgspec import Struct

from quorate.core.ports import Service
from quorate.errors import require
from quorate.lab.sim.stored import SimulatedEngine
from quorate.lab.sim.vote_file import VoteFile
from quorate.messages.records import (
    CheckpointRecord,
    Forget,
    KeyRecord,
    ProposingRecord,
    Record,
    RecoveryRecord,
    StableRecord,
    ViewRecord,
)
from quorate.messages.tree import EMPTY, NodeKind, Path, child_digests, kind_of_node

Leaves = dict[Path, bytes]

_HEADER: Final = Layout(">II")
"""The size of a frame's body, and its checksum."""
_NEVER: Final = 1 << 63
_STATE: Final = "state"


class BitRotFound(Exception):
    """A frame that was synced is damaged."""


class Stored(Struct, frozen=True, array_like=True):
    """The payload of a frame on disk."""

    record: Record
    leaves: list[tuple[Path, bytes]]
    """The service state, if the record is a checkpoint."""


class Contents(NamedTuple):
    """The disk contents read at startup."""

    records: list[Record]
    state: tuple[int, Leaves] | None
    """The stable checkpoint's sequence number and service state."""
    damage: str | None
    """Description of any corruption that lost no votes."""


class _Frame(NamedTuple):
    """A synced frame."""

    forgotten_by: int
    """The lowest `Forget` sequence number that drops the frame."""
    data: bytes


class Disk:
    """One disk. It outlives the processes that write to it."""

    def __init__(self, random: Random, longest_sync: int = 0) -> None:
        self.longest_sync = longest_sync
        """Maximum duration of a sync, in microseconds."""
        self.results: bytearray | None = None
        """The result checksums of `core.replay`. They survive a process crash without a sync."""
        self.store = SimulatedEngine()
        """Storage engine for a store-backed service, whose state is not written to the frames."""
        self._random = random
        self._staged: dict[int, Leaves] = {}
        self._table: dict[tuple[object, ...], _Frame] = {}
        self._log: list[tuple[Record, bytes]] = []
        self._left = b""
        """The prefix of the unsynced log that survived a crash."""
        self._lost: list[Record] = []
        """The unsynced records lost in a crash."""
        self._file = VoteFile()

    @property
    def is_full(self) -> bool:
        """Whether the disk is full, and so rejects records and store writes."""
        return self.store.is_full

    @is_full.setter
    def is_full(self, is_full: bool) -> None:
        self.store.is_full = is_full
        self.store.has_refused &= is_full

    # Writing

    def stage(self, sequence_number: int, leaves: Leaves) -> None:
        """Stage a checkpoint's service state, to be written with its record."""
        self._staged[sequence_number] = leaves

    def write(self, record: Record) -> None:
        """Write a record. It is durable after the next sync."""
        leaves: Leaves = {}
        if isinstance(record, CheckpointRecord):
            leaves = self._staged.pop(record.sequence_number, leaves)
            self._staged = {number: kept for number, kept in self._staged.items() if number > record.sequence_number}
        self._log.append((record, _frame(Stored(record, list(leaves.items())))))

    @property
    def is_dirty(self) -> bool:
        """Whether something was written since the last sync."""
        return bool(self._log)

    def next_sync(self) -> int:
        """How long the sync that begins now will take."""
        return int(self._random.random() * (self.longest_sync + 1)) if self.longest_sync else 0

    def sync(self) -> list[Record]:
        """Make all written records durable, and return them."""
        for record, data in self._log:
            self._apply(record, data)
        records = [record for record, _ in self._log]
        self._log.clear()
        self._file.commit(tuple(records))
        return records

    # Faults

    def crash(self, kept: float) -> str | None:
        """Simulate a crash that keeps the fraction *kept* of the unsynced bytes. Return the kind of loss, if any."""
        log = b"".join(data for _, data in self._log)
        self._left = log[: int(len(log) * kept)]
        intact = _intact(self._left)
        is_torn = sum(len(data) for _, data in intact) < len(self._left)
        self._lost = [record for record, _ in self._log[len(intact) :]]
        self._log.clear()
        self._staged.clear()
        self.store.has_refused = False
        if is_torn:
            return "torn write"
        return "lost tail" if len(self._left) < len(log) else None

    def rot(self, place: float) -> bool:
        """Flip one bit at *place*, a fraction of all durable bytes. Return False if there are none."""
        at = int(place * (sum(len(frame.data) for frame in self._table.values()) + self.store.size))
        for key, (forgotten_by, data) in self._table.items():
            if at < len(data):
                self._table[key] = _Frame(forgotten_by, data[:at] + bytes([data[at] ^ 1 << at % 8]) + data[at + 1 :])
                return True
            at -= len(data)
        return self.store.rot(at)

    def snapshot(self) -> Disk:
        """Return a copy of the disk with only its durable contents, as after a power failure."""
        disk = copy(self)
        disk._table, disk.results = self._table.copy(), copy(self.results)
        disk.store = SimulatedEngine()
        disk.store.write(dict(self.store.values))
        return disk

    def records(self) -> list[Record]:
        """The synced records. Raises BitRotFound."""
        return [self._read(key, frame).record for key, frame in self._table.items() if key[0] != _STATE]

    def leaves(self, sequence_number: int) -> Leaves:
        """The service's part of a stored checkpoint. Raises BitRotFound."""
        key = _STATE, sequence_number
        return dict(self._read(key, self._table[key]).leaves)

    # Startup

    def read(self) -> Contents:
        """Read the disk at startup. Raises BitRotFound if a durable record is corrupt."""
        intact = _intact(self._left)
        for stored, data in intact:
            self._apply(stored.record, data)
        found = self._file.restart([stored.record for stored, _ in intact], self._lost)
        self._left, self._lost = b"", []
        records = self.records()
        require(set(found) == set(records), "DISK-2: the file of votes holds what was kept, and nothing else")
        stable = next((record.sequence_number for record in records if isinstance(record, StableRecord)), 0)
        if (_STATE, stable) not in self._table:
            return Contents(records, None, None)
        try:
            return Contents(records, (stable, self.leaves(stable)), None)
        except BitRotFound as error:
            return Contents(records, None, str(error))

    def _apply(self, record: Record, data: bytes) -> None:
        if isinstance(record, Forget):
            number = record.sequence_number
            self._table = {key: frame for key, frame in self._table.items() if frame.forgotten_by > number}
        elif isinstance(record, CheckpointRecord):
            last = _forgotten_by(record)
            self._table[record.key()] = _Frame(last, _frame(Stored(record, [])))
            self._table[_STATE, record.sequence_number] = _Frame(last, data)
        else:
            self._table[record.key()] = _Frame(_forgotten_by(record), data)

    def _read(self, key: tuple[object, ...], frame: _Frame) -> Stored:
        for stored, data in _intact(frame.data):
            if len(data) == len(frame.data):
                return stored
        raise BitRotFound(f"the {key[0]} is not as it was written")


def _frame(stored: Stored) -> bytes:
    body = msgspec.msgpack.encode(stored)
    return _HEADER.pack(len(body), crc32(body)) + body


def _intact(log: bytes) -> list[tuple[Stored, bytes]]:
    """Decode a log up to its first torn or corrupt frame. Return each frame's payload and raw bytes."""
    found, at = [], 0
    while len(log) - at >= _HEADER.size:
        size, checksum = _HEADER.unpack_from(log, at)
        end = at + _HEADER.size + size
        body = log[at + _HEADER.size : end]
        if end > len(log) or crc32(body) != checksum:
            break
        found.append((msgspec.msgpack.decode(body, type=Stored), log[at:end]))
        at = end
    return found


def _forgotten_by(record: Record) -> int:
    """Return the lowest `Forget` sequence number that drops a record. View, stable checkpoint, key and recovery records
    are never dropped."""
    if isinstance(record, ViewRecord | StableRecord | KeyRecord | RecoveryRecord | ProposingRecord):
        return _NEVER
    return record.sequence_number + 1 if isinstance(record, CheckpointRecord) else record.sequence_number


def leaves_of(service: Service, sequence_number: int, digest: bytes) -> Leaves:
    """Return the leaves of *service*'s checkpoint with root *digest*, omitting corrupted ones. A replica that starts
    from them detects the gaps (DISK-4)."""
    leaves: Leaves = {}
    unread: list[tuple[Path, bytes]] = [((), digest)]
    while unread:
        path, digest = unread.pop()
        data = service.fetch(sequence_number, path)
        if not data:
            continue
        kind = kind_of_node(path, data, digest)
        if kind is NodeKind.LEAF:
            leaves[path] = data
        elif kind is NodeKind.INNER:
            unread += [((*path, child), part) for child, part in enumerate(child_digests(data)) if part != EMPTY]
    return leaves
