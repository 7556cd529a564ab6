"""The handshake that opens a link: each side proves that it has the private key of a member of this cluster, and both
derive the keys that encrypt the link (`net.cipher`). Pure.

It is signed Diffie-Hellman: ISO/IEC 9798-3's exchange, which Canetti and Krawczyk proved secure as SIG-DH
(docs/reference/network.md). Both sides send a HELLO at once, and a PROOF when they have the other's HELLO:

    HELLO = "quorate" | version | digest of (cluster, incarnation) | public key | offer | digest(ephemeral)  104 bytes
    PROOF = "P" | keys | signature(role | dialer's HELLO | listener's HELLO | keys)                         129 bytes
    keys = ephemeral | key share                                                                             64 bytes
    REFUSAL = "R" | a reason's number; also in the place of a HELLO                                           2 bytes

The *ephemeral* key is an X25519 key that is made for this connection. The HELLO has room only for its digest.

After a change of members the cluster's digest keeps its first 16 bytes. The configuration's number and 12 bytes of its
digest follow. So both sides see which of them knows the later one. That side refuses with MOVED, and sends the size and
the bytes of the transitions that the other lacks (MEMBER-7). They prove themselves, and are no secret.

The *key share* of a replica is new whenever it starts. The present session keys between the replica and
its clients follow from it (KEY-5). So a client that connects after a recovery believes nothing that was made with the
old keys. Clients have no key share, and send `CLIENT_KEY_SHARE`.

Over TLS the signature also covers the two certificates of the connection, as its side sees them. An attacker in the
middle with certificates of its own makes both PROOFs wrong, whoever signed these certificates.

A signature covers the role and the public and ephemeral keys of both sides, and begins with words of its own. So a
PROOF cannot be reflected, replayed, or taken for the signature of a message. A side signs only for members, so an
unknown key costs one look-up. Replicas are in the configuration, and clients are in the access table of the replica
that they connect to. A former replica gets a PROOF too, and then a refusal: it has to know who has its transition
(MEMBER-12).

**Release 0.6** has 32 random bytes in the place of the offer and the ephemeral key's digest. Until state format 7, such
a peer gets a PROOF without an ephemeral key, and a link without a cipher. In **version 1**, of clusters whose
configuration has format 1, that PROOF is "P" | MAC(own session key to the other; role | both HELLOs). Every kind of
PROOF covers both HELLOs, so whoever removes an offer on its way makes the handshake fail.

Every frame on a link is also authenticated by itself (`auth.authenticator`), as replicas pass frames on.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from functools import cached_property
from hashlib import blake2b, sha256
from hmac import compare_digest
from typing import Final, NamedTuple

from quorate import features
from quorate.auth.keys import SIGNATURE_BYTES, KeyPair, KeyShare, exchange_form, session_key
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import AuthenticationFailed, MalformedMessage, QuorateError
from quorate.messages.members import CHAIN_BYTES_MAX, decode_members, encode_members
from quorate.messages.reasons import Code, Reason
from quorate.net.cipher import LinkKeys, derive_keys

MAGIC: Final = b"quorate"
VERSION: Final = 2
EPHEMERAL_BYTES: Final = 32
"""Size of an ephemeral X25519 key, private or public."""
_MAY_ENCRYPT: Final = b"encrypt?"
_MUST_ENCRYPT: Final = b"encrypt!"
"""The offer of a member that knows that the cluster has state format 7."""
_EPHEMERAL_DIGEST_BYTES: Final = 24
_DOMAIN_AT: Final = len(MAGIC) + 1
_KEY_AT: Final = _DOMAIN_AT + 32
_OFFER_AT: Final = _KEY_AT + 32
_EPHEMERAL_DIGEST_AT: Final = _OFFER_AT + len(_MAY_ENCRYPT)
HELLO_BYTES: Final = _EPHEMERAL_DIGEST_AT + _EPHEMERAL_DIGEST_BYTES
_PROOF: Final = b"P"
_REFUSAL: Final = b"R"
TLS_HANDSHAKE: Final = b"\x16"
"""The first byte of a TLS handshake."""
KEY_SHARE_BYTES: Final = 32
NO_KEY_SHARE: Final = bytes(KEY_SHARE_BYTES)
"""Sent in place of a key share if session keys are derived from the long-term key."""
CLIENT_KEY_SHARE: Final = (1).to_bytes(KEY_SHARE_BYTES)
"""Sent by clients in place of a key share. A replica of 0.6 would take `NO_KEY_SHARE` for a client of 0.2."""
PROOF_BYTES: Final = 1 + EPHEMERAL_BYTES + KEY_SHARE_BYTES + SIGNATURE_BYTES
_SIGNED: Final = b"quorate link share"
_SIGNED_WITHOUT_EPHEMERAL: Final = b"quorate link proof"
REFUSAL_BYTES: Final = 2
_COMMON_BYTES: Final = 16
"""Length of the prefix of a HELLO's digest that is the same in all configurations."""
_NUMBER_BYTES: Final = 4
_CHAIN_AT: Final = REFUSAL_BYTES + _NUMBER_BYTES


