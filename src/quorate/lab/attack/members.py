"""The extra client keys in a lab cluster's folder.

    DIR/lab/caller.key    a second client for the callers: what is done to one client must not affect the other
    DIR/lab/liar.key      the lying client

Only a new cluster can be made a laboratory, so attacks never run against real data.
"""

from __future__ import annotations

import secrets
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from quorate.auth.files import write_new
from quorate.auth.keys import SEED_BYTES, KeyPair
from quorate.config import ClientEntry, ClusterConfiguration
from quorate.errors import ConfigurationError
from quorate.folders.folder import (
    CLUSTER_FILE,
    KEY_FILE,
    ClusterFolder,
    load_client,
    load_cluster,
    render_configuration,
)

LAB_FOLDER: Final = "lab"
CALLER: Final = "lab-caller"
LIAR: Final = "lab-liar"
_REMEDY: Final = "make one with `quorate up --lab --dir` and a new folder"


class Laboratory(NamedTuple):
    """A lab cluster's loaded folder, with the keys of its workload clients and its Byzantine client."""

    cluster: ClusterFolder
    callers: tuple[KeyPair, ...]
    """The workload clients' key pairs."""
    liar: KeyPair

    @property
    def configuration(self) -> ClusterConfiguration:
        """The cluster's configuration."""
        return self.cluster.configuration

    def read_configuration_files(self) -> list[bytes]:
        """Read the raw configuration files, for cheap change detection."""
        return [(folder / CLUSTER_FILE).read_bytes() for folder in (self.cluster.client(), self.cluster.replica(0))]


def is_laboratory(directory: Path) -> bool:
    """Whether the cluster in *directory* was made as a laboratory."""
    return _key_file(directory, LIAR).exists()


def make_laboratory(cluster: ClusterFolder) -> ClusterFolder:
    """Mark a new, never started cluster as a laboratory."""
    seeds = {name: secrets.token_bytes(SEED_BYTES) for name in (CALLER, LIAR)}
    entries = [ClientEntry(name, KeyPair(seed).public_key.hex()) for name, seed in seeds.items()]
    clients = (*cluster.configuration.clients, *entries)
    configuration = msgspec.structs.replace(cluster.configuration, clients=clients)
    text = render_configuration(configuration)
    for folder in [*cluster.replicas(), cluster.client()]:
        (folder / CLUSTER_FILE).write_text(text, encoding="utf-8")
    (cluster.path / LAB_FOLDER).mkdir(mode=0o700)
    for name, seed in seeds.items():
        write_new(_key_file(cluster.path, name), f"{seed.hex()}\n", 0o600)
    return cluster._replace(configuration=configuration)


def load_laboratory(directory: Path) -> Laboratory:
    """Load the lab cluster in *directory*. Raises ConfigurationError if there is none."""
    if not directory.exists():
        raise ConfigurationError(f"{directory} does not exist; start a laboratory: quorate up --lab --dir {directory}")
    if (directory / KEY_FILE).exists():
        raise ConfigurationError(f"{directory} is one member's folder; name the folder of the whole laboratory")
    cluster = load_cluster(directory)
    if not is_laboratory(directory):
        raise ConfigurationError(f"{directory} is no laboratory, and no replica of it can be turned: {_REMEDY}")
    own, _ = load_client(directory)
    return Laboratory(cluster, (own, _load_key(directory, CALLER)), _load_key(directory, LIAR))


def _key_file(directory: Path, name: str) -> Path:
    return directory / LAB_FOLDER / f"{name.removeprefix('lab-')}.key"


def _load_key(directory: Path, name: str) -> KeyPair:
    path = _key_file(directory, name)
    try:
        return KeyPair(bytes.fromhex(path.read_text(encoding="ascii").strip()))
    except (OSError, ValueError, ConfigurationError) as error:
        raise ConfigurationError(f"{path} is no key ({error}); {_REMEDY}") from None
