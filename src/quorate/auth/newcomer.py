"""The authenticator of a newcomer: a replica that is joining the cluster and is not yet a member (MEMBER-2).

A newcomer runs the ordinary state transfer, but has no replica id and connects as a client. So its FETCH is sent as
FETCH-BACKUP, and the response arrives as BACKUP-PIECES. DECIDED and BATCHES arrive as LOG-ENTRIES.
"""

from __future__ import annotations

from quorate.auth.authenticator import ClientAuthenticator, ReplicaAuthenticator
from quorate.auth.keys import KeyPair
from quorate.config import ClusterConfiguration
from quorate.core.ports import Opened
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import (
    BACKUP_PATHS_MAX,
    BackupAnswer,
    BackupPieces,
    Batches,
    Decided,
    FetchBackup,
    FetchLog,
    FetchState,
    LogEntries,
    Message,
    StatePieces,
)


class NewcomerAuthenticator(ReplicaAuthenticator):
    """A `core.ports.Authenticator` that translates a newcomer's state transfer to and from backup messages."""

    def __init__(self, key_pair: KeyPair, configuration: ClusterConfiguration) -> None:
        super().__init__(configuration.replica_count, key_pair, configuration)
        self._as_client = ClientAuthenticator(key_pair, configuration)

    def seal(self, message: Message, attachments: tuple[bytes, ...] = (), receiver: int | None = None) -> bytes:
        """Encode and authenticate a message, converting FETCH to FETCH-BACKUP.

        State tree paths beyond `BACKUP_PATHS_MAX` are dropped, and requested again later.
        """
        if isinstance(message, FetchLog) and receiver is not None:
            return self._as_client.seal_question(message, receiver)
        if not isinstance(message, FetchState) or receiver is None:
            return super().seal(message, attachments, receiver)
        question = FetchBackup(self.public_key, 0, message.sequence_number, message.paths[:BACKUP_PATHS_MAX])
        return self._as_client.seal_question(question, receiver)

    def open(self, frame: bytes, digest: bytes = b"") -> Opened:
        """Open a frame, translating a response into the message that a member would get. The MAC of BACKUP-PIECES is
        not checked, as signatures and digests prove all its contents."""
        envelope = decode_envelope(frame)
        message = decode(envelope.payload)
        if isinstance(message, LogEntries):
            self._as_client.open(frame)
            translated = Decided(message.entries, message.replica) if message.entries else Batches(message.replica)
            return Opened(translated, envelope, frame)
        if not isinstance(message, BackupPieces):
            return super().open(frame, digest)
        if message.answer != BackupAnswer.GIVEN:  # its sender lags, and does not know this newcomer yet
            return Opened(StatePieces(0, (), message.replica), envelope, frame)
        return Opened(StatePieces(message.sequence_number, message.paths, message.replica), envelope, frame)

    def learn(self, replica: int, key_share: bytes) -> None:
        """Do nothing: a newcomer shares no session keys with replicas."""


def authenticator_of(key_pair: KeyPair, configuration: ClusterConfiguration) -> ReplicaAuthenticator:
    """The authenticator of a replica, whether it is a member or a newcomer."""
    replica_id = configuration.id_of(key_pair.public_key)
    if replica_id == configuration.replica_count:
        return NewcomerAuthenticator(key_pair, configuration)
    return ReplicaAuthenticator(replica_id, key_pair, configuration)
