"""Receipts: the statement that a quorum signs about an operation, and its file (docs/reference/proofs.md)."""

from __future__ import annotations

import os
from typing import Annotated, Final

from msgspec import Meta, Struct

from quorate.auth.keys import PublicKey
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import InvalidProof, MalformedMessage
from quorate.messages.codec import decode
from quorate.messages.digests import reply_digest, request_digest
from quorate.messages.proofs import Signature
from quorate.messages.protocol import REPLICAS_MAX, Natural, Outcome, ReplicaId, Request
from quorate.proofs.files import encode_file, write_file

KIND: Final = "receipt"


class Signed(Struct, frozen=True):
    """One replica's signature."""

    replica: ReplicaId
    signature: Signature


class Claim(Struct, frozen=True):
    """The fields of a receipt's file, besides its header."""

    request: bytes
    """The REQUEST, as it was ordered."""
    result: bytes
    sequence_number: Natural
    time: Natural
    signatures: Annotated[tuple[Signed, ...], Meta(max_length=REPLICAS_MAX)]


def statement(domain: bytes, request: bytes, sequence_number: int, time: int, reply: bytes) -> bytes:
    """Return the bytes that a replica signs for a receipt.

    *domain* is the voting domain, and *request* and *reply* are digests. The unique prefix keeps the signature from
    being valid for any other message.
    """
    return b"quorate receipt" + domain + request + sequence_number.to_bytes(8, "big") + time.to_bytes(8, "big") + reply


def digests_of(request: bytes, result: bytes) -> tuple[bytes, bytes]:
    """The digests of a request with one operation, and of its reply. An operation that was refused or skipped has no
    result, so its reply has another digest."""
    return request_digest(request), reply_digest(Outcome.EXECUTED, (result,))


def has_signed(configuration: ClusterConfiguration, signed: Signed, said: bytes) -> bool:
    """Whether *signed* is a valid signature of the bytes *said* by a replica of *configuration*."""
    if signed.replica >= configuration.replica_count:
        return False
    return PublicKey(bytes.fromhex(configuration.replicas[signed.replica].public_key)).verify(said, signed.signature)


def check(configuration: ClusterConfiguration, claim: Claim) -> Request:
    """Verify that a quorum of the trusted *configuration* signed *claim*. Return its request, or raise InvalidProof."""
    request, reply = digests_of(claim.request, claim.result)
    said = statement(configuration.voting_domain(), request, claim.sequence_number, claim.time, reply)
    for signed in claim.signatures:
        if not has_signed(configuration, signed, said):
            raise InvalidProof(f"the signature of replica {signed.replica} does not match: the receipt was changed")
    signers, quorum = {signed.replica for signed in claim.signatures}, quorums_of(configuration.replica_count).quorum
    if len(signers) < max(quorum, len(claim.signatures)):
        raise InvalidProof(f"it needs the signatures of {quorum} replicas, each once, and has those of {len(signers)}")
    try:
        message = decode(claim.request)
    except MalformedMessage:
        message = None
    if not isinstance(message, Request) or not message.operations:
        raise InvalidProof("what was signed is no request with an operation")
    return message


class Receipt:
    """A quorum's signatures over one operation, its result, its sequence number and its time.

    `with_receipt` returns it. Anyone with the cluster's public keys can check it, with `verify_receipt` or `quorate
    receipt verify`.
    """

    def __init__(self, configuration: ClusterConfiguration, claim: Claim) -> None:
        self._configuration = configuration
        self._claim = claim

    def __repr__(self) -> str:
        return f"<Receipt of sequence number {self.sequence_number}>"

    @property
    def sequence_number(self) -> int:
        """The number of the batch in which the operation was executed."""
        return self._claim.sequence_number

    def to_bytes(self) -> bytes:
        """Return the receipt as JSON, which `verify_receipt` accepts."""
        return encode_file(KIND, self._configuration, self._claim)

    def save(self, path: str | os.PathLike[str]) -> None:
        """Durably write the receipt to *path*, readable only by its owner. Replaces any file there. Raises OSError."""
        write_file(path, self.to_bytes())
