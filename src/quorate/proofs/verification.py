"""`verify_receipt`: checks a receipt without a cluster, and says what it proves."""

from __future__ import annotations

import os
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import InvalidProof
from quorate.proofs import receipt
from quorate.proofs.files import decode_file, read_file
from quorate.proofs.readable import describe_exchange
from quorate.proofs.trust import Anchor, Trust, anchor_of, trust
from quorate.services.registry import describe

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_LATEST: Final = (datetime.max.replace(tzinfo=UTC) - _EPOCH) // timedelta(microseconds=1)


@dataclass(frozen=True)
class VerifiedReceipt:
    """The facts that a valid receipt proves, as returned by `verify_receipt`."""

    call: str
    """The operation as text, such as `auction:Auction('vase').bid(amount=120)`. Control characters are escaped."""
    result: str
    """The result as text."""
    has_failed: bool
    """Whether the result is an error: the method raised, or the service refused the operation."""
    operation: bytes
    """The raw operation that the service received."""
    answer: bytes
    """The raw result that the service returned."""
    client: str
    """The public key under which the operation was executed, in hexadecimal digits."""
    sequence_number: int
    """The sequence number of the operation's batch. Lower numbers were executed first."""
    time: datetime
    """The replicas' agreed time, which the service saw."""
    cluster_id: str
    """The id of the cluster."""
    incarnation: str
    """The id of the cluster's history, which changes with each restore."""
    configuration: int
    """How many changes of members or settings came before the signatures."""
    signers: tuple[str, ...]
    """The public keys of the replicas that have signed, in hexadecimal digits."""
    assumptions: tuple[str, ...]
    """What the proof assumes, and what it does not show."""


def verify_receipt(
    file: bytes | str | os.PathLike[str],
    *,
    keys: str | os.PathLike[str] | None = None,
    fingerprint: str | None = None,
    allow_failed: bool = False,
) -> VerifiedReceipt:
    """Verify a receipt offline, without the service's code, and return what it proves.

    *file* is the receipt's path, or its contents as bytes. Pass exactly one trust anchor: *keys*, a member's folder or
    `cluster.toml` from before or after any membership change, or a *fingerprint* that is no newer than the receipt.

    Raises InvalidProof if the receipt is damaged, altered or from another cluster, or if its call failed and
    *allow_failed* is false. Raises ConfigurationError if a file cannot be read or the trust anchor is missing or
    malformed.

    Example: `print(quorate.verify_receipt("bid.json", keys="cluster.toml").call)`
    """
    anchor = anchor_of(keys, fingerprint)
    return verify(read_file(receipt.KIND, file), anchor, allow_failed=allow_failed)


def verify(data: bytes, anchor: Anchor, *, allow_failed: bool = False) -> VerifiedReceipt:
    """Verify the receipt in *data* against *anchor*. Raises InvalidProof."""
    signing, claim = decode_file(receipt.KIND, data, receipt.Claim)
    trusted = trust(anchor, signing)
    request = receipt.check(signing, claim)
    operation = request.operations[0]  # EXEC-3: with one result, no other was executed
    if why := describe(trusted.service).why_unprovable(operation):
        raise InvalidProof(f"the receipt proves nothing, as {why}")
    call, result, has_failed = describe_exchange(trusted.service, operation, claim.result)
    if has_failed and not allow_failed:
        raise InvalidProof(
            f"the call failed: {call:.200} → {result:.200}. "
            "To verify a failure, give --allow-failed, or allow_failed=True in Python"
        )
    return VerifiedReceipt(
        call=call,
        result=result,
        has_failed=has_failed,
        operation=operation,
        answer=claim.result,
        client=request.client.hex(),
        sequence_number=claim.sequence_number,
        time=_EPOCH + timedelta(microseconds=min(claim.time, _LATEST)),
        cluster_id=signing.cluster_id,
        incarnation=signing.incarnation,
        configuration=signing.number,
        signers=tuple(signing.replicas[signed.replica].public_key for signed in claim.signatures),
        assumptions=_assumptions(signing, trusted),
    )


def _assumptions(signing: ClusterConfiguration, trusted: Trust) -> tuple[str, ...]:
    quorums = quorums_of(signing.replica_count)
    restore = "A restore from an earlier backup may have dropped the operation since."
    if trusted.is_same_incarnation is False:
        restore = "The trusted keys are of another incarnation: a restore or a fresh start may have dropped it."
    return (
        f"At most {quorums.faults} of the {quorums.replica_count} replicas were faulty when it was executed.",
        f"Nobody has collected {quorums.quorum} of their private keys since, nor a quorum of an earlier configuration.",
        "The replicas vouch for the client's key. The client's own signature is not part of the receipt.",
        "The time is as right as the replicas' clocks were.",
        restore,
    )
