"""The interfaces that the core needs from its environment. Adapters implement them without importing the core."""

from __future__ import annotations

from typing import NamedTuple, Protocol

from quorate.contract.service import Context as Context
from quorate.contract.service import Service as Service
from quorate.contract.service import StoredTree as StoredTree
from quorate.messages.codec import Envelope
from quorate.messages.protocol import Message
from quorate.messages.tree import Path as Path


class Opened(NamedTuple):
    """A verified frame: it comes from the replica or client named in the message."""

    message: Message
    envelope: Envelope
    frame: bytes
    digest: bytes = b""
    """The request's digest, if the message is a request."""
    is_by_digest: bool = False
    """Whether this is a request authenticated by its digest instead of its bytes (REQ-6)."""


class Authenticator(Protocol):
    """Authenticates this replica's messages and verifies incoming ones. The cluster's settings say which type is signed
    and which has MACs."""

    @property
    def public_key(self) -> bytes:
        """This replica's public key."""

    def seal(self, message: Message, attachments: tuple[bytes, ...] = (), receiver: int | None = None) -> bytes:
        """Encode and authenticate a message as a frame. *receiver* is required for a message with a single MAC."""

    def open(self, frame: bytes, digest: bytes = b"") -> Opened:
        """Check a frame. *digest* is that of the request in it, if the caller has computed it. Raises MalformedMessage
        or AuthenticationFailed."""

    def is_signed_request(self, frame: bytes) -> bool:
        """Whether the request in an authentic frame is signed. Then every replica finds it authentic. MACs may hold
        at this replica only."""

    def refresh(self, secret: bytes) -> bytes:
        """Make new session keys with all replicas from *secret*, 32 fresh random bytes, and forget the old ones.
        Returns the public key share, for NEW-KEY."""

    def learn(self, replica: int, key_share: bytes) -> None:
        """Make the session keys with another replica from its public key share. Raises AuthenticationFailed, and keeps
        the old keys, if that is not possible."""


class Entropy(Protocol):
    """A source of random bytes."""

    def __call__(self, size: int, /) -> bytes:
        """Return *size* fresh, secret random bytes."""