class Role(IntEnum):
    """Which side opened the connection."""

    DIALER = 0
    LISTENER = 1


class Refusal(IntEnum):
    """Why a handshake failed. Its number goes to the other side as a hint, which proves nothing."""

    NOT_QUORATE = 1
    VERSION = 2
    CLUSTER = 3
    UNKNOWN_KEY = 4
    OWN_KEY = 5
    OTHER_KEY = 6
    PROOF = 7
    SILENCE = 8
    TOO_MANY = 9
    WITHOUT_TLS = 10
    WITH_TLS = 11
    CERTIFICATE = 12
    TLS = 13
    MOVED = 14
    KEY_LIMIT = 15
    FILE_LIMIT = 16

    @property
    def text(self) -> str:
        """A description, for logs, counters and errors."""
        return _TEXTS[self]


_TEXTS: Final = {
    Refusal.NOT_QUORATE: "does not speak Quorate's protocol",
    Refusal.VERSION: "another version of the link protocol",
    Refusal.CLUSTER: "another cluster or incarnation",
    Refusal.UNKNOWN_KEY: "unknown public key",
    Refusal.OWN_KEY: "our own public key",
    Refusal.OTHER_KEY: "not the expected public key",
    Refusal.PROOF: "does not hold its private key",
    Refusal.SILENCE: "silent during the handshake",
    Refusal.TOO_MANY: "too many connections in their handshake",
    Refusal.WITHOUT_TLS: "speaks without TLS where it is set",
    Refusal.WITH_TLS: "speaks TLS where it is not set",
    Refusal.CERTIFICATE: "certificate not accepted",
    Refusal.TLS: "TLS failed",
    Refusal.MOVED: "one side is in an earlier configuration",
    Refusal.KEY_LIMIT: "the key has all the connections that sessions_per_client allows",
    Refusal.FILE_LIMIT: "the replica is at its limit of open files",
}
_CODES: Final = {
    Refusal.VERSION: Code.OTHER_VERSION,
    Refusal.CLUSTER: Code.OTHER_CLUSTER,
    Refusal.SILENCE: Code.HANDSHAKE_SILENT,
    Refusal.WITHOUT_TLS: Code.OTHER_TRANSPORT,
    Refusal.WITH_TLS: Code.OTHER_TRANSPORT,
    Refusal.CERTIFICATE: Code.CERTIFICATE_INVALID,
    Refusal.KEY_LIMIT: Code.TOO_MANY_CONNECTIONS,
    Refusal.FILE_LIMIT: Code.TOO_MANY_FILES,
    Refusal.MOVED: Code.OTHER_CONFIGURATION,
}
_THEIR_CODES: Final = _CODES | {
    Refusal.SILENCE: Code.OTHER,
    Refusal.UNKNOWN_KEY: Code.OWN_KEY_REFUSED,
    Refusal.CERTIFICATE: Code.OWN_CERTIFICATE_REFUSED,
}
OUTDATED: Final = "a release before 0.7, which state format 7 shuts out: install 0.7 there"
"""Why a peer is refused, or loses its link."""
_BETWEEN: Final = "or its TLS ends at somebody who stands between"


class HandshakeRefused(QuorateError):
    """The handshake was refused, by this side or (`is_theirs`) by the peer."""

    def __init__(
        self, refusal: Refusal, is_theirs: bool = False, detail: str = "", chain: bytes = b"", code: Code | None = None
    ) -> None:
        text = f"refused by the other side ({refusal.text})" if is_theirs else refusal.text
        super().__init__(f"{text}: {detail}" if detail else text)
        code = code or (_THEIR_CODES if is_theirs else _CODES).get(refusal, Code.OTHER)
        self.reason = Reason(str(self), code, OUTDATED if code is Code.OUTDATED_PEER else text)
        self.refusal = refusal
        self.is_theirs = is_theirs
        self.answer = b"" if is_theirs else refusal_bytes(refusal) + chain
        """The bytes to send to the peer before closing."""


