"""Cache of verified signatures, shared by a simulated group: a signature is equally valid for every receiver."""

from __future__ import annotations

from typing import Final

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.core.ports import Opened
from quorate.messages.protocol import Message

SIGNED_MAX: Final = 4096
"""Maximum number of cached frames. A full cache is cleared."""


class CachingAuthenticator:
    """A replica's authenticator that checks each signature once for the whole group. Frames that differ in any byte,
    and all MACs, are checked by each receiver."""

    def __init__(self, inner: ReplicaAuthenticator, known: dict[bytes, Opened]) -> None:
        self.replica_id: Final = inner.replica_id
        self.public_key: Final = inner.public_key
        self.inner = inner
        self._known = known

    def seal(self, message: Message, attachments: tuple[bytes, ...] = (), receiver: int | None = None) -> bytes:
        """Encode and authenticate an outgoing message."""
        return self.inner.seal(message, attachments, receiver)

    def is_signed_request(self, frame: bytes) -> bool:
        """Whether a request is signed."""
        return self.inner.is_signed_request(frame)

    def refresh(self, secret: bytes) -> bytes:
        """Make new session keys."""
        return self.inner.refresh(secret)

    def learn(self, replica: int, key_share: bytes) -> None:
        """Store a peer's new half of the key exchange."""
        self.inner.learn(replica, key_share)

    def open(self, frame: bytes, digest: bytes = b"") -> Opened:
        """Authenticate and decode a frame, using the cache for signed ones."""
        known = self._known.get(frame)
        if known is None:
            known = self.inner.open(frame, digest)
            if self.inner.is_signed(known.message):
                if len(self._known) >= SIGNED_MAX:
                    self._known.clear()
                self._known[frame] = known
        return known
