"""A replica's local log of the calls, writes and results of recent batches.

It is read only after replicas have been found to differ, to identify the non-deterministic call. Executing it again
would not help, as that would give different values. So writing is a plain copy, and all decoding is left to the reader.
No result depends on the log.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from struct import Struct
from typing import Final, NamedTuple
from zlib import crc32

from quorate import features

OPERATION: Final = 0
TIMER: Final = 1
WRITE: Final = 2
RESULT: Final = 3
VALUE_BYTES_MAX: Final = 16 << 10
PREFIX_BYTES: Final = 256
"""Number of bytes kept of a value larger than `VALUE_BYTES_MAX`."""
_HEADER: Final = Struct("<BIII")


class Record(NamedTuple):
    """A call log entry: an operation, a timer, a write or a result."""

    kind: int
    key: bytes
    value: bytes
    """Empty for a deletion."""
    rest: int = 0
    """The CRC-32 of the part of the value that was not kept."""


@dataclass(slots=True)
class _Batch:
    number: int
    records: bytearray
    is_net: bool = False
    checksum: int = 0
    is_truncated: bool = False


class CallLog:
    """A ring buffer of the calls and writes of the last *window* batches, up to *batch_bytes* each.

    With *sums_writes*, it also checksums the writes, for a service that does not do so itself.
    """

    def __init__(self, window: int, batch_bytes: int, sums_writes: bool) -> None:
        self._slots = [_Batch(0, bytearray())] * window
        self._current: _Batch | None = None
        self._batch_bytes = batch_bytes
        self.sums_writes: Final = sums_writes

    def begin(self, sequence_number: int, state_format: int) -> None:
        """Start recording a batch, replacing any earlier record of it."""
        batch = _Batch(sequence_number, bytearray(), state_format >= features.NET_CHANGES)
        self._current = self._slots[sequence_number % len(self._slots)] = batch

    def end(self) -> None:
        """Stop recording until the next batch."""
        self._current = None

    def change(self, key: bytes, before: bytes, after: bytes) -> None:
        """Record a write to a table. The replaced value is subtracted from the batch's checksum, so that only net
        changes count."""
        if (batch := self._current) is None or (batch.is_net and before == after):
            return
        if self.sums_writes:
            batch.checksum += crc32(after, crc32(key)) - (crc32(before, crc32(key)) if batch.is_net else 0)
        self.add(WRITE, key, after)

    def add(self, kind: int, key: bytes, value: bytes) -> None:
        """Append a record."""
        if (batch := self._current) is None:
            return
        rest = 0
        if len(value) > VALUE_BYTES_MAX:
            value, rest = value[:PREFIX_BYTES], crc32(memoryview(value)[PREFIX_BYTES:])
        record = _HEADER.pack(kind, len(key), len(value), rest) + key + value
        if batch.is_truncated or len(batch.records) + len(record) > self._batch_bytes:
            batch.is_truncated = True
        else:
            batch.records += record

    def checksum(self, sequence_number: int) -> int | None:
        """Return an order-independent checksum of a batch's writes, or None if the batch is not in the log."""
        batch = self._slots[sequence_number % len(self._slots)]
        return batch.checksum & 0xFFFF_FFFF if batch.number == sequence_number else None

    def records(self, sequence_number: int) -> tuple[bytes, bool]:
        """The encoded records of a batch, and whether they are complete."""
        batch = self._slots[sequence_number % len(self._slots)]
        return (bytes(batch.records), not batch.is_truncated) if batch.number == sequence_number else (b"", False)


def decode_records(data: bytes) -> Iterator[Record]:
    """Decode what `CallLog.records` has returned."""
    end = 0
    while end < len(data):
        kind, key_bytes, value_bytes, rest = _HEADER.unpack_from(data, end)
        start = end + _HEADER.size
        end = start + key_bytes + value_bytes
        yield Record(kind, data[start : start + key_bytes], data[start + key_bytes : end], rest)
