"""Authenticates (seals) and verifies (opens) frames, with signatures or MACs as the cluster's settings require.

A MAC is keyed BLAKE2b over the message's bytes. Its key belongs to one cluster, incarnation, configuration, sender and
receiver, and the bytes name the message's type. So nothing can be replayed in another place. A signature is bound to
the cluster, incarnation and configuration too, except that a request's signature stays valid across configurations.

A request has one of these forms of authentication (REQ-6). The odd length and the last byte tell them apart:

    of its bytes     signature | vector of MACs | signature, 01 (where MACs are the rule)
    of its digest    signature, 02 | vector of MACs, 03

Replicas need the digest anyway, and Ed25519 over a large request costs many times as much.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from hmac import compare_digest
from typing import TYPE_CHECKING, Any, Final

from quorate import native
from quorate.auth.keys import SIGNATURE_BYTES, KeyPair, KeyShare, PublicKey, session_key
from quorate.config import ClusterConfiguration
from quorate.core.ports import Opened
from quorate.errors import AuthenticationFailed
from quorate.messages.codec import Envelope, decode, decode_envelope, encode, encode_envelope
from quorate.messages.digests import request_digest
from quorate.messages.kinds import MESSAGE_KINDS, Direction
from quorate.messages.kinds import Scheme as Scheme
from quorate.messages.proofs import ForProofs
from quorate.messages.protocol import (
    FetchBackup,
    FetchLog,
    Inspect,
    Inspection,
    Message,
    Reply,
    Request,
    StepDown,
    ToClient,
)
from quorate.messages.reads import Await, Read

if TYPE_CHECKING:
    from quorate_native import Mailbox

MAC_BYTES: Final = 16
_NO_MAC: Final = bytes(MAC_BYTES)
_SIGNED: Final = b"\x01"
"""Byte appended to a request's signature in a cluster that uses MACs, to tell it from a MAC vector by length."""
SIGNED_BYTES: Final = SIGNATURE_BYTES + len(_SIGNED)
"""Length of a signature followed by `_SIGNED`."""
KNOWN_CLIENTS_MAX: Final = 4096
"""Maximum number of clients whose derived keys are cached. The oldest are evicted."""
SIGNED_DIGEST: Final = 2
MACS_OF_DIGEST: Final = 3
DIGEST_PREFIX: Final = 0xC1
"""Prefix of an authenticated digest. msgpack never uses this byte, so a digest cannot be confused with a message."""
DIRECT_BYTES_MAX: Final = 1024
"""Size up to which a request's bytes are authenticated, rather than its digest, which would be no cheaper."""
VERIFIED_MAX: Final = 4096
"""Maximum number of cached signature checks. A request arrives from its client, and again from each backup."""

Check = Callable[[Any, Envelope], bool]
"""Verifies that an envelope comes from the sender named in its message."""
Question = Inspect | StepDown | FetchBackup | FetchLog | ForProofs
"""Messages that a client sends to a single replica."""


class WrongSessionKey(AuthenticationFailed):
    """The MAC of a replica's message does not match. It may have been made just before the keys were rotated."""

    def __init__(self, unverified: Message) -> None:
        super().__init__(f"{type(unverified).__name__} is not authentic")
        self.unverified = unverified


class WrongRequestMac(AuthenticationFailed):
    """A request's MAC for this replica is invalid. The replica that forwarded the request may have had a valid one."""


def policy_of(configuration: ClusterConfiguration) -> dict[type, Scheme]:
    """Return the authentication scheme of each message type under the cluster's settings."""
    signs_everything = configuration.settings.replica_authentication == "signature"
    policy = {
        cls: Scheme.SIGNATURE if signs_everything and kind.is_signed_on_demand else kind.scheme
        for cls, kind in MESSAGE_KINDS.items()
    }
    if configuration.settings.request_authentication == "signature":
        policy[Request] = Scheme.SIGNATURE
    return policy


