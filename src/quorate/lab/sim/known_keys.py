"""Key pairs for simulated members, which cache shared secrets and signatures per process."""

from __future__ import annotations

from typing import Final

from quorate.auth.keys import KeyPair, PublicKey

SIGNATURES_MAX: Final = 4096
"""Maximum number of cached signatures. A full cache is cleared."""

_signatures: Final[dict[tuple[bytes, bytes], bytes]] = {}
"""The signed data, by (public key, signature)."""


class KnownKeyPair(KeyPair):
    """A key pair that caches its shared secrets, since every simulation uses the same keys."""

    def __init__(self, seed: bytes) -> None:
        super().__init__(seed)
        self._agreed: Final[dict[bytes, bytes]] = {}

    def agree(self, public_key: bytes) -> bytes:
        """The secret that is shared with the owner of *public_key*."""
        agreed = self._agreed.get(public_key)
        if agreed is None:
            agreed = self._agreed[public_key] = super().agree(public_key)
        return agreed

    def sign(self, data: bytes) -> bytes:
        """Sign *data*, and cache the signature so that verification can be skipped."""
        signature = super().sign(data)
        if len(_signatures) >= SIGNATURES_MAX:
            _signatures.clear()
        _signatures[self.public_key, signature] = data
        return signature

    def verifier(self, public_key: bytes) -> PublicKey:
        """Return a verifier for another member's signatures."""
        return KnownPublicKey(public_key)


class KnownPublicKey(PublicKey):
    """A public key that skips verification of signatures made in this process."""

    def __init__(self, data: bytes) -> None:
        super().__init__(data)
        self._public_key: Final = data

    def verify(self, data: bytes, signature: bytes) -> bool:
        """Whether *signature* is valid for *data* under this key."""
        return _signatures.get((self._public_key, signature)) == data or super().verify(data, signature)
