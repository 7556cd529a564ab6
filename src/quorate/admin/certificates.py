"""The TLS certificates of new clients and replicas."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from quorate.admin.founding import certify_self
from quorate.auth.certificates import AUTHORITY_FILE, open_authority, renew_certificate
from quorate.auth.keyfile import PassphraseSource, read_seed
from quorate.auth.keys import KeyPair
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError
from quorate.folders.folder import AUTHORITY_FOLDER, KEY_FILE, client_folder_of
from quorate.host.writing import replace_file
from quorate.monitor.diagnosis import RENEW


def authority_of(directory: Path, named: Path | None) -> Path:
    """The folder of the certificate authority: the named one, or the one beside the client's folder."""
    return named or client_folder_of(directory).parent / AUTHORITY_FOLDER


def certifier(
    configuration: ClusterConfiguration,
    directory: Path,
    authority: Path | None,
    passphrase_of: PassphraseSource,
    name: str,
    host: str | None = None,
) -> Callable[[Path, KeyPair], None]:
    """Return a function that writes a new member's TLS certificate into its folder, if the cluster uses TLS. The new
    member trusts the same authorities as the one in *directory*."""
    if configuration.settings.transport == "tcp" or not configuration.has_dealer:
        return lambda folder, key_pair: certify_self(folder, key_pair, configuration, name)
    administrator = client_folder_of(directory)
    place = authority_of(directory, authority)
    if not (place / KEY_FILE).exists():
        raise ConfigurationError(
            f"{place / KEY_FILE} does not exist: this cluster uses TLS; name with --authority the folder `authority` "
            "that `quorate init` made, whose key signs the new certificate"
        )
    signs = open_authority(place, read_seed(place / KEY_FILE, passphrase_of))
    signs.refuse_unless_believed(administrator / AUTHORITY_FILE)
    if not signs.is_valid_for(0):
        raise ConfigurationError(
            f"the certificate in {place} has expired, or is not valid yet: check this machine's clock; {RENEW}"
        )
    believed = (administrator / AUTHORITY_FILE).read_text(encoding="utf-8")

    def certify(folder: Path, key_pair: KeyPair) -> None:
        replace_file(folder / AUTHORITY_FILE, believed, 0o644)
        renew_certificate(folder, signs, name, host, key_pair)

    return certify