def authentication_bytes(configuration: ClusterConfiguration) -> int:
    """Return the maximum size of a frame's MAC vector or signature.

    The `MACS_OF_DIGEST` marker is not counted: limits shared with older versions derive from this size, and all have a
    byte to spare.
    """
    return max(SIGNED_BYTES, MAC_BYTES * configuration.replica_count)


def _mac(key: bytes, payload: bytes) -> bytes:
    return blake2b(payload, key=key, digest_size=MAC_BYTES).digest()


def _digest_mark(authentication: bytes) -> int | None:
    """Return the trailing byte that marks authentication by digest, or None if it is absent."""
    is_marked = len(authentication) % MAC_BYTES == 1 and authentication[-1] in (SIGNED_DIGEST, MACS_OF_DIGEST)
    return authentication[-1] if is_marked else None


def _in_place_of_request(digest: bytes) -> bytes:
    return bytes([DIGEST_PREFIX]) + digest


class _Keys:
    """The MAC keys that one member shares with the others. Those for clients are kept in a bounded cache."""

    def __init__(self, key_pair: KeyPair, configuration: ClusterConfiguration) -> None:
        self.key_pair = key_pair
        self.domain = configuration.voting_domain()
        self.request_domain = configuration.domain()
        self.replica_keys = [bytes.fromhex(member.public_key) for member in configuration.replicas]
        self.replica_verifiers = [key_pair.verifier(key) for key in self.replica_keys]
        own = key_pair.public_key
        self.to_replicas = [b"" if key == own else self._derive(own, key, key) for key in self.replica_keys]
        self.from_replicas = [b"" if key == own else self._derive(key, own, key) for key in self.replica_keys]
        self._own_key_share: KeyShare | None = None
        """The ephemeral key from which session keys with replicas are derived; None means the long-term key."""
        self._key_shares: dict[int, bytes] = {}
        """The current public key share of each replica that has refreshed its keys."""
        self._key_share_for_clients: KeyShare | None = None
        """The ephemeral key from which MAC keys to clients are derived; None means the long-term key."""
        self._client_verifiers: dict[bytes, PublicKey] = {}
        self._client_keys: dict[bytes, tuple[bytes, bytes]] = {}

    def _derive(self, sender: bytes, receiver: bytes, other: bytes) -> bytes:
        return session_key(self.key_pair.agree(other), self.domain, sender, receiver)

    def refresh(self, key_share: KeyShare) -> None:
        """Replace the keys shared with all replicas by ones derived from *key_share*."""
        self._own_key_share = key_share
        for replica in range(len(self.replica_keys)):
            self._agree_anew(replica)

    def learn(self, replica: int, key_share: bytes) -> None:
        """Derive the keys shared with a replica from its new key share. Raises AuthenticationFailed."""
        before = self._key_shares.get(replica)
        self._key_shares[replica] = key_share
        try:
            self._agree_anew(replica)
        except AuthenticationFailed:
            del self._key_shares[replica]
            if before is not None:
                self._key_shares[replica] = before
            raise

    def greet_clients(self, key_share: KeyShare) -> None:
        """Derive the MAC keys for messages to clients from *key_share* from now on."""
        self._key_share_for_clients = key_share
        self._client_keys.clear()

    def learn_as_client(self, replica: int, key_share: bytes | None) -> None:
        """On a client, derive the key for a replica's messages from its key share. Raises AuthenticationFailed."""
        own, other = self.key_pair.public_key, self.replica_keys[replica]
        secret = self.key_pair.agree(other) if key_share is None else self.key_pair.agree_key_share(key_share)
        self.from_replicas[replica] = session_key(secret, self.domain, other, own)

    def _agree_anew(self, replica: int) -> None:
        own, other = self.key_pair.public_key, self.replica_keys[replica]
        if other == own:
            return
        mine = self._own_key_share or self.key_pair
        key_share = self._key_shares.get(replica)
        secret = mine.agree(other) if key_share is None else mine.agree_key_share(key_share)
        self.to_replicas[replica] = session_key(secret, self.domain, own, other)
        self.from_replicas[replica] = session_key(secret, self.domain, other, own)

    def client_verifier(self, public_key: bytes) -> PublicKey:
        """Return the cached verifier for a client's signatures."""
        known = self._client_verifiers.get(public_key)
        if known is None:
            known = self.key_pair.verifier(public_key)
            _make_room(self._client_verifiers)
            self._client_verifiers[public_key] = known
        return known

    def client_keys(self, public_key: bytes) -> tuple[bytes, bytes]:
        """Return the incoming and outgoing MAC keys for a client."""
        known = self._client_keys.get(public_key)
        if known is None:
            own, mine = self.key_pair.public_key, self._key_share_for_clients or self.key_pair
            outgoing = session_key(mine.agree(public_key), self.domain, own, public_key)
            known = (self._derive(public_key, own, public_key), outgoing)
            _make_room(self._client_keys)
            self._client_keys[public_key] = known
        return known


