"""A member's certificate as its monitoring sees it."""

from __future__ import annotations

from pathlib import Path

from quorate.auth.keys import KeyPair
from quorate.config import ClusterConfiguration
from quorate.net.tls import Credentials


class WatchedCredentials(Credentials):
    """Credentials that also tell of files which they did not take."""

    @property
    def refused(self) -> str | None:
        """Why the files as they are now cannot be used, so that the next start would fail. None: they are in use."""
        self._look_again()
        return self._complaint or None


def watched_credentials(
    folder: Path, key_pair: KeyPair, configuration: ClusterConfiguration
) -> WatchedCredentials | None:
    """The credentials in a member's folder; None if the cluster's transport is not TLS."""
    return WatchedCredentials(folder, key_pair) if configuration.settings.transport == "tls" else None
