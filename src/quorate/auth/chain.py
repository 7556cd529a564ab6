"""Verification of the configuration chain, and the exit rule for removed replicas. Pure.

Replicas, clients, backups and the simulator all decide with these rules, which need only public keys.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from quorate.auth.keys import PublicKey
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, MalformedMessage
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.members import Membership, Transition, decode_members
from quorate.messages.protocol import FromReplica, NewConfiguration


def follow(configuration: ClusterConfiguration, chain: Iterable[bytes]) -> ClusterConfiguration:
    """Verify the untrusted transitions in *chain* from *configuration* on, and return the last configuration proved.

    MEMBER-7: each transition must name the previous configuration and be signed by a quorum of its replicas. Local
    knowledge, such as recovery epochs, must not affect the result: a replica that accepts a transition stops signing in
    the old configuration, so all replicas must reach the same verdict.
    """
    with suppress(MalformedMessage, ConfigurationError):
        for encoded in chain:
            transition = decode_members(encoded, Transition)
            membership = decode_members(transition.membership, Membership)
            if membership.number <= configuration.number:
                continue
            if (membership.number, membership.previous) != (configuration.number + 1, configuration.identity()):
                break
            if not _is_certified(configuration, transition):
                break
            configuration = configuration.after(transition)
    return configuration


def _is_certified(configuration: ClusterConfiguration, transition: Transition) -> bool:
    digest, signers = transition.digest(), set[int]()
    for frame in transition.certificate:
        envelope = decode_envelope(frame)
        message = decode(envelope.payload)
        if not isinstance(message, NewConfiguration) or message.digest != digest or message.replica in signers:
            return False
        if envelope.attachments or len(frame) > len(envelope.payload) + 2 * len(envelope.authentication):
            return False  # the chain is stored and forwarded, so padding is refused
        if not is_signed_in(configuration, frame):
            return False
        signers.add(message.replica)
    return len(signers) >= quorums_of(configuration.replica_count).quorum


def is_signed_in(configuration: ClusterConfiguration, frame: bytes) -> bool:
    """Whether a member has signed this frame in this configuration (MEMBER-5). Raises MalformedMessage."""
    envelope = decode_envelope(frame)
    message = decode(envelope.payload)
    if not isinstance(message, FromReplica) or message.replica >= configuration.replica_count:
        return False
    key = PublicKey(bytes.fromhex(configuration.replicas[message.replica].public_key))
    return key.verify(configuration.voting_domain() + envelope.payload, envelope.authentication)


def must_leave(public_key: bytes, before: ClusterConfiguration, after: ClusterConfiguration) -> bool:
    """Whether the replica with *public_key* was removed between configurations *before* and *after*.

    This includes a replica that was both added and removed in between.
    """
    was_member = public_key in before.member_keys() or after.has_admitted(public_key)
    return was_member and public_key not in after.member_keys()


class Departure:
    """Tracks when a removed replica may exit, from its handshakes with the members of *configuration*."""

    def __init__(self, configuration: ClusterConfiguration) -> None:
        self._configuration = configuration
        self._has_successor = False
        self.informed: set[int] = set()
        """Ids of the members that have proved their keys in the new configuration."""

    def on_chain(self, chain: Iterable[bytes]) -> None:
        """Record whether a received chain of signed transitions proves a configuration after the tracked one."""
        self._has_successor |= follow(self._configuration, chain).number > self._configuration.number

    @property
    def is_complete(self) -> bool:
        """Whether the removed replica may exit, because a quorum has entered the new configuration (MEMBER-12).

        The evidence is their handshakes, or their signatures on a later transition. The correct replicas among them
        pass the new configuration on to the others.
        """
        return self._has_successor or len(self.informed) >= quorums_of(self._configuration.replica_count).quorum
