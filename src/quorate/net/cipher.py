"""The encryption of a link after its handshake. Pure. `native/src/links/cipher.rs` does the same.

The stream of frames is cut into records, which are the transport messages of the Noise Protocol Framework (revision 34)
with its cipher AESGCM:

    RECORD = length in four bytes | AES-256-GCM(key, nonce, up to 16,384 bytes) | tag of 16 bytes

Each direction has its own key. The nonce is the number of earlier records in that direction, and is not sent. So a
record that is changed, repeated, reordered, or follows a dropped one does not decrypt.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final, NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from quorate.errors import QuorateError
from quorate.net.framing import FrameBuffer, FrameTooLarge, frame

KEY_BYTES: Final = 32
TAG_BYTES: Final = 16
PLAIN_BYTES_MAX: Final = 16 << 10
RECORDS_PER_KEY: Final = 1 << 16
"""RFC 8446 (5.5) allows AES-GCM 2^24.5 records of this size under one key."""
_NONCE_BYTES: Final = 12
_REKEY_NONCE: Final = 2**64 - 1


class InvalidRecord(QuorateError):
    """A record is not the next one that the peer has sent. What follows on the stream cannot be read."""

    def __init__(self) -> None:
        super().__init__("an encrypted record was changed, repeated or dropped on its way")


class LinkKeys(NamedTuple):
    """The first keys of one end of a link."""

    sending: bytes
    receiving: bytes

    def __repr__(self) -> str:
        return "LinkKeys(…)"


def derive_keys(shared_secret: bytes, transcript: bytes) -> tuple[bytes, bytes]:
    """Return the key of the dialer's records and that of the listener's (HKDF, RFC 5869)."""
    info = b"quorate link records" + sha256(transcript).digest()
    keys = HKDF(SHA256(), 2 * KEY_BYTES, salt=None, info=info).derive(shared_secret)
    return keys[:KEY_BYTES], keys[KEY_BYTES:]


class _CipherState:
    """The key and the counter of one direction."""

    __slots__ = ("_aead", "_count")

    def __init__(self, key: bytes) -> None:
        self._aead = AESGCM(key)
        self._count = 0

    def advance(self) -> tuple[AESGCM, bytes]:
        """Return the cipher and the nonce of the next record. They are used up first, so no exception repeats them."""
        aead, nonce = self._aead, self._count.to_bytes(_NONCE_BYTES)
        self._count += 1
        if self._count % RECORDS_PER_KEY == 0:  # Noise's REKEY
            encrypted_zeros = aead.encrypt(_REKEY_NONCE.to_bytes(_NONCE_BYTES), bytes(KEY_BYTES), None)
            self._aead = AESGCM(encrypted_zeros[:KEY_BYTES])
        return aead, nonce


class Cipher:
    """Encrypts what one end of a link sends, and decrypts what it receives."""

    __slots__ = ("_receiving", "_records", "_sending")

    def __init__(self, keys: LinkKeys) -> None:
        self._sending, self._receiving = map(_CipherState, keys)
        self._records = FrameBuffer(PLAIN_BYTES_MAX + TAG_BYTES)

    def encrypt(self, data: bytes) -> bytes:
        """Return the records that carry *data*."""
        records = []
        for start in range(0, len(data), PLAIN_BYTES_MAX):
            aead, nonce = self._sending.advance()
            records.append(frame(aead.encrypt(nonce, data[start : start + PLAIN_BYTES_MAX], None)))
        return b"".join(records)

    def decrypt(self, data: bytes) -> list[bytes]:
        """Return the contents of the records that *data* completes. Raises InvalidRecord, which ends the link."""
        contents = []
        try:
            for record in self._records.feed(data):
                aead, nonce = self._receiving.advance()
                contents.append(aead.decrypt(nonce, record, None))
        except (FrameTooLarge, InvalidTag):
            raise InvalidRecord from None
        return contents
