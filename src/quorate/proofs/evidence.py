"""Evidence: signed frames that no correct replica signs. Pure.

PROOF-4  A key is accused only if it has signed, in one configuration,
         1. two different VIEW-CHANGEs, or NEW-VIEWs, for one epoch and view;
         2. an impossible VIEW-CHANGE, or a NEW-VIEW that does not follow from its VIEW-CHANGEs; or
         3. two NEW-CONFIGURATIONs with different digests.

No signature covers the settings of a first configuration. So a message counts as wrong only if it is wrong under all
settings. Recovery epochs are not judged, as what is outdated depends on the reader.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Annotated, Final, NamedTuple

from msgspec import Meta, Struct

from quorate.auth.chain import is_signed_in
from quorate.config import ClusterConfiguration
from quorate.core.new_view import compute_new_view, impossibility
from quorate.core.quorum import primary_of, quorums_of
from quorate.errors import InvalidProof, MalformedMessage
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import WINDOW_MAX, Message, NewConfiguration, NewView, ViewChange
from quorate.proofs.files import decode_file, encode_file
from quorate.proofs.trust import Anchor, trust

KIND: Final = "evidence"
FRAME_BYTES_MAX: Final = 4 << 20
"""Maximum size of a frame kept as evidence."""
INNOCENT_CAUSES: Final = (
    "its folder was copied, or put back from a snapshot, and both versions have run",
    'it lost power with durability = "async", or its disk confirmed writes that it then lost',
    "its memory is faulty, or its software has a defect",
)
REMEDY: Final = (
    "ask its operator. Unless an innocent cause is found, treat the key as stolen: `quorate member replace`. Otherwise "
    "end that cause, run `quorate recover FOLDER --clean`, and delete the file from each replica's folder `evidence`. "
    "Evidence is never removed automatically. To clear observations, restart the other replicas in turn"
)


class Offence(StrEnum):
    """The kinds of provable misbehaviour."""

    TWO_VIEW_CHANGES = "two-view-changes"
    TWO_NEW_VIEWS = "two-new-views"
    IMPOSSIBLE_VIEW_CHANGE = "impossible-view-change"
    WRONG_NEW_VIEW = "wrong-new-view"
    TWO_CONFIGURATIONS = "two-configurations"


class Charge(NamedTuple):
    """An offence, and the replica that committed it."""

    offence: Offence
    replica: int
    """The replica's id in the configuration in which it signed."""
    text: str
    """A description that completes the sentence "this key signed ..."."""


class Evidence(NamedTuple):
    """An accusation against a replica, with its proof."""

    configuration: ClusterConfiguration
    charge: Charge
    frames: tuple[bytes, ...]

    @property
    def key(self) -> str:
        """The accused public key. Ids and names may pass to other replicas."""
        return self.configuration.replicas[self.charge.replica].public_key

    @property
    def name(self) -> str:
        """The file stem. It is unique per incarnation, key and offence, so only one of each is kept."""
        return f"{prefix_of(self.configuration)}{self.key[:16]}-{self.charge.offence}"

    def to_bytes(self) -> bytes:
        """Serialize as an evidence file."""
        return encode_file(KIND, self.configuration, _Body(self.frames))


class _Body(Struct, frozen=True):
    frames: Annotated[tuple[Annotated[bytes, Meta(max_length=FRAME_BYTES_MAX)], ...], Meta(min_length=1, max_length=2)]


def prefix_of(configuration: ClusterConfiguration) -> str:
    """Return the prefix of the evidence names of this incarnation."""
    return f"{configuration.incarnation[:8]}-"


