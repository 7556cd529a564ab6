"""Certificate expiry and reload status for a gateway's metrics."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path

from quorate.cli.common.gateway_tls import GatewayCertificate
from quorate.cli.common.passphrase import ask_passphrase
from quorate.folders.folder import client_folder_of, load_client
from quorate.monitor.gateway_metrics import CertificateFacts
from quorate.net.tls import credentials_of


def watch_certificates(
    folders: Iterable[Path], listening: GatewayCertificate | None
) -> Callable[[], list[CertificateFacts]]:
    """Return a function that reports certificate status. The client certificates in *folders* are merged into one
    entry, since metrics name no clients."""
    found = (credentials_of(client_folder_of(each), *load_client(each, ask_passphrase)) for each in folders)
    own = [credentials for credentials in found if credentials is not None]

    def facts() -> list[CertificateFacts]:
        told = []
        if own:
            ends = min(each.expires for each in own)
            told.append(CertificateFacts("cluster", ends, any(each.refused for each in own)))
        if listening is not None and listening.expires is not None:
            told.append(CertificateFacts("listener", listening.expires, listening.refused is not None))
        return told

    return facts
