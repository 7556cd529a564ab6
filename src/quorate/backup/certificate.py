"""Verification of checkpoint certificates, using only public keys. No I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from nacl.exceptions import CryptoError

from quorate.auth.fingerprint import fingerprint as fingerprint
from quorate.auth.fingerprint import public_part as public_part
from quorate.auth.keys import PublicKey
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.core.tables import TablesSnapshot
from quorate.core.vouchers import Target
from quorate.errors import BackupRefused, MalformedMessage
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import Checkpoint
from quorate.messages.recoveries import decode_recoveries


class Epochs:
    """The replicas' recovery epochs at a checkpoint. Signatures from other epochs do not count (EPOCH-1)."""

    def __init__(self, tables: TablesSnapshot) -> None:
        """Read the epochs from a checkpoint's tables. Raises MalformedMessage."""
        self._epochs = {row.replica: row.epoch for row in decode_recoveries(tables.recoveries)}

    def of(self, replica: int) -> int:
        """Return a replica's epoch, or 0 if it has never recovered."""
        return self._epochs.get(replica, 0)


class Voucher:
    """Verifies the CHECKPOINT messages of one cluster incarnation."""

    def __init__(self, configuration: ClusterConfiguration) -> None:
        self.quorum: Final = quorums_of(configuration.replica_count).quorum
        self._domain = configuration.voting_domain()
        self._keys: list[PublicKey | None] = [_key(member.public_key) for member in configuration.replicas]

    def signer(self, target: Target, epochs: Epochs, frame: bytes) -> int | None:
        """Return the replica that signed *frame*, or None if it is not a valid CHECKPOINT for *target*."""
        try:
            envelope = decode_envelope(frame)
            message = decode(envelope.payload)
        except MalformedMessage:
            return None
        if not isinstance(message, Checkpoint) or (message.sequence_number, message.digest) != target:
            return None
        if message.epoch != epochs.of(message.replica):
            return None
        key = self._keys[message.replica] if message.replica < len(self._keys) else None
        if key is None or not key.verify(self._domain + envelope.payload, envelope.authentication):
            return None
        return message.replica

    def signers(self, target: Target, epochs: Epochs, frames: Iterable[bytes]) -> list[int]:
        """Return the signers of *frames*. Raises BackupRefused if a frame is invalid or a signer is repeated."""
        signers = [self.signer(target, epochs, frame) for frame in frames]
        distinct = {signer for signer in signers if signer is not None}
        if len(distinct) != len(signers):
            raise BackupRefused("its certificate has signatures that are not those of these replicas")
        return sorted(distinct)

    def require_quorum(self, target: Target, epochs: Epochs, frames: Iterable[bytes]) -> list[int]:
        """Like `signers`, but also raise BackupRefused if they are not a quorum."""
        signers = self.signers(target, epochs, frames)
        if len(signers) < self.quorum:
            raise BackupRefused(f"its certificate has {len(signers)} of the {self.quorum} signatures that it needs")
        return signers


def is_signed(key: bytes, data: bytes, signature: bytes) -> bool:
    """Whether this is the signature of *data* by the owner of a public key."""
    public_key = _key(key.hex())
    return public_key is not None and public_key.verify(data, signature)


def _key(text: str) -> PublicKey | None:
    """Parse a hex public key. Returns None if it is invalid."""
    try:
        return PublicKey(bytes.fromhex(text))
    except CryptoError:
        return None
