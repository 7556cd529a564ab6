"""Copies of replicas' folders without their private keys, as members of different organisations exchange them."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple, cast

from quorate.auth.keys import KeyPair
from quorate.config import NEWEST_FORMAT
from quorate.errors import ConfigurationError
from quorate.folders.folder import (
    KEY_FILE,
    MEMBER_FILE,
    ReplicaFolder,
    load_configuration,
    load_member,
    load_replica_settings,
)


class _PublicPart(NamedTuple):
    """All of a key pair that reading a replica's storage takes."""

    public_key: bytes


def load_copy(folder: Path) -> ReplicaFolder:
    """Such a folder. Its storage says whose it is, so a wrong guess here shows there."""
    configuration, settings = load_configuration(folder), load_replica_settings(folder)
    if settings.replica_id is None or (configuration.format >= NEWEST_FORMAT and (folder / MEMBER_FILE).exists()):
        keys = [load_member(folder).public_key]
    else:
        name, replicas = f"replica-{settings.replica_id}", enumerate(configuration.replicas)
        keys = [member.public_key for at, member in replicas if configuration.name_of(at) == name]
    if not keys:
        raise ConfigurationError(f"it has no {KEY_FILE}, and is no member's")
    return ReplicaFolder(folder, settings, cast(KeyPair, _PublicPart(bytes.fromhex(keys[0]))), configuration)


def has_key(replica: ReplicaFolder) -> bool:
    """Whether it can sign."""
    return isinstance(replica.key_pair, KeyPair)
