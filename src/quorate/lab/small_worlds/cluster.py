"""Real replicas with symbolic authentication, for the model checker.

A frame is the real encoding of a message, with the author's name in place of a signature. An authenticator writes only
its owner's name. This models what Ed25519 and MACs guarantee: nobody can impersonate a correct replica, and anybody can
verify. The cases left out (a MAC valid for only one receiver, malformed bytes) would only restrict the adversary, which
here may deliver any authenticated message to any replica.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import cache
from hashlib import sha256
from typing import Final

from msgspec.structs import replace

from quorate.config import ClientEntry, ClusterConfiguration, Member
from quorate.core.effects import Effect, Persist
from quorate.core.normal_case import note_proposing
from quorate.core.ports import Context, Opened
from quorate.core.replica import Replica
from quorate.errors import AuthenticationFailed
from quorate.lab.small_worlds.bounds import REPLICAS, REQUESTS_MAX, SETTINGS, Bounds
from quorate.messages.codec import Envelope, decode, decode_envelope, encode, encode_batch, encode_envelope
from quorate.messages.digests import NULL_BATCH, batch_digest, request_digest
from quorate.messages.protocol import Batch, FromClient, Message, Request
from quorate.messages.records import Record
from quorate.messages.tree import Path

CONFIGURATION: Final = ClusterConfiguration(
    cluster_id="5a" * 16,
    incarnation="0b" * 16,
    service="ledger",
    replicas=tuple(Member(f"replica-{at}", 1 + at, f"{1 + at:064x}") for at in range(REPLICAS)),
    clients=tuple(ClientEntry(f"client-{at}", f"{100 + at:064x}") for at in range(REQUESTS_MAX)),
    settings=SETTINGS,
)
_EARLY: Final = replace(CONFIGURATION, settings=replace(SETTINGS, early_proposals=True))
_USUAL: Final = Bounds()

Disk = tuple[Record, ...]


class SymbolicAuthenticator:
    """A `core.ports.Authenticator` without cryptography. It seals only its owner's messages, and opens anybody's."""

    def __init__(self, owner: int | bytes) -> None:
        self._owner = owner
        self.public_key = b""

    def seal(self, message: Message, attachments: tuple[bytes, ...] = (), receiver: int | None = None) -> bytes:
        """Frame one of this node's messages. Raises AuthenticationFailed for another sender's."""
        if author_of(message) != self._owner:
            raise AuthenticationFailed(f"{self._owner!r} cannot seal a message of {author_of(message)!r}")
        return encode_envelope(Envelope(encode(message), _name(self._owner), attachments))

    def open(self, frame: bytes, digest: bytes = b"") -> Opened:
        """Decode a frame, and check that its claimed sender sealed it."""
        return opened_of(frame)

    def is_signed_request(self, frame: bytes) -> bool:
        """Return True: like a signature, a symbolic seal is valid at all replicas or none."""
        return True

    def refresh(self, secret: bytes) -> bytes:
        """Not supported: symbolic authentication has no session keys."""
        raise NotImplementedError

    def learn(self, replica: int, key_share: bytes) -> None:
        """Not supported: symbolic authentication has no session keys."""
        raise NotImplementedError


def author_of(message: Message) -> int | bytes:
    """Return a message's sender: a replica id or a client key."""
    return message.client if isinstance(message, FromClient) else message.replica


@cache
def opened_of(frame: bytes) -> Opened:
    """Decode and authenticate a frame."""
    envelope = decode_envelope(frame)
    message = decode(envelope.payload)
    if envelope.authentication != _name(author_of(message)):
        raise AuthenticationFailed("sealed by somebody else")
    return Opened(message, envelope, frame, request_digest(envelope.payload) if isinstance(message, Request) else b"")


def _name(author: int | bytes) -> bytes:
    return b"client " + author if isinstance(author, bytes) else b"replica %d" % author


class Ledger:
    """A minimal service that logs its operations. Requests here only open sessions, which the core handles, so the log
    stays empty unless a rule is broken."""

    def __init__(self) -> None:
        self.operations: tuple[bytes, ...] = ()

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Append the operation to the list."""
        self.operations += (operation,)
        return b"%d" % len(self.operations)

    def query(self, operation: bytes, context: Context) -> bytes | None:
        """Return None: every operation must be ordered."""
        return None

    def only_reads(self, operation: bytes) -> bool:
        """Return False: every operation changes the list."""
        return False

    def tick(self, context: Context) -> None:
        """Do nothing: the service has no deadlines."""

    def checkpoint(self, sequence_number: int) -> bytes:
        """The digest of all operations."""
        return sha256(b"\0".join(self.operations)).digest()

    def digest(self, sequence_number: int) -> bytes | None:
        """Return the same digest as `checkpoint`."""
        return self.checkpoint(sequence_number)

    def revert(self) -> None:
        """Return to the initial, empty state, which is the only checkpoint."""
        self.operations = ()

    def release(self, keep: Collection[int]) -> None:
        """Do nothing: no checkpoints are stored."""

    def fetch(self, sequence_number: int, path: Path) -> bytes | None:
        """Return None: no checkpoints are stored."""
        return None

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Not supported: no state transfer occurs within the bounds."""
        raise NotImplementedError

    def next_deadline(self) -> int | None:
        """Return None: the service has no deadlines."""
        return None


def replica_of(number: int, bounds: Bounds = _USUAL, disk: Disk = ()) -> Replica:
    """Create the replica with id *number* from the records on *disk*."""
    configuration = _EARLY if bounds.early_proposals else CONFIGURATION
    return Replica(number, configuration, Ledger(), SymbolicAuthenticator(number), disk)


def first_life(number: int, bounds: Bounds) -> tuple[Replica, Disk]:
    """Return a replica in its initial state, and its disk. The first primary has already persisted the record that lets
    it send early proposals (EARLY-3). Otherwise the model's only proposal would wait for that record, and could never
    be lost.
    """
    replica = replica_of(number, bounds)
    if bounds.early_proposals and replica.core.is_primary:
        note_proposing(replica.core)
    return replica, written((), replica.core.outbox)


def written(disk: Disk, effects: Sequence[Effect]) -> Disk:
    """The disk after these effects. No checkpoint becomes stable here, so no record is forgotten."""
    records = [effect.record for effect in effects if isinstance(effect, Persist)]
    return tuple({record.key(): record for record in (*disk, *records)}.values()) if records else disk


def request_of(number: int) -> Opened:
    """Return the only request of client *number*, which opens a session."""
    client = bytes.fromhex(CONFIGURATION.clients[number].public_key)
    return opened_of(SymbolicAuthenticator(client).seal(Request(client, 0, 1, ())))


def batches_of(bounds: Bounds) -> dict[bytes, tuple[str, bytes]]:
    """Map each possible batch's digest to its label and encoding."""
    batches = {batch_digest(0, []): ("null", encode_batch(NULL_BATCH))}
    for number in range(bounds.requests):
        request = request_of(number)
        for wall in sorted({bounds.wall_of(replica) for replica in range(REPLICAS)}):
            digest = batch_digest(wall, [request.digest])
            batches[digest] = ("abcd"[len(batches) - 1], encode_batch(Batch(wall, (request.frame,))))
    return batches