class Hello(NamedTuple):
    """The identity that a peer claims in its HELLO, not yet verified."""

    public_key: bytes
    number: int
    """The peer's configuration number."""


class Peer(NamedTuple):
    """The authenticated identity of the other end of a link."""

    public_key: bytes
    replica_id: int | None
    """The peer's replica id, or None for a client."""
    name: str
    half: bytes = NO_KEY_SHARE
    """A replica's key share, from which its session keys with clients are derived."""
    is_outdated: bool = False
    """Whether it runs a release before 0.7, whose links only TLS can encrypt."""


class Identity:
    """A member's key and configuration, and the peers that it accepts in a handshake."""

    def __init__(
        self,
        key_pair: KeyPair,
        configuration: ClusterConfiguration,
        name_of_client: Callable[[bytes], str | None] | None = None,
        half: bytes = NO_KEY_SHARE,
        on_chain: Callable[[tuple[bytes, ...]], object] = lambda chain: None,
    ) -> None:
        """`name_of_client` maps a currently authorised key to its name, and others to None; by default the
        configuration's clients are authorised. `half` is a replica's key share for clients
        (`ReplicaAuthenticator.greet_clients`). `on_chain` is called with unverified chains of later configurations."""
        self.configuration: Final = configuration
        self.public_key: Final = key_pair.public_key
        self.number: Final = configuration.number
        self._first_digest = sha256(b"quorate link" + configuration.domain()).digest()
        later = self._first_digest[:_COMMON_BYTES] + self.number.to_bytes(_NUMBER_BYTES) + configuration.identity()
        self.domain_digest: Final = later[: len(self._first_digest)] if self.number else self._first_digest
        self.on_chain: Final = on_chain
        self.version: Final = version_of(configuration)
        self.half: Final = half
        self.refuses_outdated = configuration.state_format >= features.ENCRYPTED_LINKS
        """Whether peers before 0.7 are refused. The owner sets it when it knows that the format was raised."""
        self._refusing_replicas: set[int] = set()
        self._key_pair = key_pair
        self._peers = _peers_of(configuration)
        self._name_of_client = name_of_client
        self._proof_keys: dict[bytes, tuple[bytes, bytes]] = {}

    def __repr__(self) -> str:
        return f"Identity({self.public_key.hex()[:8]}…)"

    def number_in(self, domain_digest: bytes) -> int | None:
        """Return the configuration number in a HELLO's digest, or None for another cluster or incarnation."""
        if domain_digest == self._first_digest:
            return 0
        number = int.from_bytes(domain_digest[_COMMON_BYTES : _COMMON_BYTES + _NUMBER_BYTES])
        is_common = domain_digest[:_COMMON_BYTES] == self._first_digest[:_COMMON_BYTES]
        is_possible = number != self.number or domain_digest == self.domain_digest
        return number if is_common and number and is_possible else None

    def chain_after(self, number: int) -> bytes:
        """Encode the known transitions after configuration *number*, as the payload of a MOVED refusal."""
        chain = encode_members(self.configuration.chain[number - self.number :])
        return len(chain).to_bytes(_NUMBER_BYTES) + chain

    def peer(self, public_key: bytes) -> Peer | None:
        """Return the member with this key, or None if unknown."""
        peer = self._peers.get(public_key)
        if self._name_of_client is None or (peer is not None and peer.replica_id is not None):
            return peer
        name = self._name_of_client(public_key)
        return None if name is None else Peer(public_key, None, f"client {name}")

    @cached_property
    def former_peers(self) -> dict[bytes, Peer]:
        """The replicas that have left, by their keys."""
        keys = (bytes.fromhex(member.public_key) for member in self.configuration.former_replicas())
        return {key: Peer(key, None, "former replica") for key in keys}

    def note_refusing(self, replica_id: int) -> None:
        """Record that a replica refuses peers before 0.7. Of f + 1 one is correct, so the format was raised."""
        self._refusing_replicas.add(replica_id)
        self.refuses_outdated |= len(self._refusing_replicas) >= quorums_of(self.configuration.replica_count).weak

    def sign(self, proven: bytes) -> bytes:
        """Sign the handshake transcript for our PROOF."""
        return self._key_pair.sign(proven)

    def is_signed(self, peer: Peer, proven: bytes, signature: bytes) -> bool:
        """Whether the signature in the PROOF of *peer* is right."""
        return self._key_pair.verifier(peer.public_key).verify(proven, signature)

    def proof_keys(self, peer: Peer) -> tuple[bytes, bytes]:
        """Return the MAC keys of our PROOF and the peer's, for handshake version 1. They are cached per member."""
        keys = self._proof_keys.get(peer.public_key)
        if keys is None:
            own, other, domain = self.public_key, peer.public_key, self.configuration.domain()
            secret = self._key_pair.agree(other)
            keys = (session_key(secret, domain, own, other), session_key(secret, domain, other, own))
            self._proof_keys[other] = keys
        return keys


