"""A Byzantine client: an honest session whose output is rewritten by strategies."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, ClassVar

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.session import SendRequest
from quorate.config import ClusterConfiguration
from quorate.errors import MalformedMessage
from quorate.lab.adversary.traitor import Conspiracy
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import Request

if TYPE_CHECKING:
    from random import Random


class LiarTools:
    """The context of a Byzantine client's strategies: keys, replica ids, random generator and accomplices."""

    def __init__(
        self,
        authenticator: ClientAuthenticator,
        configuration: ClusterConfiguration,
        random: Random,
        conspiracy: Conspiracy,
    ) -> None:
        self.authenticator = authenticator
        self.random = random
        self.conspiracy = conspiracy
        self.replica_keys = tuple(bytes.fromhex(member.public_key) for member in configuration.replicas)
        self.replicas = tuple(range(configuration.replica_count))
        conspiracy.clients[authenticator.client_id] = authenticator

    def some_replicas(self) -> tuple[int, ...]:
        """Return a random, non-empty subset of the replica ids."""
        return tuple(self.random.sample(self.replicas, self.random.randint(1, len(self.replicas))))


class LiarStrategy:
    """Base class for the strategies of Byzantine clients."""

    row: ClassVar[str]
    """The strategy's attack catalogue row, such as C1."""

    def __init__(self, tools: LiarTools) -> None:
        self.tools = tools

    def sends(self, sent: SendRequest, now: int) -> Sequence[SendRequest]:
        """Return the frames to send instead of this request."""
        raise NotImplementedError


class Liar:
    """A Byzantine client's pipeline of strategies."""

    def __init__(self, strategies: Sequence[LiarStrategy]) -> None:
        self._strategies = strategies

    def rewrite(self, request: SendRequest, now: int) -> list[SendRequest]:
        """Pass a correct request through all strategies, and return the frames to send."""
        sent = [request]
        for strategy in self._strategies:
            sent = [said for one in sent for said in strategy.sends(one, now)]
        return sent


def request_of(frame: bytes) -> Request | None:
    """Decode a frame's request, or return None if another strategy corrupted it."""
    try:
        message = decode(decode_envelope(frame).payload)
    except MalformedMessage:
        return None
    return message if isinstance(message, Request) else None
