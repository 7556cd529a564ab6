"""Copies of replicas' folders without their private keys, as members of different organisations exchange them."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple, cast

from quorate.auth.keys import KeyPair
from quorate.errors import ConfigurationError
from quorate.folders.folder import (
    KEY_FILE,
    ReplicaFolder,
    load_configuration,
    load_replica_settings,
)


class _PublicPart(NamedTuple):
    """A stand-in for a key pair: reading a replica's storage needs only the public key."""

    public_key: bytes


def load_copy(folder: Path, public_key: str | None) -> ReplicaFolder:
    """Load a replica folder that has no private key. *public_key* is the one that `identify` found; a wrong one is
    detected when the storage is read."""
    configuration, settings = load_configuration(folder), load_replica_settings(folder)
    if public_key is None:
        raise ConfigurationError(f"it has no {KEY_FILE}, and is no member's")
    return ReplicaFolder(folder, settings, cast(KeyPair, _PublicPart(bytes.fromhex(public_key))), configuration)


def has_key(replica: ReplicaFolder) -> bool:
    """Whether the folder has its private key."""
    return isinstance(replica.key_pair, KeyPair)
