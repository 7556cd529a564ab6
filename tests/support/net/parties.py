"""Members of a cluster with TLS, and their ends of links."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any, NamedTuple

from quorate.auth.certificates import CERTIFICATE_FILE, tls_password
from quorate.auth.keys import KeyPair
from quorate.config import ClusterConfiguration
from quorate.net.links import Dialer, Identity, Listener, listen
from quorate.net.tls import Credentials

CLIENT = 4


class Party(NamedTuple):
    """A member of a cluster with TLS, and its folder."""

    folder: Path
    key_pair: KeyPair
    configuration: ClusterConfiguration

    @property
    def identity(self) -> Identity:
        return Identity(self.key_pair, self.configuration)

    def credentials(self) -> Credentials:
        return Credentials(self.folder, self.key_pair)

    def context(self, kind: int) -> ssl.SSLContext:
        """What an attacker makes of this member's stolen or ordinary certificate."""
        context = ssl.SSLContext(kind)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        context.load_cert_chain(self.folder / CERTIFICATE_FILE, password=tls_password(self.key_pair))
        return context


async def serve(party: Party, handler: Any, **options: Any) -> Listener:
    return await listen("127.0.0.1", 0, party.identity, handler, credentials=party.credentials(), **options)


def dial(party: Party, port: int, handler: Any, expected: Party, **options: Any) -> Dialer:
    key = expected.key_pair.public_key
    return Dialer(party.identity, "127.0.0.1", port, key, handler, credentials=party.credentials(), **options)


async def stop(*ends: Listener | Dialer) -> None:
    for end in ends:
        end.close()
    for end in ends:
        await end.wait_closed()
