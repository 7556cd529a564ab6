"""Diagnoses rejected TLS certificates. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from quorate.messages.reasons import Code
from quorate.monitor.answers import Replica
from quorate.monitor.diagnosis import RENEW
from quorate.runtime.health.agreement import name_replicas

_REPLACE: Final = f"{RENEW}; copy its tls.pem into its folder, which needs no restart"
_FAULTS: Final = {
    Code.CERTIFICATE_EXPIRED: f"has expired, or one that has signed it: {_REPLACE}",
    Code.CERTIFICATE_NOT_YET_VALID: (
        "is not valid yet: compare this machine's clock with that of the one that issued it"
    ),
    Code.CERTIFICATE_UNTRUSTED: (
        "is signed by an authority that this client does not trust: give the replica a tls.pem of the cluster's "
        "authority, or, if that has changed, add the new one to this client's authority.pem"
    ),
    Code.CERTIFICATE_INVALID: f"cannot be verified: {_REPLACE}",
}
_REASON_LETTERS_MAX: Final = 350


def fault_of(replica: Replica) -> str | None:
    """Return why this client rejects a replica's certificate, with the remedy, or None."""
    return _FAULTS.get(replica.reason_code)


def bad_certificates(replicas: Sequence[Replica]) -> Iterator[str]:
    """Report replicas whose certificate this client rejects, or that reject their own new one."""
    for replica in replicas:
        if (fault := fault_of(replica)) is not None:
            yield f"the certificate of replica {replica.id} {fault}"
        if replica.certificate_refused is not None:
            yield (
                f"replica {replica.id} would not start again, as it refuses its changed certificate files and runs "
                f"with the old ones: {replica.certificate_refused[:_REASON_LETTERS_MAX]}"
            )


def refused_client(replicas: Sequence[Replica]) -> Iterator[str]:
    """Report replicas that reject this client's certificate."""
    if refusing := [replica.id for replica in replicas if replica.reason_code is Code.OWN_CERTIFICATE_REFUSED]:
        yield (
            f"this client's certificate is refused by {name_replicas(refusing)}: see that authority.pem there holds "
            "its authority, and compare the clocks"
        )
