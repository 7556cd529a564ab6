"""Configurations: who the replicas are, and the chain of transitions that leads from one configuration to the next.

A cluster begins with configuration 0, which `cluster.toml` alone describes. Each later one is a `Membership` that an
administrator has had ordered. It begins with a checkpoint of the one before, and a quorum of that one signs the
`Transition` (MEMBER-6). So whoever knows one configuration can check all later ones.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Annotated, Final, TypeVar

import msgspec
from msgspec import Meta, Struct

from quorate.errors import MalformedMessage
from quorate.messages.protocol import REPLICAS_MAX, Digest, Natural, ReplicaId, Request
from quorate.text.address import Address

MEMBER_NAME: Final = r"^([A-Za-z0-9_][A-Za-z0-9_.-]{0,62})?\Z"
MEMBERSHIP_BYTES_MAX: Final = 32 << 10
CHAIN_BYTES_MAX: Final = 512 << 10
"""Maximum size of the chain of configuration transitions. The oldest transitions are dropped beyond it: with four
replicas, after about 250."""

HexKey = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]
EncodedMembership = Annotated[bytes, Meta(max_length=MEMBERSHIP_BYTES_MAX)]
_Decoded = TypeVar("_Decoded")


class Member(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """One replica: its address and its public key."""

    host: str
    port: Annotated[int, Meta(ge=1, le=65535)]
    public_key: HexKey
    name: Annotated[str, Meta(pattern=MEMBER_NAME)] = ""
    """A stable name, unlike the replica's id. Empty means `replica-` followed by the id."""

    @property
    def address(self) -> Address:
        """The replica's advertised address."""
        return Address(self.host, self.port)


class Membership(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The replicas and the settings of one configuration."""

    number: Annotated[int, Meta(ge=1, lt=2**32)]
    previous: Digest
    """`ClusterConfiguration.identity` of the previous configuration."""
    replicas: Annotated[tuple[Member, ...], Meta(min_length=1, max_length=REPLICAS_MAX)]
    settings: dict[str, bool | int | str]
    view: ReplicaId
    """The initial view, chosen so that the first primary is known to work."""
    moved: Annotated[tuple[ReplicaId, ...], Meta(max_length=REPLICAS_MAX)] = ()
    """Ids of the remaining replicas whose address changes. For the others, each member keeps the address that it has,
    which may differ from the administrator's, as behind NAT."""

    def public_keys(self) -> tuple[bytes, ...]:
        """The public keys of the replicas, by their ids."""
        return tuple(bytes.fromhex(member.public_key) for member in self.replicas)


class Transition(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A new configuration, its initial checkpoint, and the previous configuration's certificate for both."""

    membership: EncodedMembership
    """The encoded `Membership`, exactly as ordered. Digests cover these bytes, so they do not depend on a later
    version's encoder."""
    border: Natural
    """The last sequence number of the configuration before."""
    checkpoint: Digest
    certificate: Annotated[tuple[bytes, ...], Meta(max_length=REPLICAS_MAX)] = ()
    """The frames of a quorum of NEW-CONFIGURATIONs. Different members may hold different quorums."""

    def digest(self) -> bytes:
        """Return the digest that NEW-CONFIGURATION messages sign."""
        begins = self.border.to_bytes(8, "big") + self.checkpoint
        return sha256(b"quorate configuration" + begins + self.membership).digest()


class Ready(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=2):
    """A joining replica's report that it has a recent checkpoint, ordered in session 0 under its own key (MEMBER-2)."""

    since: Natural
    """The sequence number at which its change was accepted. This binds the report to that change."""


def encode_members(value: Struct | tuple[bytes, ...]) -> bytes:
    """Encode one of this module's structs, or a chain of encoded transitions."""
    return msgspec.msgpack.encode(value)


def decode_members(data: bytes, kind: type[_Decoded]) -> _Decoded:
    """Decode *data* as *kind*. Raises MalformedMessage."""
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except (msgspec.DecodeError, RecursionError, UnicodeDecodeError) as error:
        # The message may enter the replicated state, so it must not depend on a library's version.
        raise MalformedMessage("not a configuration of the cluster") from error


def ready_request(key: bytes, timestamp: int, since: int) -> Request:
    """Build the request in which a newcomer reports that it is ready."""
    return Request(key, 0, timestamp, (encode_members(Ready(since)),))


def ready_in(request: Request) -> Ready | None:
    """Return the `Ready` in a request, or None if it is another kind of request."""
    if request.session != 0 or len(request.operations) != 1:
        return None
    try:
        return decode_members(request.operations[0], Ready)
    except MalformedMessage:
        return None