def _make_room(table: dict[bytes, Any]) -> None:
    if len(table) >= KNOWN_CLIENTS_MAX:
        del table[next(iter(table))]


class ReplicaAuthenticator:
    """Authenticates a replica's outgoing frames and verifies incoming ones."""

    def __init__(self, replica_id: int, key_pair: KeyPair, configuration: ClusterConfiguration) -> None:
        self.replica_id = replica_id
        self._keys = _Keys(key_pair, configuration)
        self._policy = policy_of(configuration)
        by_replica: dict[Scheme, Check] = {
            Scheme.SIGNATURE: self._is_signed_by_replica,
            Scheme.VECTOR: self._has_replicas_mac_in_vector,
            Scheme.SINGLE: self._has_replicas_single_mac,
        }
        by_client: dict[Scheme, Check] = {
            Scheme.VECTOR: self._has_clients_mac_in_vector,
            Scheme.SINGLE: self._has_clients_single_mac,
        }
        self._checks: dict[type, Check] = {
            kind: (by_client if MESSAGE_KINDS[kind].direction is Direction.FROM_CLIENT else by_replica)[scheme]
            for kind, scheme in self._policy.items()
            if kind is not Request
        }
        self._verified: set[bytes] = set()
        """Cache of valid request signatures, each stored as digest + authentication."""

    @property
    def keys_from_replicas(self) -> list[bytes]:
        """The MAC keys for incoming messages, by replica id."""
        return self._keys.from_replicas

    @property
    def keys_to_replicas(self) -> list[bytes]:
        """The MAC keys for outgoing messages, by replica id."""
        return self._keys.to_replicas

    def keys_of_client(self, client: bytes) -> tuple[bytes, bytes]:
        """Return the incoming and outgoing MAC keys for a client."""
        return self._keys.client_keys(client)

    @property
    def domain(self) -> bytes:
        """The domain-separation prefix of request signatures."""
        return self._keys.request_domain

    @property
    def public_key(self) -> bytes:
        """This replica's public key."""
        return self._keys.key_pair.public_key

    @property
    def requests_have_macs(self) -> bool:
        """Whether clients use MACs; otherwise they sign their requests."""
        return self._policy[Request] is Scheme.VECTOR

    def seal(self, message: Message, attachments: tuple[bytes, ...] = (), receiver: int | None = None) -> bytes:
        """Encode and authenticate a message from this replica (see `core.ports.Authenticator`)."""
        payload = encode(message)
        scheme = self._policy[type(message)]
        if scheme is Scheme.SIGNATURE or isinstance(message, Request):
            mark = _SIGNED if scheme is Scheme.VECTOR else b""
            domain = self._keys.request_domain if isinstance(message, Request) else self._keys.domain
            authentication = self._keys.key_pair.sign(domain + payload) + mark
        elif scheme is Scheme.VECTOR:
            return _seal_for_all(payload, self._keys.to_replicas, attachments)
        elif isinstance(message, ToClient):
            key = self._keys.client_keys(message.client)[1]
            if not attachments:
                return _seal_for_one(payload, key)
            authentication = _mac(key, payload)
        elif receiver is not None:
            authentication = _mac(self._keys.to_replicas[receiver], payload)
        else:
            raise ValueError(f"{type(message).__name__} is sealed for one receiver: name it")
        return encode_envelope(Envelope(payload, authentication, attachments))

    def seal_inspection(self, inspection: Inspection, client: bytes) -> bytes:
        """Encode and authenticate the response to a client's INSPECT."""
        payload = encode(inspection)
        return _seal_for_one(payload, self._keys.client_keys(client)[1])

    def open(self, frame: bytes, digest: bytes = b"") -> Opened:
        """Decode a frame and verify its authentication (see `core.ports.Authenticator`)."""
        envelope = decode_envelope(frame)
        message = decode(envelope.payload)
        if type(message) is Request:
            digest = digest or request_digest(envelope.payload)
            if not self._is_clients_request(message, envelope, digest):
                error = AuthenticationFailed if self.is_signed_request(frame) else WrongRequestMac
                raise error("Request is not authentic")
            return Opened(message, envelope, frame, digest, _digest_mark(envelope.authentication) is not None)
        if not self._checks[type(message)](message, envelope):
            if not self.is_signed(message) and MESSAGE_KINDS[type(message)].direction is not Direction.FROM_CLIENT:
                raise WrongSessionKey(message)
            raise AuthenticationFailed(f"{type(message).__name__} is not authentic")
        return Opened(message, envelope, frame)

    def refresh(self, secret: bytes) -> bytes:
        """Make new session keys (see `core.ports.Authenticator`)."""
        key_share = KeyShare(secret)
        self._keys.refresh(key_share)
        return key_share.public

    def learn(self, replica: int, key_share: bytes) -> None:
        """Install another replica's new key share (see `core.ports.Authenticator`)."""
        self._keys.learn(replica, key_share)

    def greet_clients(self, secret: bytes) -> bytes:
        """KEY-5: derive the MAC keys to clients from *secret*, 32 fresh random bytes, once per start. Return the public
        key share, which clients learn in the handshake. Keys stolen before a restart then deceive no client.

        The keys for what clients send stay the same: a client makes one vector of MACs for all replicas, also for
        those to which it has no link at that moment."""
        key_share = KeyShare(secret)
        self._keys.greet_clients(key_share)
        return key_share.public

    def is_signed(self, message: Message) -> bool:
        """Whether messages of this type carry a signature, which every receiver verifies alike, rather than MACs."""
        return self._policy[type(message)] is Scheme.SIGNATURE

    def is_signed_request(self, frame: bytes) -> bool:
        """Whether the request in an authentic frame is signed (see `core.ports.Authenticator`)."""
        if not self.requests_have_macs:
            return True
        authentication = decode_envelope(frame).authentication
        return len(authentication) == SIGNED_BYTES and authentication[-1] != MACS_OF_DIGEST

    def _is_clients_request(self, request: Request, envelope: Envelope, digest: bytes) -> bool:
        authentication = envelope.authentication
        mark = _digest_mark(authentication)
        if mark == MACS_OF_DIGEST:
            covered = Envelope(_in_place_of_request(digest), authentication[:-1])
            return self.requests_have_macs and self._has_clients_mac_in_vector(request, covered)
        if mark is None and self.requests_have_macs and len(authentication) != SIGNED_BYTES:
            return self._has_clients_mac_in_vector(request, envelope)
        if digest + authentication in self._verified:
            return True
        if mark == SIGNED_DIGEST:
            is_signed = self._verifies(request, _in_place_of_request(digest), authentication[:-1])
        elif self.requests_have_macs:
            is_signed = self._has_marked_signature(request, envelope)
        else:
            is_signed = self._verifies(request, envelope.payload, authentication)
        if is_signed:
            if len(self._verified) >= VERIFIED_MAX:
                self._verified.clear()
            self._verified.add(digest + authentication)
        return is_signed

    def _verifies(self, message: Any, covered: bytes, signature: bytes) -> bool:
        return self._keys.client_verifier(message.client).verify(self._keys.request_domain + covered, signature)

    def _has_marked_signature(self, message: Any, envelope: Envelope) -> bool:
        signature, mark = envelope.authentication[:SIGNATURE_BYTES], envelope.authentication[SIGNATURE_BYTES:]
        return mark == _SIGNED and self._verifies(message, envelope.payload, signature)

    def _has_clients_mac_in_vector(self, message: Any, envelope: Envelope) -> bool:
        if len(envelope.authentication) == SIGNED_BYTES:
            return self._has_marked_signature(message, envelope)
        if message.client in self._keys.replica_keys:
            return False  # a replica's own requests are signed, always
        return _matches(self._keys.client_keys(message.client)[0], envelope, self._own_place(envelope))

    def _has_clients_single_mac(self, message: Any, envelope: Envelope) -> bool:
        return _matches(self._keys.client_keys(message.client)[0], envelope, envelope.authentication)

    def _is_signed_by_replica(self, message: Any, envelope: Envelope) -> bool:
        if message.replica >= len(self._keys.replica_verifiers):
            return False
        signed = self._keys.domain + envelope.payload
        verifier: PublicKey = self._keys.replica_verifiers[message.replica]
        return verifier.verify(signed, envelope.authentication)

    def _has_replicas_mac_in_vector(self, message: Any, envelope: Envelope) -> bool:
        return _matches(self._key_from_replica(message.replica), envelope, self._own_place(envelope))

    def _has_replicas_single_mac(self, message: Any, envelope: Envelope) -> bool:
        return _matches(self._key_from_replica(message.replica), envelope, envelope.authentication)

    def _own_place(self, envelope: Envelope) -> bytes:
        at = self.replica_id * MAC_BYTES
        return envelope.authentication[at : at + MAC_BYTES]

    def _key_from_replica(self, replica: int) -> bytes:
        """Return the MAC key for messages from *replica*.

        The key is empty, so that verification fails, for an unknown id and for this replica's own.
        """
        keys = self._keys.from_replicas
        return keys[replica] if replica < len(keys) else b""


