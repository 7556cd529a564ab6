"""TLS between a gateway and its clients: server certificate and client verification."""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import click

from quorate.auth.keyfile import refuse_open_file
from quorate.errors import ConfigurationError


class GatewayCertificate:
    """The gateway's TLS certificate, key and client CAs, loaded from --tls-cert, --tls-key and --tls-ca.

    If the certificate and key are replaced while the gateway runs, new connections use them. A change to the CA file
    needs a restart.
    """

    def __init__(self, certificate: Path, key: Path, authority: Path | None) -> None:
        self._certificate: Final = certificate
        self._key: Final = key
        self._seen = self._look()
        self.context: Final = self._make_context()
        """The server's SSL context, updated in place on reload."""
        self.expires = self._end()
        """Earliest expiry in the current chain as Unix time, or None if it cannot be parsed."""
        self.refused: str | None = None
        """Why the last reload failed, or None."""
        if authority is not None:
            try:
                self.context.load_verify_locations(authority)
            except (ssl.SSLError, OSError):
                raise ConfigurationError(f"--tls-ca {authority} holds no certificates in PEM") from None
            self.context.verify_mode = ssl.CERT_REQUIRED

    def look_again(self) -> None:
        """Read the certificate and its key again if they were replaced. If the new ones cannot be used, that is logged
        once, and the old ones stay."""
        try:
            seen = self._look()
            if seen == self._seen:
                return
            self._seen = seen
            self._make_context()  # invalid files must not break the active context
            self._load(self.context)
            self.expires, self.refused = self._end(), None
        except ConfigurationError as error:
            self.refused = str(error)
            logging.getLogger("quorate").warning("certificate-not-taken", extra={"fields": {"reason": str(error)}})

    def _end(self) -> int | None:
        from cryptography import x509

        try:
            chain = x509.load_pem_x509_certificates(self._certificate.read_bytes())
        except (ValueError, OSError, x509.InvalidVersion):  # OpenSSL takes more than this parser does
            return None
        return min(int(certificate.not_valid_after_utc.timestamp()) for certificate in chain)

    def _look(self) -> list[tuple[int, int]]:
        """Return (ctime, inode) of each existing file, to detect replacements and mode changes."""
        found = [path.stat() for path in (self._certificate, self._key) if path.exists()]
        return [(status.st_ctime_ns, status.st_ino) for status in found]

    def _make_context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        self._load(context)
        return context

    def _load(self, context: ssl.SSLContext) -> None:
        for option, path in (("--tls-cert", self._certificate), ("--tls-key", self._key)):
            if not path.is_file():
                raise ConfigurationError(f"{option} {path}: there is no such file")
        refuse_open_file(self._key)
        try:
            context.load_cert_chain(self._certificate, self._key, password=_refuse_to_ask)
        except (ssl.SSLError, OSError) as error:
            raise ConfigurationError(
                f"--tls-cert {self._certificate} and --tls-key {self._key} do not hold a certificate in PEM and its "
                f"private key ({getattr(error, 'reason', None) or error})"
            ) from None


def _refuse_to_ask() -> bytes:
    """Passphrase callback that raises. OpenSSL would otherwise prompt, and a gateway may have no terminal."""
    raise ConfigurationError(
        "--tls-key: the key is encrypted, and the gateway cannot ask for its passphrase; write it without one: "
        "openssl pkey -in KEY -out NEW"
    )


def tls_options(scheme: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Return a decorator that adds the options for `certificate_of`."""
    option = partial(click.option, type=click.Path(path_type=Path))
    certificate = option("--tls-cert", help=f"Use TLS ({scheme}://) with this PEM certificate chain.")
    key = option("--tls-key", help="The private key of --tls-cert.")
    ca = option("--tls-ca", help="Mutual TLS: accept only clients with a certificate from one of these authorities.")
    return lambda command: certificate(key(ca(command)))


def certificate_of(certificate: Path | None, key: Path | None, authority: Path | None) -> GatewayCertificate | None:
    """Load the certificate named by the TLS options, or return None if there are none."""
    if certificate is not None and key is not None:
        return GatewayCertificate(certificate, key, authority)
    if certificate is not None or key is not None or authority is not None:
        raise ConfigurationError(
            "--tls-cert and --tls-key go together: the certificate that clients see, and its private key; --tls-ca "
            "may be added"
        )
    return None
