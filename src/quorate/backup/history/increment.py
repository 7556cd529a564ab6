"""The file format of an increment: a backup file with changes and batches in place of the tree's nodes.

    header, description, tables, supplement      as in a backup, for the checkpoint at which the increment ends
    length, start                                the checkpoint that it continues, and which of the next two it has
    length, changes; ...; 0                      the nodes that differ between the two checkpoints, in path order
    length, interval; length, batch; ...         each checkpoint interval with its batches, oldest first
    public key, signature                        by who collected it, of all bytes before
    SHA-256

The certified tables hold the end of a hash chain over all batches. Skips are outside that chain: the collector's
signature says that f + 1 replicas reported them. Formats 1 and 2 have neither start nor changes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from pathlib import Path
from typing import Final, TypeVar

from msgspec import DecodeError, Struct, msgpack

from quorate.auth.keys import KeyPair
from quorate.backup.certificate import is_signed
from quorate.backup.file import INCREMENT_MAGIC, LENGTH, BackupReader, BackupWriter
from quorate.backup.history.changes import Change
from quorate.core.guard import Skipping
from quorate.core.log import OpenBatch, open_batch
from quorate.core.tables import next_seed
from quorate.errors import BackupRefused, MalformedMessage
from quorate.messages.access import decode_rows
from quorate.messages.history import Interval

_DOMAIN: Final = b"quorate increment"
_FORMAT: Final = 3
_BLOCK_BYTES: Final = 1 << 16
"""The size at which a block of changes ends. A merge holds one block of each file."""
_Block = TypeVar("_Block")


class Start(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The checkpoint that an increment continues, and what leads on from there."""

    number: int
    seed: bytes
    has_changes: bool
    """False if it leads up to a full backup, which has the state."""
    has_batches: bool


class IncrementWriter(BackupWriter):
    """Writes an increment. The caller must verify its contents."""

    magic, format = INCREMENT_MAGIC, _FORMAT

    def add_contents(self, start: Start, changes: Iterable[Change], history: Iterable[bytes]) -> None:
        """Append the changes, and the *history*: each encoded interval, followed by its batches."""
        self._write_block(msgpack.encode(start))
        block, size = list[Change](), 0
        for change in changes:
            if size >= _BLOCK_BYTES:
                self._write_block(msgpack.encode(block))
                block, size = [], 0
            block.append(change)
            size += len(change.data)
        if block:
            self._write_block(msgpack.encode(block))
        self._write_block(b"")
        for encoded in history:
            self._write_block(encoded)

    def sign_and_end(self, collector: KeyPair) -> None:
        """Complete the file."""
        self._write(collector.public_key + collector.sign(_DOMAIN + self._hash.digest()))
        self.end()


class IncrementReader(BackupReader):
    """Reads an increment. `verification.check_signatures` checks its certificate."""

    magic, format = INCREMENT_MAGIC, _FORMAT
    _interval: Interval | None = None
    """In the older formats, the first interval, which says where the file starts."""

    @cached_property
    def start(self) -> Start:
        """What it continues, unverified. The changes begin at `position` once this was read."""
        if self.version < _FORMAT:
            self._interval = _decoded(self._read_block(), Interval, self.name)
            return Start(self._interval.after, self._interval.seed, False, True)
        start = _decoded(self._read_block(), Start, self.name)
        if start.number >= self.description.sequence_number or not (start.has_changes or start.has_batches):
            raise self.refused("it does not lead to its end")
        return start

    def batches(self) -> Iterator[tuple[int, OpenBatch, Skipping]]:
        """Yield each batch with its number and skips. The file is verified only once the iterator is exhausted, and
        its changes only by `chain`."""
        start = self.start
        if self.version == _FORMAT:
            deque(_changes(self._read_block, self.name), 0)
        if start.has_batches:
            yield from self._batches()
        self._check_signature()

    def _batches(self) -> Iterator[tuple[int, OpenBatch, Skipping]]:
        number, seed = self.start.number, self.start.seed
        interval = self._interval or _decoded(self._read_block(), Interval, self.name)
        while True:
            skips = Skipping(interval.skipped)
            while number < interval.last:
                number += 1
                try:
                    batch = open_batch(self._read_block())
                except MalformedMessage:
                    raise self.refused(f"its batch {number} is damaged") from None
                seed = next_seed(seed, number, batch.digest)
                yield number, batch, skips
            if number >= self.description.sequence_number:
                break
            interval = _decoded(self._read_block(), Interval, self.name)
        if (number, seed) != (self.description.sequence_number, self.tables.seed):
            raise self.refused("its batches are damaged, or not those that the replicas signed")

    def _check_signature(self) -> None:
        statement, key, signature = _DOMAIN + self._hash.digest(), self._read(32), self._read(64)
        self._end()
        grants = (row.grant for row in decode_rows(self.tables.access) if not row.revoked_at)
        entitled = {grant.public_key for grant in grants if grant.is_administrator or grant.is_auditor}
        if key not in entitled or not is_signed(key, statement, signature):
            raise self.refused("no administrator or auditor has signed it")


def changes_in(path: Path, position: int) -> Iterator[Change]:
    """Yield the unverified changes that begin at *position* of an increment. Raises BackupRefused."""

    def read_block() -> bytes:
        nonlocal position
        try:
            with path.open("rb") as file:  # for each block, as a process may keep fewer files open than a chain has
                file.seek(position)
                length = int.from_bytes(file.read(LENGTH.size))
                position += LENGTH.size + length
                if position > path.stat().st_size:
                    raise BackupRefused(f"{path}: its end was cut off, or a length in it is rotten")
                return file.read(length)
        except OSError as error:
            raise BackupRefused(f"{path} cannot be read: {error.strerror}") from error

    return _changes(read_block, str(path))


def _changes(read_block: Callable[[], bytes], name: str) -> Iterator[Change]:
    last = None
    for block in iter(read_block, b""):
        for change in _decoded(block, list[Change], name):
            if last is not None and change.path <= last:
                raise BackupRefused(f"{name}: its changes are out of order")
            last = change.path
            yield change


def _decoded(block: bytes, kind: type[_Block], name: str) -> _Block:
    try:
        return msgpack.decode(block, type=kind)
    except (DecodeError, RecursionError):
        raise BackupRefused(f"{name}: one of its blocks is damaged") from None
