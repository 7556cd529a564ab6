"""The batches above a checkpoint that may have been acknowledged, from the records of stopped replicas. Pure.

A client believes a result only after a quorum has prepared its batch, and has prepared or decided all batches before it
(TENT-1). Any n - quorum + 1 replicas, f + 1 of 3f + 1, include one of that quorum, but perhaps only one. So one claim
is enough. Where claims differ, that of the highest view is taken: once a quorum has prepared a batch, no later view
prepares another one for its number. Nothing behind a gap was acknowledged.

What is taken may be more than what was acknowledged. A client that got no answer has to expect that anyway.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import count
from typing import TypeVar

from quorate.core.log import OpenBatch, open_batch
from quorate.errors import BackupRefused
from quorate.messages.codec import decode, decode_envelope, encode_batch
from quorate.messages.digests import NULL_BATCH, NULL_DIGEST
from quorate.messages.protocol import Checkpoint, NewView
from quorate.messages.records import (
    BatchRecord,
    CheckpointRecord,
    DecidedRecord,
    PreparedRecord,
    PrePreparedRecord,
    Record,
    StableRecord,
    ViewRecord,
)

_Record = TypeVar("_Record")


def of_kind(kind: type[_Record], records: Sequence[Record]) -> list[_Record]:
    """The records of one kind."""
    return [record for record in records if isinstance(record, kind)]


def batches_above(checkpoint: int, records: Sequence[Record]) -> Iterator[OpenBatch]:
    """The batches that follow a checkpoint, up to the first gap. *records* are those of all replicas together.

    Raises BackupRefused if they contradict each other."""
    digests = _prepared(records) | _decided(records)
    bodies = {record.digest: record.batch for record in of_kind(BatchRecord, records)}
    bodies[NULL_DIGEST] = encode_batch(NULL_BATCH)
    for number in count(checkpoint + 1):
        if number not in digests or digests[number] not in bodies:
            return
        batch = open_batch(bodies[digests[number]])
        if batch.digest != digests[number]:
            raise BackupRefused(f"a folder holds another batch than the one it names for sequence number {number}")
        yield batch


def last_in_progress(last: int, records: Sequence[Record]) -> int:
    """Return the last batch that a replica may have executed but not answered, if *records* have votes up to *last*.

    A replica executes a batch before its vote is on disk, and answers afterwards. So a crash leaves a trace of the next
    batch, and of those behind it that were proposed (TENT-1). A trace of a later one shows a log that has lost its end.
    """
    proposed = {record.sequence_number for record in of_kind(PrePreparedRecord, records)}
    return next(number for number in count(last + 1) if number + 1 not in proposed)


def highest_known(records: Sequence[Record]) -> int:
    """Return the highest sequence number that *records* show as prepared, decided or checkpointed, or 0."""
    kinds = (PreparedRecord, DecidedRecord, CheckpointRecord)
    return max((record.sequence_number for record in records if isinstance(record, kinds)), default=0)


def highest_signed(replica: int, records: Sequence[Record]) -> int:
    """The highest checkpoint that a replica has signed, as the certificates among *records* show."""
    frames = (frame for record in of_kind(StableRecord, records) for frame in record.certificate)
    messages = (decode(decode_envelope(frame).payload) for frame in frames)
    return max(
        (one.sequence_number for one in messages if isinstance(one, Checkpoint) and one.replica == replica), default=0
    )


def _decided(records: Sequence[Record]) -> dict[int, bytes]:
    digests: dict[int, bytes] = {}
    for record in of_kind(DecidedRecord, records):
        if digests.setdefault(record.sequence_number, record.digest) != record.digest:
            raise BackupRefused(
                f"the folders disagree on what was committed at sequence number {record.sequence_number}: "
                "leave out those of replicas that may be compromised"
            )
    return digests


def _prepared(records: Sequence[Record]) -> dict[int, bytes]:
    """Return the digest prepared in the highest view, by sequence number.

    A claim is dropped if the newest view in which anything prepared began without it. No quorum had prepared it then,
    and it could overwrite what its client wrote later.
    """
    claims = sorted(of_kind(PreparedRecord, records), key=lambda claim: claim.view)
    begun = _new_view(claims[-1].view, records) if claims else None
    if begun is not None:
        chosen = {(entry.sequence_number, entry.digest) for entry in begun.chosen}
        claims = [
            claim
            for claim in claims
            if claim.view == begun.view
            or claim.sequence_number <= begun.checkpoint.sequence_number
            or (claim.sequence_number, claim.digest) in chosen
        ]
    return {claim.sequence_number: claim.digest for claim in claims}


def _new_view(view: int, records: Sequence[Record]) -> NewView | None:
    """A NEW-VIEW by which some replica entered this view."""
    for record in of_kind(ViewRecord, records):
        if record.view == view and not record.is_changing_view:
            message = decode(decode_envelope(record.frame).payload)
            assert isinstance(message, NewView)
            return message
    return None
