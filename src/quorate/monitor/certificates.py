"""Which certificates are not accepted, whose they are, and what to do. Without side effects.

A client learns why a handshake failed only as text, so that is what is read here.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from quorate.monitor.diagnosis import RENEW, Replica
from quorate.net.handshake import HandshakeRefused, Refusal
from quorate.runtime.health.agreement import name_replicas

BY_THE_OTHER_SIDE: Final = str(HandshakeRefused(Refusal.CERTIFICATE, is_theirs=True))
"""How a side says that its own certificate was refused."""
_REPLACE: Final = f"{RENEW}; copy its tls.pem into its folder, which needs no restart"
_FAULTS: Final = {
    "has expired": f"has expired, or one that has signed it: {_REPLACE}",
    "is not valid yet": "is not valid yet: compare this machine's clock with that of the one that issued it",
    "is signed by": (
        "is signed by an authority that this client does not trust: give the replica a tls.pem of the cluster's "
        "authority, or, if that has changed, add the new one to this client's authority.pem"
    ),
}
"""By the words of `net.tls` what to say."""
_REASON_LETTERS_MAX: Final = 350


def fault_of(replica: Replica) -> str | None:
    """What this client has against the certificate of a replica, and the remedy. None: nothing."""
    reason = replica["reason"] or ""
    if Refusal.CERTIFICATE.text not in reason or BY_THE_OTHER_SIDE in reason:
        return None
    return next((text for words, text in _FAULTS.items() if words in reason), f"cannot be verified: {_REPLACE}")


def bad_certificates(replicas: Sequence[Replica]) -> Iterator[str]:
    """A problem for each replica whose certificate this client refuses, or that refuses its own new one."""
    for replica in replicas:
        if (fault := fault_of(replica)) is not None:
            yield f"the certificate of replica {replica['id']} {fault}"
        if replica["certificate_refused"] is not None:
            yield (
                f"replica {replica['id']} would not start again, as it refuses its changed certificate files and runs "
                f"with the old ones: {replica['certificate_refused'][:_REASON_LETTERS_MAX]}"
            )


def refused_client(replicas: Sequence[Replica]) -> Iterator[str]:
    """A problem if replicas refuse the certificate of this client."""
    if refusing := [replica["id"] for replica in replicas if BY_THE_OTHER_SIDE in (replica["reason"] or "")]:
        yield (
            f"this client's certificate is refused by {name_replicas(refusing)}: see that authority.pem there holds "
            "its authority, and compare the clocks"
        )
