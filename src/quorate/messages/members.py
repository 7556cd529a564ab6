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

from quorate.address import Address
from quorate.errors import MalformedMessage
from quorate.messages.protocol import REPLICAS_MAX, Digest, Natural, ReplicaId, Request

MEMBER_NAME: Final = r"^([A-Za-z0-9_][A-Za-z0-9_.-]{0,62})?\Z"
MEMBERSHIP_BYTES_MAX: Final = 32 << 10
CHAIN_BYTES_MAX: Final = 512 << 10
"""Of a longer chain the oldest transitions are dropped. With four replicas that is after about 250 changes."""

HexKey = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]
EncodedMembership = Annotated[bytes, Meta(max_length=MEMBERSHIP_BYTES_MAX)]
_Decoded = TypeVar("_Decoded")


class Member(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """One replica: its address and its public key."""

    host: str
    port: Annotated[int, Meta(ge=1, le=65535)]
    public_key: HexKey
    name: Annotated[str, Meta(pattern=MEMBER_NAME)] = ""
    """It stays when the replica's id changes. Empty: `replica-` and the id."""

    @property
    def address(self) -> Address:
        """Where the others reach it."""
        return Address(self.host, self.port)


class Membership(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The replicas and the settings of one configuration."""

    number: Annotated[int, Meta(ge=1, lt=2**32)]
    previous: Digest
    """`ClusterConfiguration.identity` of the configuration that it follows."""
    replicas: Annotated[tuple[Member, ...], Meta(min_length=1, max_length=REPLICAS_MAX)]
    settings: dict[str, bool | int | str]
    view: ReplicaId
    """The view in which it begins. So its first primary is one that is known to work."""
    moved: Annotated[tuple[ReplicaId, ...], Meta(max_length=REPLICAS_MAX)] = ()
    """The replicas that stay and get another address. For the others each member keeps the address that it knows: that
    may be another one than the administrator's, as behind NAT."""

    def public_keys(self) -> tuple[bytes, ...]:
        """The public keys of the replicas, by their ids."""
        return tuple(bytes.fromhex(member.public_key) for member in self.replicas)


class Transition(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A configuration, the checkpoint with which it begins, and who vouches for both."""

    membership: EncodedMembership
    """As it was ordered. Digests cover these bytes, so they do not depend on how a later version would write them."""
    border: Natural
    """The last sequence number of the configuration before."""
    checkpoint: Digest
    certificate: Annotated[tuple[bytes, ...], Meta(max_length=REPLICAS_MAX)] = ()
    """The frames of a quorum of NEW-CONFIGURATIONs. Members may have different ones."""

    def digest(self) -> bytes:
        """What a NEW-CONFIGURATION says."""
        begins = self.border.to_bytes(8, "big") + self.checkpoint
        return sha256(b"quorate configuration" + begins + self.membership).digest()


class Ready(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag=2):
    """A newcomer has a recent checkpoint. It is ordered in session 0, under the newcomer's own key (MEMBER-2)."""

    since: Natural
    """The sequence number at which its change was accepted. So it counts for no other one."""


def encode_members(value: Struct | tuple[bytes, ...]) -> bytes:
    """The bytes of one of these structs, or of a chain of encoded transitions."""
    return msgspec.msgpack.encode(value)


def decode_members(data: bytes, kind: type[_Decoded]) -> _Decoded:
    """The value of this type in *data*, or MalformedMessage."""
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except (msgspec.DecodeError, RecursionError, UnicodeDecodeError) as error:
        # The reason may become part of the replicated state: no words of a library, whose versions may differ.
        raise MalformedMessage("not a configuration of the cluster") from error


def ready_request(key: bytes, timestamp: int, since: int) -> Request:
    """What a newcomer has ordered."""
    return Request(key, 0, timestamp, (encode_members(Ready(since)),))


def ready_in(request: Request) -> Ready | None:
    """None: it is no such request."""
    if request.session != 0 or len(request.operations) != 1:
        return None
    try:
        return decode_members(request.operations[0], Ready)
    except MalformedMessage:
        return None