def _matches(key: bytes, envelope: Envelope, mac: bytes) -> bool:
    return _is_authentic(key, envelope.payload, mac)


class RequestForms:
    """Authenticates a client's requests directly, or by their digest if they are large (REQ-6)."""

    def __init__(self, keys: _Keys, has_macs: bool) -> None:
        self._keys = keys
        self._has_macs = has_macs

    def authenticate(self, payload: bytes, is_signed: bool = False) -> bytes:
        """Return the signature or MAC vector for an encoded request. *is_signed* forces a signature."""
        if len(payload) > DIRECT_BYTES_MAX:
            covered = _in_place_of_request(request_digest(payload))
            marks = bytes([SIGNED_DIGEST]), bytes([MACS_OF_DIGEST])
        else:
            covered, marks = payload, (_SIGNED if self._has_macs else b"", b"")
        if is_signed or not self._has_macs:
            return self._keys.key_pair.sign(self._keys.request_domain + covered) + marks[0]
        return decode_envelope(_seal_for_all(covered, self._keys.to_replicas)).authentication + marks[1]


class ClientAuthenticator:
    """Authenticates a client's requests and verifies the replies."""

    def __init__(self, key_pair: KeyPair, configuration: ClusterConfiguration) -> None:
        self.client_id = key_pair.public_key
        self._key_pair = key_pair
        self.follow(configuration)

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Switch to the keys of *configuration*. The caller must then call `mailbox` again."""
        self._keys = _Keys(self._key_pair, configuration)
        self._policy = policy_of(configuration)
        self.forms = RequestForms(self._keys, self._policy[Request] is Scheme.VECTOR)
        """Authenticates requests. It is a separate object, so that the native mailbox can hold it without creating a
        reference cycle that the garbage collector cannot see.
        """
        self._mailbox: Mailbox | None = None

    def learn(self, replica: int, key_share: bytes | None) -> None:
        """Accept only MACs derived from this key share of the replica (KEY-5), or from its long-term key if *key_share*
        is None. Raises AuthenticationFailed, and keeps the old key, if the share is invalid."""
        self._keys.learn_as_client(replica, key_share)
        self._tell_mailbox(replica)

    def forget(self, replica: int, secret: bytes) -> None:
        """Reject all MACs from *replica* until the next `learn`, by replacing its key with the random *secret*."""
        self._keys.from_replicas[replica] = secret
        self._tell_mailbox(replica)

    def _tell_mailbox(self, replica: int) -> None:
        if self._mailbox is not None:
            self._mailbox.learn(replica, self._keys.from_replicas[replica])

    def mailbox(self, replies_needed: int, quorum: int, separate_bytes: int) -> Mailbox | None:
        """Create the native object that sends requests and counts replies, with the same keys as this one.

        It accepts *replies_needed* matching replies, or *quorum* if some are tentative, and sends requests larger than
        *separate_bytes* to all replicas. Return None without the native extension, or if replies are signed.
        """
        if native.is_used and self._policy[Reply] is Scheme.SINGLE:
            from quorate_native import Mailbox

            sizes = (replies_needed, quorum, separate_bytes)
            keys = (self._keys.from_replicas, self._keys.to_replicas)
            macs_up_to = DIRECT_BYTES_MAX if self._policy[Request] is Scheme.VECTOR else 0
            self._mailbox = Mailbox(self.client_id, sizes, keys, self.forms.authenticate, decode, macs_up_to)
        return self._mailbox

    def seal(self, request: Request, is_signed: bool = False) -> bytes:
        """Encode and authenticate a request for all replicas. *is_signed* forces a signature instead of MACs
        (REQ-3)."""
        payload = encode(request)
        return encode_envelope(Envelope(payload, self.forms.authenticate(payload, is_signed)))

    def seal_question(self, question: Question, receiver: int) -> bytes:
        """Encode and authenticate a message to one replica."""
        payload = encode(question)
        return encode_envelope(Envelope(payload, _mac(self._keys.to_replicas[receiver], payload)))

    def seal_read(self, read: Read | Await) -> bytes:
        """Encode and authenticate a READ or AWAIT for all replicas. MACs always suffice, as it is never forwarded."""
        return _seal_for_all(encode(read), self._keys.to_replicas)

    def open(self, frame: bytes) -> ToClient | Inspection:
        """Check a message from a replica to a client. Raises MalformedMessage or AuthenticationFailed."""
        envelope = decode_envelope(frame)
        message = decode(envelope.payload)
        senders = len(self._keys.from_replicas)
        if not isinstance(message, (ToClient, Inspection)) or message.replica >= senders:
            raise AuthenticationFailed(f"{type(message).__name__} is not for a client")
        if self._policy[type(message)] is Scheme.SIGNATURE:
            verifier = self._keys.replica_verifiers[message.replica]
            authentic = verifier.verify(self._keys.domain + envelope.payload, envelope.authentication)
        else:
            authentic = _matches(self._keys.from_replicas[message.replica], envelope, envelope.authentication)
        if not authentic or (not isinstance(message, Inspection) and message.client != self.client_id):
            raise AuthenticationFailed(f"{type(message).__name__} is not authentic")
        return message


def _seal_for_all(payload: bytes, keys: list[bytes], attachments: tuple[bytes, ...] = ()) -> bytes:
    """Build a frame with one MAC per key, and zeros for the sender's own. `_mac` is inlined for speed."""
    macs = [blake2b(payload, key=key, digest_size=MAC_BYTES).digest() if key else _NO_MAC for key in keys]
    return encode_envelope(Envelope(payload, b"".join(macs), attachments))


def _seal_for_one(payload: bytes, key: bytes) -> bytes:
    return encode_envelope(Envelope(payload, _mac(key, payload)))


def _is_authentic(key: bytes, payload: bytes, mac: bytes) -> bool:
    return bool(key) and compare_digest(_mac(key, payload), mac)


if native.is_used:  # its BLAKE2b uses vector instructions, which counts for large results
    from quorate_native import is_authentic as _is_authentic
    from quorate_native import seal as _seal_for_all
    from quorate_native import seal_for_one as _seal_for_one
