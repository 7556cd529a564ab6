"""Mutual TLS 1.3 beneath a link.

TLS provides only confidentiality. The link's own handshake proves identity (`net.handshake`), and is bound to the
certificates of both sides through `CHANNEL`.

This module drives `ssl` itself, instead of using the event loop's TLS. So a plaintext peer can be sent a refusal that
it understands, and links read and write the same way with and without TLS.

After the handshake, native code may take over the socket and the connection's `Records` (`net.switchboard`).
"""

from __future__ import annotations

import asyncio
import logging
import ssl
import time
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from quorate.auth.certificates import AUTHORITY_FILE, CERTIFICATE_FILE, tls_password
from quorate.auth.keyfile import refuse_open_file
from quorate.auth.keys import KeyPair
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError
from quorate.host.manual import MANUAL
from quorate.messages.reasons import Code, Reason
from quorate.net.handshake import MAGIC, TLS_HANDSHAKE, HandshakeRefused, Refusal, Role, refusal_bytes

CHANNEL: Final = "quorate_channel"
"""The `get_extra_info` key for the channel binding, which is equal at both ends."""
RECORDS: Final = "quorate_records"
"""The `get_extra_info` key for the connection's `Records`."""
RETRY_SECONDS: Final = 2.0
_ALERT: Final = b"\x15"
_RECORD_BYTES: Final = 16 << 10
"""Maximum payload of one TLS record, and of one read."""
_RECORDS_MAX: Final = 1 << 24
"""Maximum number of records per connection, in both directions together. RFC 8446 (5.5) allows AES-GCM 2^24.5 in each
direction under one key. Python cannot ask OpenSSL for a key update, so the dialer reconnects instead."""
_USED_UP: Final = "its TLS keys are used up; the next connection has new ones"
_RENEW: Final = (
    f"`quorate init DIR --renew-certificates` makes new ones; for your own, see {MANUAL}/operations/security.md"
)
_COPY: Final = "copy it from another member: all have the same"
_Look = tuple[int, int, int]


class _Loaded(NamedTuple):
    """The TLS contexts loaded from `tls.pem` and `authority.pem`."""

    contexts: dict[Role, ssl.SSLContext]
    digest: bytes
    """The digest of the member's own certificate."""
    expires: int
    """The earliest expiry in the member's certificate chain, in seconds since 1970."""


