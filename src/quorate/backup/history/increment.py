"""The file format of an increment: a backup file with intervals of batches in place of the tree's nodes.

    header, description, tables, supplement      as in a backup, for the checkpoint at which the increment ends
    length, interval, length, batches            for each checkpoint interval, oldest first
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
from quorate.core.log import OpenBatch, open_batch
from quorate.core.tables import next_seed
from quorate.errors import MalformedMessage
from quorate.messages.access import decode_rows
from quorate.messages.history import Interval

_DOMAIN: Final = b"quorate increment"


def open_batches(interval: Interval, body: bytes) -> list[OpenBatch] | None:
    """Decode an interval's batches. Returns None unless they lead from its first seed to its last."""
    try:
        encoded = msgpack.decode(body, type=list[bytes])
        batches = list(map(open_batch, encoded)) if len(encoded) == interval.last - interval.after else []
    except (DecodeError, MalformedMessage):
        return None
    seed = interval.seed
    for number, batch in enumerate(batches, interval.after + 1):
        seed = next_seed(seed, number, batch.digest)
    return batches if batches and seed == interval.last_seed else None


class IncrementWriter(BackupWriter):
    """Writes an increment. The caller must verify the intervals and add them in order."""

    magic = INCREMENT_MAGIC

    def add_interval(self, interval: Interval, body: bytes) -> None:
        """Append an interval with its encoded batches."""
        self._write_block(msgpack.encode(interval))
        self._write_block(body)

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

    def intervals(self, first: Interval) -> Iterator[tuple[Interval, list[OpenBatch]]]:
        """Yield all intervals, after *first* was read. They are verified only once the iterator is exhausted."""
        interval, reached = first, (first.after, first.seed)
        while True:
            batches = open_batches(interval, self._read_block())
            if batches is None or (interval.after, interval.seed) != reached:
                raise self.refused(f"its batches after {reached[0]} are damaged, or not those that were signed")
            yield interval, batches
            reached = interval.last, interval.last_seed
            if reached == (self.description.sequence_number, self.tables.seed):
                break
            interval = self.read_interval()
        statement, key, signature = _DOMAIN + self._hash.digest(), self._read(32), self._read(64)
        self._end()
        grants = (row.grant for row in decode_rows(self.tables.access) if not row.revoked_at)
        entitled = {grant.public_key for grant in grants if grant.is_administrator or grant.is_auditor}
        if key not in entitled or not is_signed(key, statement, signature):
            raise self.refused("no administrator or auditor has signed it")
