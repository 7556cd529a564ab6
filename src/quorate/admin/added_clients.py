"""Tracks the clients certified after `quorate init`, so that their certificates are renewed too.

authority/clients/NAME.folder    where `quorate client add` made the client's folder
authority/clients/NAME.pem       its new `tls.pem`, if that folder is not there any more
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from quorate.auth.certificates import AUTHORITY_FILE, CERTIFICATE_FILE, Authority, renew_certificate
from quorate.auth.keyfile import PassphraseSource
from quorate.auth.keys import KeyPair
from quorate.errors import ConfigurationError
from quorate.folders.folder import CLIENT_FOLDER, ClusterFolder, load_client
from quorate.host.writing import replace_file

_FOLDER: Final = "clients"


class Added(NamedTuple):
    """A client whose folder is on this machine."""

    name: str
    folder: Path
    key_pair: KeyPair


def note(authority: Path, name: str, folder: Path) -> None:
    """Record a client's folder in the certificate authority's folder. Raises OSError."""
    (authority / _FOLDER).mkdir(mode=0o700, exist_ok=True)
    (authority / _FOLDER / f"{name}.folder").write_bytes(os.fsencode(folder.absolute()))


def open_client(folder: Path, authority: Authority, passphrase_of: PassphraseSource) -> Added:
    """Load a client's folder. Raises ConfigurationError unless the client trusts this authority."""
    key_pair, configuration = load_client(folder, passphrase_of)
    authority.refuse_unless_believed(folder / AUTHORITY_FILE)
    name = next(client.name for client in configuration.clients if client.public_key == key_pair.public_key.hex())
    return Added(name, folder, key_pair)


def renew(
    cluster: ClusterFolder, authority: Authority, named: Sequence[Added], passphrase_of: PassphraseSource
) -> list[tuple[Path, str]]:
    """Issue a certificate for each client that is in *named*, was recorded by `note`, or is listed in `cluster.toml`.

    Returns (certificate file, client name) pairs. Raises OSError.
    """
    place = cluster.authority() / _FOLDER
    for client in named:
        note(cluster.authority(), client.name, client.folder)
    own = load_client(cluster.path / CLIENT_FOLDER, passphrase_of)[0].public_key.hex()
    listed = {client.name for client in cluster.configuration.clients if client.public_key != own}
    renewed = []
    for name in sorted(listed | {path.stem for path in place.glob("*.folder")}):
        found = _noted(place / f"{name}.folder", authority, passphrase_of)
        if found is not None:
            renew_certificate(found.folder, authority, f"client {name}", None, found.key_pair)
            renewed.append((found.folder / CERTIFICATE_FILE, name))
            continue
        place.mkdir(mode=0o700, exist_ok=True)
        replace_file(place / f"{name}.pem", authority.issue(f"client {name}", None, None), 0o600)
        renewed.append((place / f"{name}.pem", name))
    return renewed


def _noted(path: Path, authority: Authority, passphrase_of: PassphraseSource) -> Added | None:
    """Load the client recorded in *path*. Return None if its folder has moved away or cannot be opened."""
    try:
        found = open_client(Path(os.fsdecode(path.read_bytes())), authority, passphrase_of)
    except (FileNotFoundError, ConfigurationError):
        return None
    return found if found.name == path.stem else None