class Credentials:
    """A member's certificate and trusted authorities, from `tls.pem` and `authority.pem` in its folder.

    If the files are replaced while the program runs, new connections use them."""

    def __init__(self, folder: Path, key_pair: KeyPair) -> None:
        self._certificate = folder / CERTIFICATE_FILE
        self._authority = folder / AUTHORITY_FILE
        self._password = tls_password(key_pair)
        self._seen = self._look()
        self._loaded = self._load()
        self._complaint = ""
        self._retry_at = 0.0

    def __repr__(self) -> str:
        return f"Credentials({str(self._certificate)!r})"

    @property
    def expires(self) -> int:
        """The earliest expiry in the current certificate chain, in seconds since 1970."""
        self._look_again()
        return self._loaded.expires

    def secure(self, protocol: asyncio.Protocol, role: Role) -> asyncio.Protocol:
        """Put TLS between a connection and *protocol*."""
        self._look_again()
        return _SecureTransport(protocol, role, self._loaded.contexts[role], self._loaded.digest)

    @property
    def refused(self) -> str | None:
        """Why the current files cannot be loaded, which would make the next start fail; None if they are in use."""
        self._look_again()
        return self._complaint or None

    def _look_again(self) -> None:
        """Read the files again if they were replaced. If the new ones cannot be used, that is reported once, and the
        old ones stay. They are tried again, as a certificate may not be valid yet."""
        try:
            seen = self._look()
            if seen != self._seen or (self._complaint and time.monotonic() >= self._retry_at):
                self._seen, self._retry_at = seen, time.monotonic() + RETRY_SECONDS
                self._loaded = self._load()
                self._complaint = ""
        except ConfigurationError as error:
            if str(error) != self._complaint:
                self._complaint = str(error)
                fields = {"reason": self._complaint}
                logging.getLogger("quorate").warning("certificate-not-taken", extra={"fields": fields})

    def _look(self) -> tuple[_Look, _Look]:
        return _look_at(self._certificate, _RENEW), _look_at(self._authority, _COPY)

    def _load(self) -> _Loaded:
        refuse_open_file(self._certificate)
        kinds = {Role.LISTENER: ssl.PROTOCOL_TLS_SERVER, Role.DIALER: ssl.PROTOCOL_TLS_CLIENT}
        contexts = {role: self._context(kind) for role, kind in kinds.items()}
        contexts[Role.LISTENER].num_tickets = 0  # every link makes a new handshake
        return _Loaded(contexts, *self._try_out(contexts))

    def _context(self, kind: int) -> ssl.SSLContext:
        context = ssl.SSLContext(kind)
        context.check_hostname = False  # the link's handshake proves who it is
        context.verify_mode = ssl.CERT_REQUIRED
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        try:
            context.load_verify_locations(self._authority)
        except (ssl.SSLError, OSError):
            raise ConfigurationError(f"{self._authority} holds no certificates; {_COPY}") from None
        try:
            context.load_cert_chain(self._certificate, password=self._password)
        except (ssl.SSLError, OSError) as error:
            raise ConfigurationError(
                f"{self._certificate} does not hold a certificate and its private key, readable for this member "
                f"({_reason(error)}); {_RENEW}"
            ) from None
        return context

    def _try_out(self, contexts: dict[Role, ssl.SSLContext]) -> tuple[bytes, int]:
        """Run a handshake with ourselves, to detect a certificate that peers would refuse. Return its digest and
        expiry."""
        to_dialer, to_listener = ssl.MemoryBIO(), ssl.MemoryBIO()
        dialer = contexts[Role.DIALER].wrap_bio(to_dialer, to_listener)
        listener = contexts[Role.LISTENER].wrap_bio(to_listener, to_dialer, server_side=True)
        try:
            for side in (dialer, listener, dialer, listener):
                with suppress(ssl.SSLWantReadError):
                    side.do_handshake()
        except ssl.SSLCertVerificationError as error:
            raise ConfigurationError(
                f"{self._certificate}: {_fault_of(error, f'none of {self._authority}').text}; {_RENEW}"
            ) from None
        except ssl.SSLError as error:
            raise ConfigurationError(f"{self._certificate} is of no use for TLS ({_reason(error)}); {_RENEW}") from None
        return _digest(dialer), _end_of_chain(dialer)  # to the dialer, the listener showed the same certificate


def credentials_of(folder: Path, key_pair: KeyPair, configuration: ClusterConfiguration) -> Credentials | None:
    """The credentials in a member's folder; None if the cluster's transport is not TLS."""
    return Credentials(folder, key_pair) if configuration.settings.transport == "tls" else None


