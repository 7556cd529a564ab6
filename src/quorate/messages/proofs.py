"""The messages for receipts, evidence and observations (docs/internals/protocol.md, PROOF-*).

The runtime answers them, not the core. The response is an INSPECTION with the request's nonce.
"""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta, Struct

from quorate.messages.fields import ClientId, Natural, ReplicaId

Signature = Annotated[bytes, Meta(min_length=64, max_length=64)]
NAME_PATTERN: Final = r"^[0-9a-z-]{1,80}\Z"
EvidenceName = Annotated[str, Meta(pattern=NAME_PATTERN)]
EVIDENCE_MAX: Final = 64
"""Maximum number of evidence files per replica and incarnation."""
PIECE_BYTES: Final = 256 << 10


class Attest(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=24):
    """ATTEST: a client asks a replica to sign the last request of one of its sessions. It is sent only from state
    format 4 on, when every replica knows this message."""

    client: ClientId
    nonce: Natural
    session: Natural
    timestamp: Natural


class Attestation(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The answer to ATTEST. The signature covers `proofs.receipt.statement`."""

    sequence_number: Natural
    time: Natural
    signature: Signature


class Declined:
    """Reasons for refusing an ATTEST. The code is sent in place of the `Attestation`."""

    LATER: Final = 0
    """Retry later: the request is uncommitted, the state is in doubt, or the client is rate-limited."""
    GONE: Final = 1
    """The session is closed, or has executed a later request."""


class FetchEvidence(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=25):
    """FETCH-EVIDENCE: asks for `PIECE_BYTES` of a file that a replica has named in its report. A shorter answer is the
    last."""

    client: ClientId
    nonce: Natural
    name: EvidenceName
    offset: Annotated[int, Meta(ge=0, lt=2**32)]


class Complaint(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=26):
    """COMPLAINT: a client reports that the reply of replica `accused` contradicted a quorum's. It has no answer, and is
    sent only in state format 4."""

    client: ClientId
    accused: ReplicaId


ForProofs = Attest | FetchEvidence | Complaint
