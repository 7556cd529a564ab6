"""The messages for receipts (docs/internals/protocol.md, PROOF-*).

The process answers them, and not the rules. An answer travels in an INSPECTION with the question's nonce.
"""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta, Struct

from quorate.messages.fields import ClientId, Natural

Signature = Annotated[bytes, Meta(min_length=64, max_length=64)]


class Attest(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=24):
    """ATTEST: a client asks a replica to sign the last request of one of its sessions. It is sent only in state format
    4, which no replica runs that lacks this message."""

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
    """Why a replica signs nothing. The number stands in the place of the `Attestation`."""

    LATER: Final = 0
    """It has not committed the request, doubts its own state, or the client asks too often."""
    GONE: Final = 1
    """The session is closed, or has executed a later request."""
