"""Preserves TLS trust across a restore, so that existing clients keep their certificates.

Trusting an old CA grants no access, because a certificate does not confer membership (`auth.certificates`).
"""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Final, NamedTuple

from quorate.auth.certificates import AUTHORITY_FILE, Authority, open_authority, write_certificate
from quorate.auth.keyfile import PassphraseSource, new_salt, read_seed, render_key
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError
from quorate.folders.folder import KEY_FILE, ClusterFolder, load_key
from quorate.host.writing import replace_file

_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)


class OldAuthority(NamedTuple):
    """The certificate authority of the cluster that was backed up, with its private key."""

    folder: Path
    seed: bytes
    authority: Authority


def open_old_authority(folder: Path, passphrase_of: PassphraseSource) -> OldAuthority:
    """Load a certificate authority and its private key. Raises ConfigurationError."""
    seed = read_seed(folder / KEY_FILE, passphrase_of)
    return OldAuthority(folder, seed, open_authority(folder, seed))


def authorities_in(folder: Path, configuration: ClusterConfiguration) -> str:
    """Return the PEM certificates of the CAs that a member's folder trusts. Empty without TLS."""
    path = folder / AUTHORITY_FILE
    if configuration.settings.transport != "tls" or not path.exists():
        return ""
    try:
        return "".join(_certificates(path.read_text(encoding="ascii", errors="replace")))
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}") from error


def is_believed(authority: Path, member: Path, configuration: ClusterConfiguration) -> bool:
    """Whether the folder *authority* holds a CA with its private key, and *member* trusts that CA."""
    own = authorities_in(authority, configuration)
    return bool(own) and own in authorities_in(member, configuration) and (authority / KEY_FILE).exists()


def hand_over(cluster: ClusterFolder, old: OldAuthority, passphrase: str | None) -> None:
    """Install the old CA in a new cluster and reissue its certificates, so that old clients trust the new replicas."""
    shutil.copytree(old.folder, cluster.authority(), dirs_exist_ok=True)
    if passphrase is not None:
        replace_file(cluster.authority() / KEY_FILE, render_key(old.seed, passphrase, new_salt()), 0o600)
    for folder, name, host in cluster.members():
        write_certificate(folder, old.authority, name, host, load_key(folder / KEY_FILE, lambda _: passphrase or ""))


def believe_too(cluster: ClusterFolder, authorities: str) -> bool:
    """Add the old *authorities* to every member's trusted CAs.

    Returns True if the cluster also has other CAs, in which case old clients need the new `authority.pem`.
    """
    if cluster.configuration.settings.transport != "tls":
        return False
    old = _certificates(authorities)
    for folder, _, _ in cluster.members():
        present = _certificates(authorities_in(folder, cluster.configuration))
        if not set(old) <= set(present):
            replace_file(folder / AUTHORITY_FILE, "".join(dict.fromkeys([*present, *old])), 0o644)
    return not set(_certificates(authorities_in(cluster.client(), cluster.configuration))) <= set(old)


def _certificates(text: str) -> list[str]:
    return [found + "\n" for found in _CERTIFICATE.findall(text)]
