"""Computes the fingerprint that identifies a cluster in backups, in receipts and during founding. Pure."""

from __future__ import annotations

from hashlib import sha256
from typing import Final

import msgspec

from quorate.config import ClusterConfiguration

_NO_INCARNATION: Final = "0" * 32


def public_part(configuration: ClusterConfiguration) -> ClusterConfiguration:
    """Return the configuration without its clients, as a backup stores it. The clients are in the access table."""
    return msgspec.structs.replace(configuration, clients=())


def fingerprint(configuration: ClusterConfiguration) -> str:
    """Return a hex digest of a cluster's identity, replicas and settings. It does not depend on the incarnation."""
    part = msgspec.structs.replace(public_part(configuration), incarnation=_NO_INCARNATION, restored=False)
    transition = configuration.transition
    begun = b"" if transition is None else transition.digest()  # members may hold different signatures
    return sha256(b"quorate cluster" + msgspec.structs.replace(part, chain=()).as_json() + begun).hexdigest()