def version_of(configuration: ClusterConfiguration) -> int:
    """The version of the handshake that all members of this cluster speak."""
    return 1 if configuration.format == 1 else VERSION


def carries_key_shares(configuration: ClusterConfiguration) -> bool:
    """Whether this cluster's handshake version carries a replica's key share (KEY-5)."""
    return version_of(configuration) > 1


def _peers_of(configuration: ClusterConfiguration) -> dict[bytes, Peer]:
    peers = [
        Peer(bytes.fromhex(member.public_key), replica_id, f"replica {replica_id}")
        for replica_id, member in enumerate(configuration.replicas)
    ]
    peers += [Peer(bytes.fromhex(client.public_key), None, f"client {client.name}") for client in configuration.clients]
    return {peer.public_key: peer for peer in peers}


OverLimit = Callable[[Peer], Refusal | None]
"""Returns the limit that another link of this peer would exceed."""


class Handshake:
    """One side of a handshake: bytes in, bytes out. `peer` is set once the other side has proved itself."""

    def __init__(
        self,
        identity: Identity,
        role: Role,
        secret: bytes,
        expected_public_key: bytes | None = None,
        over_limit: OverLimit | None = None,
    ) -> None:
        """*secret* is the private part of our ephemeral key: 32 fresh random bytes."""
        if len(secret) != EPHEMERAL_BYTES:
            raise ValueError(f"the secret of a handshake has {EPHEMERAL_BYTES} bytes, not {len(secret)}")
        self.peer: Peer | None = None
        self.keys: LinkKeys | None = None
        """The keys of the link; set together with `peer`, unless that is outdated."""
        self._ephemeral = KeyShare(secret)
        offer = (_MUST_ENCRYPT if identity.refuses_outdated else _MAY_ENCRYPT) + _digest_of(self._ephemeral.public)
        self.hello: Final = MAGIC + bytes([identity.version]) + identity.domain_digest + identity.public_key + offer
        """Our HELLO, to be sent first."""
        self._proof = b""
        self.channel = b""
        """The channel binding, equal at both ends. With TLS it must be set before `feed`."""
        self._identity = identity
        self._role = role
        self._over_limit = over_limit
        self._expected = expected_public_key
        self._received = b""
        self._claimed: Peer | None = None
        """The peer's claimed identity."""
        self._their_hello = b""
        self.heard: Hello | None = None
        """The peer's HELLO, if it is for this cluster."""

    def feed(self, data: bytes) -> bytes:
        """Process received bytes, and return the bytes to send. Raises HandshakeRefused.

        Once `peer` is set, `rest` is what came after the handshake. It belongs to the link."""
        self._received += data
        answer = b""
        if not self._their_hello:
            _check_prefix(self._received, self._identity)
            if len(self._received) < HELLO_BYTES:
                return answer
            self._their_hello, self._received = self._received[:HELLO_BYTES], self._received[HELLO_BYTES:]
            self.heard = self._read_hello(self._their_hello)
        assert self.heard is not None
        if self.heard.number > self._identity.number:
            self._await_chain()
            return answer
        if self._claimed is None:
            self._claimed = self._accept_key(self.heard.public_key)
            try:
                self._proof = self._prove(self._claimed)
            except AuthenticationFailed:  # the access table may hold 32 bytes that are not a valid key
                raise HandshakeRefused(Refusal.UNKNOWN_KEY) from None
            answer = _PROOF + self._proof
        self._await_proof(self._claimed)
        return answer

    def rest(self) -> bytes:
        """Return and clear the bytes received after the handshake."""
        rest, self._received = self._received, b""
        return rest

    def _read_hello(self, hello: bytes) -> Hello:
        """Parse a HELLO. Refuse another cluster or incarnation, and answer an earlier configuration with the
        transitions that it lacks."""
        identity = self._identity
        number = identity.number_in(hello[_DOMAIN_AT:_KEY_AT])
        if number in (None, identity.number) and hello[len(MAGIC)] != identity.version:
            raise HandshakeRefused(Refusal.VERSION)
        if number is None:
            raise HandshakeRefused(Refusal.CLUSTER)
        heard = self.heard = Hello(hello[_KEY_AT:_OFFER_AT], number)
        if number < identity.number:
            raise HandshakeRefused(Refusal.MOVED, chain=identity.chain_after(number))
        return heard

    def _await_chain(self) -> None:
        """Read the chain of transitions from a peer in a later configuration. Nothing is sent, so that the peer can
        close at once."""
        received, moved = self._received, refusal_bytes(Refusal.MOVED)
        size = int.from_bytes(received[REFUSAL_BYTES:_CHAIN_AT]) if len(received) >= _CHAIN_AT else 0
        if not moved.startswith(received[:REFUSAL_BYTES]) or size > 2 * CHAIN_BYTES_MAX:
            raise HandshakeRefused(Refusal.NOT_QUORATE)
        if len(received) < _CHAIN_AT + size:
            return
        try:
            chain = decode_members(received[_CHAIN_AT : _CHAIN_AT + size], tuple[bytes, ...])
        except MalformedMessage:
            raise HandshakeRefused(Refusal.NOT_QUORATE) from None
        self._identity.on_chain(chain)
        raise HandshakeRefused(Refusal.MOVED, is_theirs=True)

    def _accept_key(self, public_key: bytes) -> Peer:
        """The member that the HELLO names. It has to be known, expected, and not this side itself."""
        if public_key == self._identity.public_key:
            raise HandshakeRefused(Refusal.OWN_KEY)
        peer = self._identity.peer(public_key) or self._identity.former_peers.get(public_key)
        if peer is None:
            raise HandshakeRefused(Refusal.UNKNOWN_KEY)
        if self._expected is not None and public_key != self._expected:
            raise HandshakeRefused(Refusal.OTHER_KEY)
        self._check_admission(peer)  # before our PROOF, after which the other side reads no refusal
        return peer

    def _check_admission(self, peer: Peer) -> None:
        if self._identity.refuses_outdated and not self._encrypts:
            raise HandshakeRefused(Refusal.VERSION, detail=f"{peer.name} runs {OUTDATED}", code=Code.OUTDATED_PEER)
        if self._over_limit is not None and (refusal := self._over_limit(peer)) is not None:
            raise HandshakeRefused(refusal, detail=peer.name)

    def _await_proof(self, claimed: Peer) -> None:
        kind = self._received[:1]
        if kind == _REFUSAL and len(self._received) >= REFUSAL_BYTES:
            raise HandshakeRefused(_refusal_of(self._received[1]), is_theirs=True)
        if kind not in (b"", _PROOF, _REFUSAL):
            raise HandshakeRefused(Refusal.NOT_QUORATE)
        size = len(_PROOF) + len(self._proof)  # both are of one kind
        if kind != _PROOF or len(self._received) < size:
            return
        proof, self._received = self._received[1:size], self._received[size:]
        if not self._is_proven(claimed, proof):
            raise HandshakeRefused(Refusal.PROOF, detail=_BETWEEN if self.channel else "")
        if self._identity.peer(claimed.public_key) is None:  # it has left, or was revoked since its HELLO
            has_left = claimed.public_key in self._identity.former_peers
            raise HandshakeRefused(Refusal.MOVED if has_left else Refusal.UNKNOWN_KEY)
        self._check_admission(claimed)  # other handshakes may have ended meanwhile, or the format was raised
        if self._encrypts:
            self.keys = self._derive_keys(proof)
        if claimed.replica_id is not None and _offer_in(self._their_hello) == _MUST_ENCRYPT:
            self._identity.note_refusing(claimed.replica_id)
        key_share = NO_KEY_SHARE if self._proves_by_mac else proof[:-SIGNATURE_BYTES][-KEY_SHARE_BYTES:]
        self.peer = claimed._replace(half=key_share, is_outdated=not self._encrypts)

    @property
    def _encrypts(self) -> bool:
        return all(_offer_in(hello) in (_MAY_ENCRYPT, _MUST_ENCRYPT) for hello in (self.hello, self._their_hello))

    @property
    def _proves_by_mac(self) -> bool:
        return self._identity.version == 1 and not self._encrypts

    def _prove(self, peer: Peer) -> bytes:
        """Our PROOF to *peer*. Raises AuthenticationFailed when no session key can be agreed with its public key."""
        if self._proves_by_mac:
            return self._mac_by(self._role, peer)
        exchange_form(peer.public_key)
        keys = (self._ephemeral.public if self._encrypts else b"") + self._identity.half
        return keys + self._identity.sign(self._signed_by(self._role, keys))

    def _is_proven(self, peer: Peer, proof: bytes) -> bool:
        """Whether the PROOF of *peer* is right."""
        role = Role(1 - self._role)
        if self._proves_by_mac:
            return compare_digest(proof, self._mac_by(role, peer))
        if self._encrypts and _digest_of(proof[:EPHEMERAL_BYTES]) != self._their_hello[_EPHEMERAL_DIGEST_AT:]:
            return False
        keys, signature = proof[:-SIGNATURE_BYTES], proof[-SIGNATURE_BYTES:]
        return self._identity.is_signed(peer, self._signed_by(role, keys), signature)

    def _derive_keys(self, their_proof: bytes) -> LinkKeys:
        try:
            shared_secret = self._ephemeral.agree_key_share(their_proof[:EPHEMERAL_BYTES])
        except AuthenticationFailed:  # a key of small order, which would make the secret public
            raise HandshakeRefused(Refusal.PROOF) from None
        proofs = self._dialer_first(self._proof, their_proof)
        of_dialer, of_listener = derive_keys(shared_secret, self._hellos() + proofs)
        return LinkKeys(of_dialer, of_listener) if self._role is Role.DIALER else LinkKeys(of_listener, of_dialer)

    def _signed_by(self, role: Role, keys: bytes) -> bytes:
        return (_SIGNED if self._encrypts else _SIGNED_WITHOUT_EPHEMERAL) + bytes([role]) + self._hellos() + keys

    def _mac_by(self, role: Role, peer: Peer) -> bytes:
        ours, theirs = self._identity.proof_keys(peer)
        key = ours if role is self._role else theirs
        return blake2b(bytes([role]) + self._hellos(), key=key, digest_size=32, person=b"quorate link").digest()

    def _hellos(self) -> bytes:
        """Return what both PROOFs cover: both HELLOs, and the channel binding."""
        return self._dialer_first(self.hello, self._their_hello) + self.channel

    def _dialer_first(self, ours: bytes, theirs: bytes) -> bytes:
        return ours + theirs if self._role is Role.DIALER else theirs + ours


