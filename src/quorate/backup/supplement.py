"""The backup supplement: data beyond the checkpoint. No quorum certifies it, so the backup's creator signs it. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import sha256

import msgspec
from msgspec import Struct

from quorate.auth.keys import KeyPair
from quorate.messages.protocol import ClientId, Natural, ReplicaId
from quorate.messages.skips import Skip


class Ordered(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The batch of one sequence number."""

    batch: bytes
    is_skipped: Skip = False
    """Whether it was skipped, or which of its operations were (GUARD-4)."""


class Tail(Struct, frozen=True, forbid_unknown_fields=True):
    """Log contents above the checkpoint, read from stopped replicas."""

    batches: tuple[Ordered, ...]
    """The consecutive batches that follow the checkpoint."""
    witnesses: tuple[ReplicaId, ...]
    """Replicas whose votes above the checkpoint were all read."""
    highest: Natural
    """The highest sequence number found in any folder, possibly after a gap."""
    notes: tuple[bytes, ...] = ()
    """Each replica's ring of result checksums (DISK-7)."""


class Supplement(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The uncertified part of a backup: later batches, class sources and CA certificates."""

    tail: Tail | None = None
    """The batches after the checkpoint, or None in a backup of a running cluster."""
    sources: tuple[bytes, ...] = ()
    """The versions of the module with the replicated classes."""
    first_version: str | None = None
    """The class version to use until the state names one."""
    authorities: str = ""
    """The text of `authority.pem`: the CA certificates that the members trusted."""
    libraries: dict[str, str] = {}
    """The releases that the replicas ran, by distribution. They are only shown, and decide nothing."""


class Signed(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An encoded supplement, and public keys with their signatures."""

    supplement: bytes
    signatures: tuple[tuple[ClientId, bytes], ...]


def statement(description: bytes, supplement: bytes) -> bytes:
    """Return the bytes to sign. They include the description, which binds the supplement to one backup."""
    return b"quorate backup" + sha256(description).digest() + sha256(supplement).digest()


def sign(description: bytes, supplement: Supplement, key_pairs: Iterable[KeyPair]) -> Signed:
    """Sign a supplement and the backup's encoded description with each key."""
    encoded = msgspec.msgpack.encode(supplement)
    said = statement(description, encoded)
    return Signed(encoded, tuple((key_pair.public_key, key_pair.sign(said)) for key_pair in key_pairs))
