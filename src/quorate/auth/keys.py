"""Key pairs and key derivation. An Ed25519 pair identifies a member, and its X25519 form yields session keys."""

from __future__ import annotations

from hashlib import blake2b
from typing import Final

import nacl.exceptions
import nacl.signing
from nacl.bindings import (
    crypto_scalarmult,
    crypto_scalarmult_base,
    crypto_sign_ed25519_pk_to_curve25519,
    crypto_sign_ed25519_sk_to_curve25519,
)

from quorate.errors import AuthenticationFailed, ConfigurationError

SEED_BYTES: Final = 32
SIGNATURE_BYTES: Final = 64


class KeyPair:
    """A member's private key. It is never printed and never sent."""

    def __init__(self, seed: bytes) -> None:
        if len(seed) != SEED_BYTES:
            raise ConfigurationError(f"a private key has {SEED_BYTES} bytes, not {len(seed)}: restore it from its copy")
        self._signing_key = nacl.signing.SigningKey(seed)
        self.public_key: Final = bytes(self._signing_key.verify_key)
        self._exchange_key = crypto_sign_ed25519_sk_to_curve25519(seed + self.public_key)

    def __repr__(self) -> str:
        return f"KeyPair({self.public_key.hex()[:8]}…)"

    def sign(self, data: bytes) -> bytes:
        """Return the deterministic 64-byte Ed25519 signature of *data*."""
        return self._signing_key.sign(data).signature

    def derive(self, purpose: bytes) -> bytes:
        """Derive a 32-byte secret for one purpose. It does not reveal the private key."""
        return blake2b(purpose, key=bytes(self._signing_key), digest_size=32, person=b"quorate derived").digest()

    def agree(self, public_key: bytes) -> bytes:
        """The 32-byte secret that is shared with the owner of *public_key* (X25519)."""
        return _agree(self._exchange_key, exchange_form(public_key))

    def agree_key_share(self, key_share: bytes) -> bytes:
        """Return the 32-byte secret shared with the owner of the public X25519 *key_share*."""
        return _agree(self._exchange_key, key_share)

    def verifier(self, public_key: bytes) -> PublicKey:
        """Return a verifier for another member's signatures."""
        return PublicKey(public_key)


class KeyShare:
    """A short-lived X25519 key, from which session keys are derived."""

    def __init__(self, secret: bytes) -> None:
        self._secret = secret
        self.public: Final = crypto_scalarmult_base(secret)

    def __repr__(self) -> str:
        return f"KeyShare({self.public.hex()[:8]}…)"

    def agree(self, public_key: bytes) -> bytes:
        """The 32-byte secret shared with the holder of *public_key*."""
        return _agree(self._secret, exchange_form(public_key))

    def agree_key_share(self, key_share: bytes) -> bytes:
        """Return the 32-byte secret shared with the owner of the public X25519 *key_share*."""
        return _agree(self._secret, key_share)


def exchange_form(public_key: bytes) -> bytes:
    """The X25519 form of an Ed25519 public key."""
    try:
        return crypto_sign_ed25519_pk_to_curve25519(public_key)
    except (nacl.exceptions.CryptoError, RuntimeError) as error:
        raise _unusable(public_key, error) from None


def _agree(secret: bytes, public: bytes) -> bytes:
    try:
        return crypto_scalarmult(secret, public)
    except (nacl.exceptions.CryptoError, RuntimeError) as error:
        raise _unusable(public, error) from None


def _unusable(public: bytes, error: Exception) -> AuthenticationFailed:
    return AuthenticationFailed(f"{public.hex()[:8]}… is not a usable public key: {error}")


class PublicKey:
    """Checks the signatures of one member."""

    def __init__(self, data: bytes) -> None:
        self._verify_key = nacl.signing.VerifyKey(data)

    def verify(self, data: bytes, signature: bytes) -> bool:
        """Whether *signature* over *data* is valid for this key."""
        if len(signature) != SIGNATURE_BYTES:
            return False
        try:
            self._verify_key.verify(data, signature)
        except nacl.exceptions.BadSignatureError:
            return False
        return True


def session_key(secret: bytes, domain: bytes, sender: bytes, receiver: bytes) -> bytes:
    """The MAC key for what *sender* sends to *receiver* (both public keys) in one cluster and incarnation."""
    return blake2b(domain + sender + receiver, key=secret, digest_size=32, person=b"quorate session").digest()
