"""A journal in memory, as in the paper. It ends with its process, and its votes are lost."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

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


class MemoryJournal:
    """Keeps the latest record of each key. It satisfies `runtime.ports.Journal`."""

    def __init__(self, records: Iterable[Record] = ()) -> None:
        self._records: dict[tuple[object, ...], Record] = {}
        self.append(tuple(records))

    def append(self, records: Sequence[Record]) -> None:
        """Apply *records* in order."""
        for record in records:
            if isinstance(record, Forget):
                self._forget(record.sequence_number)
            else:
                self._records.pop(record.key(), None)  # a record that is written again moves to the end
                self._records[record.key()] = record

    def records(self) -> list[Record]:
        """Return the live records, in the order in which they were last written."""
        return list(self._records.values())

    def _forget(self, sequence_number: int) -> None:
        self._records = {
            key: record for key, record in self._records.items() if not _is_forgotten(record, sequence_number)
        }


def _is_forgotten(record: Record, sequence_number: int) -> bool:
    """Whether a stable checkpoint at *sequence_number* makes *record* obsolete."""
    if isinstance(record, ViewRecord | StableRecord | KeyRecord | RecoveryRecord | ProposingRecord):
        return False
    if isinstance(record, CheckpointRecord):
        return record.sequence_number < sequence_number
    return record.sequence_number <= sequence_number
