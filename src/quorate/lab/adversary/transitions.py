"""Genuine and forged configuration transitions, built from the signatures that Byzantine replicas hold."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import Final

from msgspec.structs import asdict, replace

from quorate.auth.keys import KeyPair
from quorate.auth.newcomer import authenticator_of
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.messages.members import Membership, Transition, encode_members
from quorate.messages.protocol import NewConfiguration

EPOCHS: Final = (0, 0, 1 << 62)
"""Recovery epochs that Byzantine signers claim: 0, which may be stale, and one too high to be reached."""


class Forger:
    """Builds configuration transitions with the *keys* of one configuration's Byzantine replicas."""

    def __init__(self, configuration: ClusterConfiguration, keys: Sequence[KeyPair], random: Random) -> None:
        self._configuration = configuration
        self._quorum = quorums_of(configuration.replica_count).quorum
        self._signers = [authenticator_of(key, configuration) for key in keys]
        self._random = random
        self.received: dict[int, bytes] = {}
        """The NEW-CONFIGURATIONs of correct replicas, by sender."""

    def assemble(self, transition: Transition) -> ClusterConfiguration | None:
        """Return the genuine next configuration, with as few correct signers as possible, or None without a quorum."""
        frames = (*self._sign(transition), *self.received.values())[: self._quorum]
        return self._after(transition, frames) if len(frames) == self._quorum else None

    def forge(self, transition: Transition) -> ClusterConfiguration:
        """Forge a next configuration whose certificate is too short, repeats a signer, or mixes checkpoints."""
        other = replace(transition, checkpoint=self._random.randbytes(32))
        forgeries = (
            (transition, (*self._sign(transition), *self.received.values())[: self._quorum - 1]),
            (other, (self._sign(other) * self._quorum)[: self._quorum]),
            (other, (*self._sign(other), *self.received.values())),
        )
        return self._after(*self._random.choice(forgeries))

    def invent(self) -> ClusterConfiguration:
        """Forge a next configuration for a change that was never ordered."""
        present = self._configuration
        membership = Membership(present.number + 1, present.identity(), present.replicas, asdict(present.settings), 0)
        return self.forge(Transition(encode_members(membership), present.border + 1, bytes(32)))

    def _sign(self, transition: Transition) -> tuple[bytes, ...]:
        digest, epoch = transition.digest(), self._random.choice(EPOCHS)
        return tuple(signer.seal(NewConfiguration(digest, signer.replica_id, epoch)) for signer in self._signers)

    def _after(self, transition: Transition, certificate: tuple[bytes, ...]) -> ClusterConfiguration:
        return self._configuration.after(replace(transition, certificate=certificate))