class Records:
    """Encrypts and decrypts the records of an established TLS connection, without doing I/O.

    `seal` and `open` raise ConnectionAbortedError at the side that connected when the keys are used up."""

    __slots__ = ("_count", "_incoming", "_outgoing", "_role", "_tls")

    def __init__(self, tls: ssl.SSLObject, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, role: Role) -> None:
        self._tls = tls
        self._incoming, self._outgoing = incoming, outgoing
        self._role = role
        self._count = 0
        """How many records were written and read."""

    def seal(self, data: bytes | bytearray | memoryview) -> bytes:
        """Encrypt *data* into TLS records."""
        if self._count >= _RECORDS_MAX and self._role is Role.DIALER:
            raise ConnectionAbortedError(_USED_UP)
        self._count += -(-len(data) // _RECORD_BYTES)
        self._tls.write(data)
        return self._outgoing.read()

    def open(self, data: bytes) -> tuple[bytes, bool]:
        """Decrypt the records that *data* completes. Return the plaintext, and whether the peer has closed the stream.
        Raises HandshakeRefused if TLS fails."""
        if self._count >= _RECORDS_MAX and self._role is Role.DIALER:
            raise ConnectionAbortedError(_USED_UP)
        incoming = self._incoming
        incoming.write(data)
        pieces: list[bytes] = []
        is_over = False
        try:
            # OpenSSL takes one record at a time. To read on until it raises would cost more than a small record does.
            while incoming.pending and not is_over:
                pieces.append(piece := self._tls.read(_RECORD_BYTES))
                is_over = not piece
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            raise _refusal_of(error) from None
        self._count += len(pieces)
        return b"".join(pieces), is_over

    def end(self) -> bytes:
        """Return the final bytes to send: close_notify, or an error alert."""
        with suppress(ssl.SSLError):
            self._tls.unwrap()  # do not wait for the peer's close_notify
        return self._outgoing.read()


class _SecureTransport(asyncio.Transport, asyncio.Protocol):
    """The TLS layer: a protocol for the raw connection, and a transport for the protocol above."""

    def __init__(self, protocol: asyncio.Protocol, role: Role, context: ssl.SSLContext, own_digest: bytes) -> None:
        super().__init__()
        self._protocol = protocol
        self._role = role
        self._own_digest = own_digest
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=role is Role.LISTENER)
        self._raw: asyncio.Transport
        self._unsent: list[bytes] = []
        """Data queued until TLS is ready."""
        self._channel = b""
        """The channel binding; empty until the TLS handshake completes."""
        self._has_begun = False
        """Whether anything was received."""
        self._error: Exception | None = None
        self._records = Records(self._tls, self._incoming, self._outgoing, role)

    # ------------------------------------------------------------------------------- as the transport

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Send *data*, as soon as TLS is ready."""
        if self._error is not None:
            return
        if not self._channel:
            self._unsent.append(bytes(data))
            return
        try:
            sealed = self._records.seal(data)
        except ConnectionAbortedError as error:
            self._fail(error)
            return
        self._raw.write(sealed)

    def close(self) -> None:
        """Send close_notify, and close the connection."""
        if self._channel and self._error is None and not self._raw.is_closing():
            self._raw.write(self._records.end())
        self._raw.close()

    def abort(self) -> None:
        """Close at once."""
        self._raw.abort()

    def is_closing(self) -> bool:
        """Whether the transport is closed."""
        return self._raw.is_closing()

    def pause_reading(self) -> None:
        """Pause reading from the socket."""
        self._raw.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading from the socket."""
        self._raw.resume_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the flow-control watermarks of the underlying transport."""
        self._raw.set_write_buffer_limits(high, low)

    def get_write_buffer_size(self) -> int:
        """How many bytes the socket has not taken yet."""
        return self._raw.get_write_buffer_size()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Set the protocol that receives the decrypted data."""
        self._protocol = cast(asyncio.Protocol, protocol)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return `CHANNEL`, `RECORDS`, or the underlying transport's information."""
        if name == RECORDS:
            return self._records
        return self._channel if name == CHANNEL else self._raw.get_extra_info(name, default)

    # ----------------------------------------------------------------------- called by the event loop

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Begin TLS."""
        self._raw = cast(asyncio.Transport, transport)
        self._protocol.connection_made(self)
        if not self._raw.is_closing():
            self._shake_hands()

    def data_received(self, data: bytes) -> None:
        """Decrypt received bytes, and pass the plaintext to the protocol above in one call."""
        if self._error is not None:
            return
        if not self._has_begun:
            self._has_begun = True
            if data[:1] not in (TLS_HANDSHAKE, _ALERT):
                self._refuse_plain(data)
                return
        if not self._channel:
            self._incoming.write(data)
            data = b""
            self._shake_hands()
        if self._channel:
            self._read(data)

    def pause_writing(self) -> None:
        """Tell the protocol above that the write buffer is full."""
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        """Tell the protocol above that the write buffer has drained."""
        self._protocol.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        """Tell the protocol above that the connection has ended, with the TLS error if there was one."""
        self._protocol.connection_lost(self._error or exc)

    # ------------------------------------------------------------------------------------------------

    def _shake_hands(self) -> None:
        """Advance the TLS handshake, and flush queued data when it completes."""
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._flush()
            return
        except ssl.SSLError as error:
            self._fail(_refusal_of(error))
            return
        digests = [self._own_digest, _digest(self._tls)]
        if self._role is Role.LISTENER:
            digests.reverse()
        self._channel = b"".join(digests)
        for data in self._unsent:
            self._tls.write(data)
        self._unsent.clear()
        self._flush()

    def _read(self, data: bytes) -> None:
        try:
            plain, is_over = self._records.open(data)
        except (HandshakeRefused, ConnectionAbortedError) as error:
            self._fail(error)
            return
        if plain:
            self._protocol.data_received(plain)
        if is_over:
            self._raw.close()

    def _refuse_plain(self, data: bytes) -> None:
        """Refuse a peer that does not speak TLS, with a plaintext refusal if it speaks `net.handshake`."""
        if data[:1] == MAGIC[:1]:
            self._raw.write(refusal_bytes(Refusal.WITHOUT_TLS))
            self._fail(HandshakeRefused(Refusal.WITHOUT_TLS))
        else:
            self._fail(HandshakeRefused(Refusal.NOT_QUORATE))

    def _fail(self, error: Exception) -> None:
        """Send any pending alert, and close the connection with *error*."""
        self._flush()
        self.close()
        self._error = error

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._raw.write(self._outgoing.read())


def _look_at(path: Path, remedy: str) -> _Look:
    """Return a file's inode, size and ctime, to detect changes. ctime also reveals corrected permissions."""
    try:
        status = path.stat()
        return status.st_ino, status.st_size, status.st_ctime_ns
    except FileNotFoundError:
        raise ConfigurationError(f"{path} does not exist, and the cluster's transport is tls; {remedy}") from None
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}; {remedy}") from error


