"""The fields of messages, with their limits. A value outside of them does not decode."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta

REPLICAS_MAX: Final = 64
"""Maximum number of replicas, far more than is practical for this protocol."""
OPERATIONS_MAX: Final = 4096
"""Maximum number of operations per request."""
REQUESTS_MAX: Final = 1024
"""Maximum number of requests per batch."""
WINDOW_MAX: Final = 4096
"""The largest window L between the watermarks."""

Natural = Annotated[int, Meta(ge=0, le=2**63 - 1)]
"""A view, a sequence number, a timestamp, a time in microseconds."""
ReplicaId = Annotated[int, Meta(ge=0, lt=REPLICAS_MAX)]
Digest = Annotated[bytes, Meta(min_length=32, max_length=32)]
ClientId = Annotated[bytes, Meta(min_length=32, max_length=32)]
"""A client is named by its Ed25519 public key."""
PublicKeyShare = Annotated[bytes, Meta(min_length=32, max_length=32)]
"""An X25519 public key share, from which session keys are derived."""