def _offer_in(hello: bytes) -> bytes:
    return hello[_OFFER_AT:_EPHEMERAL_DIGEST_AT]


def _digest_of(ephemeral: bytes) -> bytes:
    return sha256(ephemeral).digest()[:_EPHEMERAL_DIGEST_BYTES]


def refusal_bytes(refusal: Refusal) -> bytes:
    """The bytes that tell the other side why the connection is closed."""
    return _REFUSAL + bytes([refusal])


def _refusal_of(number: int) -> Refusal:
    try:
        return Refusal(number)
    except ValueError:
        return Refusal.NOT_QUORATE


def _check_prefix(received: bytes, identity: Identity) -> None:
    """Raise HandshakeRefused as soon as *received* cannot be the start of a HELLO in a supported version. A version 1
    cluster switches to the current version at its first reconfiguration, so it accepts both."""
    versions = (1, VERSION) if identity.version == 1 or identity.number else (VERSION,)
    if received[:1] == _REFUSAL:
        if len(received) >= REFUSAL_BYTES:
            raise HandshakeRefused(_refusal_of(received[1]), is_theirs=True)
        return
    if received[:1] == TLS_HANDSHAKE:
        raise HandshakeRefused(Refusal.WITH_TLS)
    magic = received[: len(MAGIC)]
    if magic != MAGIC[: len(magic)]:
        raise HandshakeRefused(Refusal.NOT_QUORATE)
    if len(received) > len(MAGIC) and received[len(MAGIC)] not in versions:
        raise HandshakeRefused(Refusal.VERSION)