def _digest(side: ssl.SSLObject) -> bytes:
    return sha256(side.getpeercert(binary_form=True) or b"").digest()


def _end_of_chain(side: ssl.SSLObject) -> int:
    """Return the earliest expiry in the verified chain. The public method for the chain needs Python 3.13, and does not
    decode the certificates."""
    chain = cast(Any, side)._sslobj.get_verified_chain()
    return min(int(ssl.cert_time_to_seconds(certificate.get_info()["notAfter"])) for certificate in chain)


def _reason(error: Exception) -> str:
    """Return OpenSSL's reason as readable text, without error numbers."""
    reason = getattr(error, "reason", None) or getattr(error, "strerror", None) or "unknown"
    return str(reason).lower().replace("_", " ")


_EXPIRED: Final = 10
_NOT_YET: Final = 9
_FOREIGN: Final = frozenset({2, 18, 19, 20, 21})
"""OpenSSL's verification codes for an unknown issuer, a self-signed certificate, or an untrusted one."""
_CERTIFICATE_ALERTS: Final = (
    *("SSLV3_ALERT_BAD_CERTIFICATE", "SSLV3_ALERT_CERTIFICATE_EXPIRED", "SSLV3_ALERT_CERTIFICATE_REVOKED"),
    *("SSLV3_ALERT_CERTIFICATE_UNKNOWN", "SSLV3_ALERT_NO_CERTIFICATE", "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE"),
    *("TLSV13_ALERT_CERTIFICATE_REQUIRED", "TLSV1_ALERT_UNKNOWN_CA"),
)


def _fault_of(error: ssl.SSLCertVerificationError, authorities: str) -> Reason:
    if error.verify_code == _EXPIRED:
        text = f"the certificate has expired, or an intermediate one, or that in {AUTHORITY_FILE}"
        return Reason(text, Code.CERTIFICATE_EXPIRED)
    if error.verify_code == _NOT_YET:
        return Reason("the certificate is not valid yet: compare the clocks", Code.CERTIFICATE_NOT_YET_VALID)
    if error.verify_code in _FOREIGN:
        return Reason(f"the certificate is signed by {authorities}", Code.CERTIFICATE_UNTRUSTED)
    return Reason(error.verify_message, Code.CERTIFICATE_INVALID)


def _refusal_of(error: ssl.SSLError) -> HandshakeRefused:
    """Convert an SSL error into a refusal that blames the peer's certificate, ours, or TLS itself."""
    if isinstance(error, ssl.SSLCertVerificationError):
        fault = _fault_of(error, f"no authority of our {AUTHORITY_FILE}")
        detail = f"{fault.text}; at the other side, replace {CERTIFICATE_FILE}"
        return HandshakeRefused(Refusal.CERTIFICATE, detail=detail, code=fault.code)
    reason, mnemonic = _reason(error), getattr(error, "reason", None)
    if mnemonic in _CERTIFICATE_ALERTS:
        detail = f"{reason.rpartition('alert ')[2]}; look at {CERTIFICATE_FILE} here and {AUTHORITY_FILE} there"
        return HandshakeRefused(Refusal.CERTIFICATE, is_theirs=True, detail=detail)
    if mnemonic == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
        return HandshakeRefused(Refusal.CERTIFICATE, detail="it shows none")
    return HandshakeRefused(Refusal.TLS, detail=reason)
