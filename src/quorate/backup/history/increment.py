"""The file format of an increment: a backup file with intervals of batches in place of the tree's nodes.

    header, description, tables, supplement      as in a backup, for the checkpoint at which the increment ends
    length, interval; length, batch; ...         each checkpoint interval with its batches, oldest first
    public key, signature                        by who collected it, of all bytes before
    SHA-256

The certified tables hold the end of a hash chain over all batches. Skips are outside that chain: the collector's
signature says that f + 1 replicas reported them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec import DecodeError, msgpack

from quorate.auth.keys import KeyPair
from quorate.backup.certificate import is_signed
from quorate.backup.file import INCREMENT_MAGIC, BackupReader, BackupWriter
from quorate.core.guard import Skipping
from quorate.core.log import OpenBatch, open_batch
from quorate.core.tables import next_seed
from quorate.errors import MalformedMessage
from quorate.messages.access import decode_rows
from quorate.messages.history import Interval

_DOMAIN: Final = b"quorate increment"


class IncrementWriter(BackupWriter):
    """Writes an increment. The caller must verify the intervals and add them in order."""

    magic = INCREMENT_MAGIC

    def add_interval(self, interval: Interval, batches: list[bytes]) -> None:
        """Append an interval with its encoded batches."""
        for block in (msgpack.encode(interval), *batches):
            self._write_block(block)

    def sign_and_end(self, collector: KeyPair) -> None:
        """Complete the file."""
        self._write(collector.public_key + collector.sign(_DOMAIN + self._hash.digest()))
        self.end()


class IncrementReader(BackupReader):
    """Reads an increment. `verification.check_signatures` checks its certificate."""

    magic = INCREMENT_MAGIC

    def read_interval(self) -> Interval:
        """Read the next interval's header, unverified."""
        try:
            return msgpack.decode(self._read_block(), type=Interval)
        except DecodeError:
            raise self.refused(f"it is damaged before byte {self.position}") from None

    def batches(self, interval: Interval) -> Iterator[tuple[int, OpenBatch, Skipping]]:
        """Yield each batch with its number and skips, after the first *interval* was read. They are verified only once
        the iterator is exhausted."""
        number, seed = interval.after, interval.seed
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
            interval = self.read_interval()
        if (number, seed) != (self.description.sequence_number, self.tables.seed):
            raise self.refused("its batches are damaged, or not those that the replicas signed")
        statement, key, signature = _DOMAIN + self._hash.digest(), self._read(32), self._read(64)
        self._end()
        grants = (row.grant for row in decode_rows(self.tables.access) if not row.revoked_at)
        entitled = {grant.public_key for grant in grants if grant.is_administrator or grant.is_auditor}
        if key not in entitled or not is_signed(key, statement, signature):
            raise self.refused("no administrator or auditor has signed it")