def verify(data: bytes, anchor: Anchor) -> Evidence:
    """Verify an evidence file against *anchor*, and return its contents. Raises InvalidProof."""
    signing, body = decode_file(KIND, data, _Body)
    trusted = trust(anchor, signing)
    messages = [message for frame in body.frames if (message := _signed(signing, frame)) is not None]
    if len(messages) < len(body.frames):
        raise InvalidProof("no replica of its configuration has signed one of its messages")
    if (charge := charge_of(signing, messages)) is None:
        raise InvalidProof("a correct replica may have signed its messages")
    # Another first configuration may have the same key beside other members. Its correct NEW-VIEW would look wrong.
    if charge.offence is Offence.WRONG_NEW_VIEW and not signing.chain and not trusted.is_same_incarnation:
        raise InvalidProof(
            "it depends on who the members were: check it with --keys and a cluster.toml of its incarnation"
        )
    return Evidence(signing, charge, body.frames)


def charge_of(configuration: ClusterConfiguration, messages: Sequence[Message]) -> Charge | None:
    """PROOF-4: return the offence that one or two messages prove, or None. The caller must verify their signatures."""
    match messages:
        case [ViewChange() as one] if reason := impossibility(one, WINDOW_MAX, 1):
            text = f"an impossible VIEW-CHANGE for view {one.view}: {reason}"
            return Charge(Offence.IMPOSSIBLE_VIEW_CHANGE, one.replica, text)
        case [NewView() as one] if reason := _fault_of(configuration, one):
            return Charge(Offence.WRONG_NEW_VIEW, one.replica, f"a wrong NEW-VIEW for view {one.view}: {reason}")
        case [ViewChange() as one, ViewChange() as other] if _conflict(one, other):
            return Charge(Offence.TWO_VIEW_CHANGES, one.replica, f"two different VIEW-CHANGEs for view {one.view}")
        case [NewView() as one, NewView() as other] if _conflict(one, other):
            return Charge(Offence.TWO_NEW_VIEWS, one.replica, f"two different NEW-VIEWs for view {one.view}")
        case [NewConfiguration() as one, NewConfiguration() as other]:
            if one.replica == other.replica and one.digest != other.digest:
                return Charge(Offence.TWO_CONFIGURATIONS, one.replica, "two different next configurations")
    return None


def _conflict(one: ViewChange | NewView, other: ViewChange | NewView) -> bool:
    return (one.replica, one.epoch, one.view) == (other.replica, other.epoch, other.view) and one != other


def _signed(configuration: ClusterConfiguration, frame: bytes) -> Message | None:
    try:
        return decode(decode_envelope(frame).payload) if is_signed_in(configuration, frame) else None
    except MalformedMessage:
        return None


def _fault_of(configuration: ClusterConfiguration, message: NewView) -> str | None:
    quorums = quorums_of(configuration.replica_count)
    if message.replica != primary_of(message.view, quorums.replica_count):
        return "it is not that view's primary"
    inner: dict[int, ViewChange] = {}
    for frame in message.view_changes:
        one = _signed(configuration, frame)
        if not isinstance(one, ViewChange) or one.view != message.view or one.replica in inner:
            return "its VIEW-CHANGEs are not signed by distinct replicas for that view"
        if impossibility(one, WINDOW_MAX, 1):
            return "one of its VIEW-CHANGEs is impossible"
        inner[one.replica] = one
    if len(inner) < quorums.quorum:
        return "it lacks a quorum of VIEW-CHANGEs"
    window = max(len(message.chosen), *map(_reach_of, inner.values()))
    for keeps_claimed_nulls in (False, True):
        choice = compute_new_view(list(inner.values()), quorums, window, keeps_claimed_nulls)
        if choice == (message.checkpoint, message.chosen):
            return None
    return "its choice does not follow from its VIEW-CHANGEs"


def _reach_of(message: ViewChange) -> int:
    """Return the smallest window size that fits a VIEW-CHANGE.

    The smallest window that fits a correct NEW-VIEW gives the same choice as the true one, because all sequence numbers
    between the two were null requests, which the choice omits.
    """
    numbers = [claim.sequence_number for claim in message.prepared]
    numbers += [claim.sequence_number for claim in message.pre_prepared]
    return max(numbers, default=message.low_watermark) - message.low_watermark
