"""A cluster's configuration: its members and settings. It is the same at every member, and validated on load."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from hashlib import sha256
from typing import Annotated, Final

from msgspec import DecodeError, Meta, Struct, ValidationError, convert, json, structs

from quorate import features
from quorate.errors import ConfigurationError, MalformedMessage
from quorate.messages.access import (
    ACCESS_BYTES_MAX,
    CLIENTS_MAX,
    PREFIXES_MAX,
    STATE_FORMAT,
    AccessRow,
    ClientName,
    Grant,
    Owner,
    encode_access,
)
from quorate.messages.approvals import ApprovalCount
from quorate.messages.members import CHAIN_BYTES_MAX, Membership, Transition, decode_members, encode_members
from quorate.messages.members import HexKey as HexKey
from quorate.messages.members import Member as Member
from quorate.messages.protocol import REPLICAS_MAX, Natural
from quorate.settings import DEFAULT_DURABILITY as DEFAULT_DURABILITY
from quorate.settings import NEVER_LIVE as NEVER_LIVE
from quorate.settings import NEWER_SWITCHES as NEWER_SWITCHES
from quorate.settings import OPERATION_WORK_MS as OPERATION_WORK_MS
from quorate.settings import SETTING_CLASSES as SETTING_CLASSES
from quorate.settings import SETTING_COMMENTS as SETTING_COMMENTS
from quorate.settings import Settings as Settings
from quorate.settings import check_settings as check_settings
from quorate.settings import new_settings as new_settings
from quorate.settings import recovery_interval_min_ms as recovery_interval_min_ms
from quorate.settings import shared_settings as shared_settings
from quorate.settings import stated_settings as stated_settings

FORMAT: Final = 2
"""The version of the configuration file of a new cluster. Format 1 has no `state_format`."""
NEWEST_FORMAT: Final = 3
"""The file format of a cluster that was founded without a dealer, or has been reconfigured."""

KEY_PREFIX_MAX: Final = 128
KeyPrefix = Annotated[str, Meta(min_length=1, max_length=KEY_PREFIX_MAX)]


def settings_in(membership: Membership, state_format: int = STATE_FORMAT) -> Settings:
    """Decode and validate a membership's settings. Raises ConfigurationError, whose message is the same in every
    release that supports *state_format*."""
    unknown = ConfigurationError("a setting is unknown, or has a wrong value")
    if any(state_format < NEWER_SWITCHES.get(name, 0) for name in membership.settings):
        raise unknown
    try:
        settings = convert(membership.settings, Settings)
    except ValidationError as error:
        raise unknown from error
    check_settings(settings)
    return settings


class ClientEntry(Struct, frozen=True, forbid_unknown_fields=True):
    """An initial client, as listed in `cluster.toml`. `messages.access.Grant` says what each field means. Clients that
    are added later are in the replicated access table only."""

    name: ClientName
    public_key: HexKey
    administrator: bool = False
    read_only: bool = False
    prefixes: Annotated[tuple[KeyPrefix, ...], Meta(max_length=PREFIXES_MAX)] = ()
    owner: Owner = ""
    auditor: bool = False

    def stated(self) -> dict[str, object]:
        """Return the fields as written to files. Unused newer ones are omitted, so that older releases can read it."""
        fields = structs.asdict(self)
        return {name: value for name, value in fields.items() if value or name not in ("owner", "auditor")}

    def grant(self) -> Grant:
        """Return the client's entry for the initial access table."""
        prefixes = tuple(prefix.encode() for prefix in self.prefixes)
        key, is_read_only = bytes.fromhex(self.public_key), self.read_only or self.auditor
        return Grant(key, self.name, self.administrator, is_read_only, prefixes, self.owner, self.auditor)


def check_approvals(administrators: Iterable[Grant], needed: int) -> None:
    """Raise ConfigurationError if a new cluster's administrators could never give the *needed* approvals."""
    if (count := len({one.owner or one.public_key for one in administrators})) < needed:
        raise ConfigurationError(f"{needed} approvals need administrators of as many organisations, not {count}")


class Beginning(Struct, frozen=True, forbid_unknown_fields=True):
    """The initial checkpoint of a cluster founded from a backup, with the restore options that reproduce it."""

    sequence_number: Annotated[int, Meta(ge=0, lt=2**62)]
    digest: HexKey
    time: Annotated[int, Meta(ge=0, lt=2**62)]
    """Lower bound for new fencing tokens, in microseconds since 1970."""
    source: HexKey
    """The fingerprint of the backup's cluster."""
    is_certified_only: bool = False
    skipped: tuple[Natural, ...] = ()
    adopts: bool = False


