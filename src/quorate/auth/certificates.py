"""Issues TLS certificates from a cluster's own certificate authority.

A certificate does not grant membership: a member authenticates by signing the connection's certificates with its
Ed25519 key (`net.handshake`). So the names in a certificate are ignored, and it can be replaced at any time by one from
any authority in the peers' `authority.pem`.
"""

from __future__ import annotations

import ipaddress
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Final

from quorate.auth.keys import KeyPair
from quorate.errors import ConfigurationError
from quorate.host.writing import replace_file

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

CERTIFICATE_FILE: Final = "tls.pem"
"""A member's certificate chain and private key."""
AUTHORITY_FILE: Final = "authority.pem"
"""The certificates of the trusted authorities."""

AUTHORITY_DAYS: Final = 3650
MEMBER_DAYS: Final = 730
_CLOCKS_DIFFER: Final = timedelta(days=1)
"""How far certificates are backdated, for machines whose clocks are behind."""


def tls_password(key_pair: KeyPair) -> bytes:
    """Derive the password of the private key in `tls.pem` from the member's key, so that both are equally safe."""
    return key_pair.derive(b"the private key of a certificate").hex().encode()


class Authority:
    """A cluster's TLS certificate authority, whose Ed25519 key is derived from *seed*.

    Raises ValueError if *certificate* is damaged or belongs to another key.
    """

    def __init__(self, seed: bytes, certificate: bytes | None = None) -> None:
        self._key = _private_key(seed)
        self._certificate = self._sign_own() if certificate is None else _parse(certificate)
        if self._certificate.public_key() != self._key.public_key():
            raise ValueError("the certificate of another authority")

    def __repr__(self) -> str:
        return "Authority()"

    @property
    def pem(self) -> str:
        """The CA certificate, which members keep in `authority.pem`."""
        return _pem(self._certificate)

    @property
    def expires(self) -> datetime:
        """When the CA certificate ends, and with it all that it has signed."""
        return self._certificate.not_valid_after_utc

    def is_valid_for(self, days: int) -> bool:
        """Whether the CA certificate is valid from now until *days* later."""
        return self._certificate.not_valid_before_utc <= datetime.now(UTC) <= self.expires - timedelta(days=days)

    def renew(self) -> None:
        """Sign a new CA certificate. Key and name stay, so members with either certificate accept each other."""
        self._certificate = self._sign_own()

    def issue(self, name: str, host: str | None, key_pair: KeyPair | None, days: int = MEMBER_DAYS) -> str:
        """Return the contents of a new `tls.pem`: a key and its certificate. With *key_pair*, the key is encrypted."""
        from cryptography import x509
        from cryptography.hazmat.primitives import serialization
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
        from cryptography.x509.oid import ExtendedKeyUsageOID

        key = Ed25519PrivateKey.generate()
        builder = _builder(name, self._certificate.subject, key.public_key(), days)
        builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        usage = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        builder = builder.add_extension(x509.ExtendedKeyUsage(usage), critical=False)
        builder = builder.add_extension(_authority_key_identifier(self._key), critical=False)
        if host is not None:
            builder = builder.add_extension(x509.SubjectAlternativeName([_general_name(host)]), critical=False)
        private = key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption()
            if key_pair is None
            else serialization.BestAvailableEncryption(tls_password(key_pair)),
        )
        return _pem(builder.sign(self._key, None)) + private.decode()

    def refuse_unless_believed(self, path: Path) -> None:
        """Raise an error if a member's `authority.pem` does not have this authority's certificate."""
        if not any(map(self._is_own, _trusted(path))):
            raise ConfigurationError(
                f"{path} does not hold the certificate of the authority that is to sign, and nothing was changed: "
                f"append it there and to the {AUTHORITY_FILE} of every member that runs, then do this again"
            )

    def update_in(self, path: Path) -> None:
        """Replace earlier certificates of this authority in a member's `authority.pem`. Raises OSError."""
        trusted = _trusted(path)
        updated = [self._certificate if self._is_own(one) else one for one in trusted]
        if updated != trusted:
            replace_file(path, "".join(map(_pem, updated)), 0o644)

    def _is_own(self, certificate: x509.Certificate) -> bool:
        return certificate.subject == self._certificate.subject and certificate.public_key() == self._key.public_key()

    def _sign_own(self) -> x509.Certificate:
        from cryptography import x509

        subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "Quorate cluster authority")])
        builder = _builder("Quorate cluster authority", subject, self._key.public_key(), AUTHORITY_DAYS)
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        usage = x509.KeyUsage(False, False, False, False, False, True, True, False, False)
        builder = builder.add_extension(usage, critical=True)
        return builder.sign(self._key, None)


def public_authority(cluster_id: str) -> Authority:
    """Return the certificate authority of a cluster founded without a trusted dealer.

    Its key is derived from the public cluster id, so each member can issue its own certificate. This is safe because
    certificates do not grant membership; the authority exists only because Python's `ssl` requires one.
    """
    return Authority(sha256(b"quorate public authority" + cluster_id.encode()).digest())


def _private_key(seed: bytes) -> Ed25519PrivateKey:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    return Ed25519PrivateKey.from_private_bytes(seed)


def _parse(pem: bytes) -> x509.Certificate:
    from cryptography import x509

    return x509.load_pem_x509_certificate(pem)


def _trusted(path: Path) -> list[x509.Certificate]:
    from cryptography import x509

    try:
        return x509.load_pem_x509_certificates(_read(path))
    except ValueError:
        return []


def _builder(name: str, issuer: x509.Name, public_key: object, days: int) -> x509.CertificateBuilder:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

    assert isinstance(public_key, Ed25519PublicKey)
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)]))
        .issuer_name(issuer)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(min(now, now + timedelta(days=days)) - _CLOCKS_DIFFER)
        .not_valid_after(now + timedelta(days=days))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False)
    )


def _authority_key_identifier(key: Ed25519PrivateKey) -> x509.AuthorityKeyIdentifier:
    from cryptography import x509

    return x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())


def _general_name(host: str) -> x509.GeneralName:
    from cryptography import x509

    with suppress(ValueError):
        return x509.IPAddress(ipaddress.ip_address(host))
    try:
        return x509.DNSName(host.encode("idna").decode())
    except ValueError:
        raise ConfigurationError(f"{host} is no host's name or address: correct it") from None


def _pem(certificate: x509.Certificate) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding

    return certificate.public_bytes(Encoding.PEM).decode()


def write_certificate(folder: Path, authority: Authority, name: str, host: str | None, key_pair: KeyPair) -> None:
    """Write a member's certificate, and make *authority* the only one that it trusts."""
    replace_file(folder / AUTHORITY_FILE, authority.pem, 0o644)
    renew_certificate(folder, authority, name, host, key_pair)


def renew_certificate(folder: Path, authority: Authority, name: str, host: str | None, key_pair: KeyPair) -> None:
    """Replace a member's certificate, and its copy of a renewed CA certificate. It trusts the same authorities."""
    authority.update_in(folder / AUTHORITY_FILE)
    replace_file(folder / CERTIFICATE_FILE, authority.issue(name, host, key_pair), 0o600)


def open_authority(folder: Path, seed: bytes) -> Authority:
    """Load the authority with the private key *seed* and the certificate in *folder*. Raises ConfigurationError."""
    path = folder / AUTHORITY_FILE
    try:
        return Authority(seed, _read(path))
    except ValueError:
        raise ConfigurationError(
            f"{path} does not hold the certificate of the private key beside it: restore both from their copy"
        ) from None


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}; restore its copy") from None
