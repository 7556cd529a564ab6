"""Follows the chain of configurations (MEMBER-7). It needs public keys alone. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress

from quorate.auth.keys import PublicKey
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, MalformedMessage
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.members import Membership, Transition, decode_members
from quorate.messages.protocol import NewConfiguration


def follow(
    configuration: ClusterConfiguration, chain: Iterable[bytes], epoch_of: Callable[[int], int] = lambda replica: 0
) -> ClusterConfiguration:
    """MEMBER-7: the latest configuration that these transitions prove, from a known one on. Anybody may have sent them.

    Each has to name the one before, and a quorum of that one has to have signed it. A replica knows the recovery epochs
    of its own configuration: what was signed before a recovery does not count (EPOCH-1)."""
    with suppress(MalformedMessage, ConfigurationError):
        for encoded in chain:
            transition = decode_members(encoded, Transition)
            membership = decode_members(transition.membership, Membership)
            if membership.number <= configuration.number:
                continue
            if (membership.number, membership.previous) != (configuration.number + 1, configuration.identity()):
                break
            if not _is_certified(configuration, transition, epoch_of):
                break
            configuration, epoch_of = configuration.after(transition), lambda replica: 0
    return configuration


def is_handed_over(configuration: ClusterConfiguration, informed: Collection[int]) -> bool:
    """MEMBER-12: whether a replica that has left may end, as these members say that they have the transition. Among a
    quorum are correct ones, and they hand it to all others."""
    return len(informed) >= quorums_of(configuration.replica_count).quorum


def _is_certified(configuration: ClusterConfiguration, transition: Transition, epoch_of: Callable[[int], int]) -> bool:
    digest, domain, signers = transition.digest(), configuration.voting_domain(), set[int]()
    for frame in transition.certificate:
        envelope = decode_envelope(frame)
        message = decode(envelope.payload)
        if not isinstance(message, NewConfiguration) or message.replica >= configuration.replica_count:
            return False
        if message.digest != digest or message.replica in signers or message.epoch < epoch_of(message.replica):
            return False
        if envelope.attachments or len(frame) > len(envelope.payload) + 2 * len(envelope.authentication):
            return False  # the chain is kept and passed on, so nobody may inflate it
        key = PublicKey(bytes.fromhex(configuration.replicas[message.replica].public_key))
        if not key.verify(domain + envelope.payload, envelope.authentication):
            return False
        signers.add(message.replica)
    return len(signers) >= quorums_of(configuration.replica_count).quorum