class ClusterConfiguration(Struct, frozen=True, forbid_unknown_fields=True):
    """The members of a cluster, in the order of their ids, and its settings."""

    cluster_id: Annotated[str, Meta(pattern=r"^[0-9a-f]{32}\Z")]
    incarnation: Annotated[str, Meta(pattern=r"^[0-9a-f]{32}\Z")]
    """Id of the cluster's current history. It changes on each reset or restore, which prevents replay across
    histories."""
    service: str
    """The service that is replicated: `redis`, `counter`, or `module:Class`."""
    replicas: tuple[Member, ...]
    clients: tuple[ClientEntry, ...]
    settings: Settings = Settings()
    restored: bool = False
    """Whether this incarnation was restored from a backup. If so, even a new replica without storage lacks state."""
    state_format: Annotated[int, Meta(ge=1)] = STATE_FORMAT
    """The format of the replicated state with which this incarnation begins. An administrator can raise it later."""
    format: int = FORMAT
    chain: tuple[bytes, ...] = ()
    """The signed reconfigurations leading to this one, oldest first. Peers with an older configuration catch up from
    them."""
    approvals: ApprovalCount = 1
    """Initial number of administrators who must approve a change."""
    has_dealer: bool = True
    """Whether a trusted dealer (`quorate init`) made the first keys and the CA. False after `quorate found`."""
    beginning: Beginning | None = None
    endorsements: dict[HexKey, Annotated[str, Meta(pattern=r"^[0-9a-f]{128}\Z")]] = {}
    """Signatures, by public key, with which replicas of the backup's cluster endorse this one as its successor."""
    founded_with: bytes = b""
    """The founding replicas and settings as JSON; empty until the first reconfiguration.

    They are kept for verifying the endorsements and the founding fingerprint.
    """
    class_version: Annotated[str, Meta(pattern=r"^([0-9a-f]{16})?\Z")] = ""
    """The version of the replicated classes that the founders agreed on, or empty."""

    def __post_init__(self) -> None:
        if not 1 <= self.format <= NEWEST_FORMAT:
            raise ConfigurationError(
                f"the configuration has format {self.format}; this version of Quorate reads formats 1 to "
                f"{NEWEST_FORMAT}: use the version that wrote it"
            )
        if self.state_format > STATE_FORMAT:
            raise ConfigurationError(
                f"the cluster's state has format {self.state_format}; this version of Quorate reads formats 1 to "
                f"{STATE_FORMAT}: use the version that made the cluster"
            )
        if not 1 <= len(self.replicas) <= REPLICAS_MAX:
            raise ConfigurationError(f"a cluster has 1 to {REPLICAS_MAX} replicas, not {len(self.replicas)}")
        keys = [member.public_key for member in self.replicas] + [client.public_key for client in self.clients]
        if len(set(keys)) != len(keys):
            raise ConfigurationError("two members share a public key; give every replica and client a key of its own")
        table = encode_access(tuple(map(AccessRow, self.grants())))
        if len(self.clients) > CLIENTS_MAX or len(table) > ACCESS_BYTES_MAX:
            raise ConfigurationError(f"there are up to {CLIENTS_MAX} clients, their rows with {ACCESS_BYTES_MAX} bytes")
        check_settings(self.settings)
        if self.chain:
            self._check_chain()
        if self.approvals > 1 and self.state_format < features.APPROVALS:
            raise ConfigurationError("approvals need state format 3")

    def _check_chain(self) -> None:
        try:
            membership = self.membership
        except MalformedMessage:
            membership = None
        if membership is None or [one.public_key for one in membership.replicas] != self._keys():
            raise ConfigurationError(
                "its chain is damaged, or names other replicas: copy the file from another member. "
                "`quorate member` changes the replicas"
            )

    def _keys(self) -> list[str]:
        return [member.public_key for member in self.replicas]

    @property
    def transition(self) -> Transition | None:
        """The reconfiguration that produced this configuration, or None for the first of an incarnation."""
        return decode_members(self.chain[-1], Transition) if self.chain else None

    @property
    def membership(self) -> Membership | None:
        """The replicas and settings ordered by the last reconfiguration, or None if there was none."""
        return None if (transition := self.transition) is None else decode_members(transition.membership, Membership)

    @property
    def number(self) -> int:
        """The configuration number: the count of reconfigurations so far."""
        return _number_after(self.chain[-1]) if self.chain else 0

    @property
    def border(self) -> int:
        """The last sequence number of the previous configuration, or 0 if there is none."""
        return 0 if (transition := self.transition) is None else transition.border

    @property
    def first_checkpoint(self) -> tuple[int, bytes]:
        """The checkpoint from which this configuration starts, as (sequence number, digest), or `(0, b"")` if none.

        It needs no certificate, because the configuration itself records it.
        """
        if (transition := self.transition) is not None:
            return transition.border, transition.checkpoint
        beginning = self.beginning
        return (0, b"") if beginning is None else (beginning.sequence_number, bytes.fromhex(beginning.digest))

    def anew(self, incarnation: str, restored: bool) -> ClusterConfiguration:
        """Return a configuration with the same members and settings, a new incarnation and no chain."""
        return structs.replace(
            self,
            incarnation=incarnation,
            restored=restored,
            chain=(),
            beginning=None,
            endorsements={},
            founded_with=b"",
            class_version=self.class_version if restored else "",
        )

    @property
    def first_view(self) -> int:
        """The view in which this configuration starts."""
        return 0 if (membership := self.membership) is None else membership.view

    def id_of(self, public_key: bytes) -> int:
        """The id of the replica with this key; n if it is no member."""
        return [*self._keys(), public_key.hex()].index(public_key.hex())

    def has_admitted(self, public_key: bytes) -> bool:
        """Whether *public_key* was a replica's after any of the reconfigurations in `chain`."""
        return any(public_key in membership.public_keys() for membership in self.memberships())

    def memberships(self) -> list[Membership]:
        """Return the memberships in the chain, oldest first."""
        return [decode_members(decode_members(one, Transition).membership, Membership) for one in self.chain]

    def former_replicas(self) -> list[Member]:
        """Return the removed replicas that this configuration still has a record of, oldest first."""
        groups, keys = [(self.first() or self).replicas, *(one.replicas for one in self.memberships())], self._keys()
        return list(dict.fromkeys(member for group in groups for member in group if member.public_key not in keys))

    def first(self) -> ClusterConfiguration | None:
        """Return the initial configuration, unverified, or None if the file does not record it."""
        if not self.chain:
            return self
        try:
            replicas, settings = json.decode(self.founded_with, type=tuple[tuple[Member, ...], Settings])
            first = structs.replace(self, replicas=replicas, settings=settings, chain=(), founded_with=b"")
            first.__post_init__()
        except (DecodeError, UnicodeDecodeError, ConfigurationError):
            return None
        return first

    def name_of(self, replica_id: int) -> str:
        """The name of a replica, which is that of its folder too."""
        return self.replicas[replica_id].name or f"replica-{replica_id}"

    def label_of(self, replica_id: int) -> str:
        """Name a replica in a message: by its id, and in a founded cluster also by its member's name."""
        return f"replica {replica_id}" + ("" if self.has_dealer else f" ({self.name_of(replica_id)})")

    def after(self, transition: Transition) -> ClusterConfiguration:
        """Return the configuration that results from *transition*, which the caller has verified (`auth.chain`)."""
        membership = decode_members(transition.membership, Membership)
        kept = {name: getattr(self.settings, name) for name in NEVER_LIVE}
        chain = [*self.chain, encode_members(transition)]
        while sum(map(len, chain)) > CHAIN_BYTES_MAX:
            del chain[0]
        settings = structs.replace(settings_in(membership), **kept)
        known = {member.public_key: member for member in self.replicas}
        replicas = tuple(
            new if at in membership.moved else structs.replace(known.get(new.public_key, new), name=new.name)
            for at, new in enumerate(membership.replicas)
        )
        first = self.founded_with or (
            b"" if self.chain else json.encode((self.replicas, shared_settings(self.settings)))
        )
        return structs.replace(
            self, format=NEWEST_FORMAT, replicas=replicas, settings=settings, chain=tuple(chain), founded_with=first
        )

    @property
    def replica_count(self) -> int:
        """The number of replicas, n."""
        return len(self.replicas)

    def grants(self) -> tuple[Grant, ...]:
        """The initial entries of the access table."""
        return tuple(client.grant() for client in self.clients)

    def member_keys(self) -> frozenset[bytes]:
        """The replicas' public keys."""
        return frozenset(bytes.fromhex(member.public_key) for member in self.replicas)

    def as_json(self) -> bytes:
        """Encode the configuration for a backup. Fields that older versions lack are left out while they have their
        defaults."""
        fields = structs.asdict(self) | {"settings": stated_settings(self.settings)}
        fields["clients"] = [client.stated() for client in self.clients]
        del fields["endorsements"], fields["founded_with"]
        newer = {"chain": (), "approvals": 1, "has_dealer": True, "beginning": None, "class_version": ""}
        return json.encode({name: value for name, value in fields.items() if (name, value) not in newer.items()})

    def domain(self) -> bytes:
        """Return the domain separator of request signatures: cluster id and incarnation. It is the same in every
        configuration, so requests stay valid."""
        return bytes.fromhex(self.cluster_id) + bytes.fromhex(self.incarnation)

    def voting_domain(self) -> bytes:
        """MEMBER-5: return the domain separator of session keys and replica signatures. It differs per configuration,
        so votes do not carry over, and nobody can sign for a configuration before its initial state is known."""
        return self.domain() + (b"" if (transition := self.transition) is None else transition.digest())

    def identity(self) -> bytes:
        """Return the digest that identifies this configuration. The next one records it as its predecessor."""
        keys = bytes.fromhex("".join(self._keys()))
        return sha256(b"quorate members" + sha256(self.voting_domain()).digest() + keys).digest()


@lru_cache(maxsize=16)
def _number_after(transition: bytes) -> int:
    """Return the configuration number in an encoded transition. Cached, because the simulator needs it for each
    message."""
    return decode_members(decode_members(transition, Transition).membership, Membership).number
