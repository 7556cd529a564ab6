"""The records that a replica persists so that it never contradicts its earlier votes.

A record replaces an older one with the same `key`. `Forget` removes all records of sequence numbers up to its own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from msgspec import Struct

from quorate.messages.protocol import Digest, Natural


class PrePreparedRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=1):
    """An element of Q: a PRE-PREPARE was sent or accepted. `frame` is the PRE-PREPARE without its batch. It is empty
    if a NEW-VIEW chose the digest."""

    sequence_number: Natural
    digest: Digest
    view: Natural
    frame: bytes

    def key(self) -> tuple[object, ...]:
        """Key by sequence number and digest, so that the latest view is kept."""
        return ("pre-prepared", self.sequence_number, self.digest)


class PreparedRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=2):
    """An element of P: the certificate that this digest prepared."""

    sequence_number: Natural
    digest: Digest
    view: Natural
    certificate: tuple[bytes, ...]

    def key(self) -> tuple[object, ...]:
        """Key by sequence number, so that the latest view is kept."""
        return ("prepared", self.sequence_number)


class DecidedRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=3):
    """Records a digest as committed, locally or by f + 1 peers' claims."""

    sequence_number: Natural
    digest: Digest

    def key(self) -> tuple[object, ...]:
        """Key by sequence number."""
        return ("decided", self.sequence_number)


class BatchRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=4):
    """A batch whose digest is in P or Q, or is decided. `sequence_number` is the highest that refers to it."""

    sequence_number: Natural
    digest: Digest
    batch: bytes

    def key(self) -> tuple[object, ...]:
        """Key by digest."""
        return ("batch", self.digest)


class ViewRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=5):
    """The view that the replica is in, or moves to. `frame` is its own VIEW-CHANGE, or the NEW-VIEW by which it
    entered. That NEW-VIEW is kept when the view is left, as it still proves which claims of P cannot have committed
    (NV-8)."""

    view: Natural
    is_changing_view: bool
    frame: bytes

    def key(self) -> tuple[object, ...]:
        """Key by kind, so that the latest VIEW-CHANGE and the latest NEW-VIEW are both kept."""
        return ("view", self.is_changing_view)


class CheckpointRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=6):
    """A checkpoint: its digest, the digest of the service's part, and the replicated tables of the core. The service
    keeps its own part under the same number."""

    sequence_number: Natural
    digest: Digest
    service_digest: Digest
    tables: bytes

    def key(self) -> tuple[object, ...]:
        """Key by sequence number."""
        return ("checkpoint", self.sequence_number)


class StableRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=7):
    """The stable checkpoint: the frames of a quorum of CHECKPOINTs for it."""

    sequence_number: Natural
    digest: Digest
    certificate: tuple[bytes, ...]

    def key(self) -> tuple[object, ...]:
        """Return a constant key: only the latest record is kept."""
        return ("stable",)


class KeyRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=9):
    """The counter of the replica's last NEW-KEY. The keys themselves are not kept: a restart makes new ones."""

    counter: Natural

    def key(self) -> tuple[object, ...]:
        """Return a constant key: only the latest record is kept."""
        return ("key",)


class RecoveryRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=10):
    """Whether the replica recovers or has recovered. While it recovers, none of its earlier votes count, also after
    another crash."""

    is_over: bool

    def key(self) -> tuple[object, ...]:
        """Return a constant key: only the latest record is kept."""
        return ("recovery",)


class ProposingRecord(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=11):
    """Records that early proposals of this view may be missing from the disk (EARLY-3). A clean stop clears it."""

    view: Natural
    is_over: bool

    def key(self) -> tuple[object, ...]:
        """Return a constant key: only the latest record is kept."""
        return ("proposing",)


class Forget(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=8):
    """Delete the records up to this sequence number, and checkpoints below it."""

    sequence_number: Natural

    def key(self) -> tuple[object, ...]:
        """Return a placeholder key: this record is applied, not kept."""
        return ("forget",)


Record = (
    PrePreparedRecord
    | PreparedRecord
    | DecidedRecord
    | BatchRecord
    | ViewRecord
    | CheckpointRecord
    | StableRecord
    | KeyRecord
    | RecoveryRecord
    | ProposingRecord
    | Forget
)


def current_records(records: Iterable[Record], border: int, is_signed: Callable[[bytes], bool]) -> list[Record]:
    """MEMBER-8: return *records* without the votes and views of earlier configurations. Those stay in the log until
    they are replaced, and as view numbers restart in each configuration, an old view could pass for the highest.

    *border* is the previous configuration's last sequence number, or 0 if there is none. *is_signed* verifies a frame
    under the current configuration (MEMBER-5).
    """

    def is_current(record: Record) -> bool:
        if isinstance(record, PrePreparedRecord | PreparedRecord):
            return record.sequence_number > border
        return not isinstance(record, ViewRecord) or is_signed(record.frame)

    return list(filter(is_current, records) if border else records)
