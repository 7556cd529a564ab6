"""The participants of a Twins run: unmodified replicas, and clients."""

from __future__ import annotations

from functools import cache
from typing import Final, NamedTuple

from quorate.auth.authenticator import ClientAuthenticator, ReplicaAuthenticator
from quorate.config import ClientEntry, ClusterConfiguration, Member, Settings
from quorate.core.effects import Effect
from quorate.core.ports import Opened
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.lab.sim.clock import WALL_START
from quorate.lab.sim.cluster import key_pair
from quorate.lab.sim.register import RegisterService
from quorate.lab.sim.rules import Rules
from quorate.lab.sim.signature_cache import CachingAuthenticator
from quorate.lab.twins.judge import Content
from quorate.lab.twins.scenario import Authentication
from quorate.messages.protocol import Request

CLIENTS: Final = 2
"""Number of clients: one per side of a partition."""
LOG: Final = b"log"
"""All operations append to this one register, so each result shows everything that was executed before it."""


class Members(NamedTuple):
    """The keys and the configuration of a group. They hold no state, so all runs use the same ones."""

    configuration: ClusterConfiguration
    replicas: tuple[CachingAuthenticator, ...]
    clients: tuple[ClientAuthenticator, ...]


@cache
def members_of(replicas: int, authentication: Authentication) -> Members:
    """Return the configuration and authenticators for a group of this size."""
    settings = Settings(
        checkpoint_interval=4,
        request_authentication=authentication,
        replica_authentication=authentication,
        view_change_timeout_ms=20,
        view_change_timeout_max_ms=80,
        status_interval_ms=20,
        digest_replies=False,
    )
    replica_keys = [key_pair("replica", at) for at in range(replicas)]
    client_keys = [key_pair("client", at) for at in range(CLIENTS)]
    configuration = ClusterConfiguration(
        cluster_id="51" * 16,
        incarnation="0b" * 16,
        service="register",
        replicas=tuple(Member(f"replica-{at}", 1 + at, pair.public_key.hex()) for at, pair in enumerate(replica_keys)),
        clients=tuple(ClientEntry(f"client-{at}", pair.public_key.hex()) for at, pair in enumerate(client_keys)),
        settings=settings,
    )
    known: dict[bytes, Opened] = {}
    return Members(
        configuration,
        tuple(
            CachingAuthenticator(ReplicaAuthenticator(at, pair, configuration), known)
            for at, pair in enumerate(replica_keys)
        ),
        tuple(ClientAuthenticator(pair, configuration) for pair in client_keys),
    )


class Process:
    """One copy of a replica: an unmodified core with its own state."""

    def __init__(self, address: int, identity: int, members: Members, rules: Rules) -> None:
        self.address: Final = address
        self.identity: Final = identity
        self.service = RegisterService()
        self.authenticator: Final = members.replicas[identity]
        self._rules = rules
        self.replica = rules.start(members.configuration, self.service, self.authenticator)
        self.inbox: list[bytes] = []
        self.turn_at: int | None = None
        self.alarm: int | None = None
        self.has_stopped = False

    @property
    def log(self) -> bytes:
        """The register that all operations append to."""
        return self.service.value(LOG)

    def take_turn(self, now: int) -> list[Effect]:
        """Handle all queued frames, and return the effects. Frames that fail authentication are ignored."""
        inbox, self.inbox = self.inbox, []
        wall = WALL_START + now
        for frame in inbox:
            try:
                opened = self.authenticator.open(frame)
            except (AuthenticationFailed, MalformedMessage):
                continue
            self.replica.receive(opened, now, wall)
        effects = self.replica.settle(now, wall)
        self._rules.see_turn(self.replica, effects)
        return effects


class Client:
    """A correct client. It repeats its request until f + 1 replicas agree on the reply, and signs it from the second
    time on (REQ-3)."""

    def __init__(self, name: str, authenticator: ClientAuthenticator) -> None:
        self.name: Final = name
        self.authenticator: Final = authenticator
        self.completed = 0
        self.request: Request | None = Request(authenticator.client_id, 0, 1, ())
        self._is_sent = False
        self._session = 0

    def frame_to_send(self) -> bytes:
        """Return the frame of the pending request, creating a new request if none is pending."""
        if self.request is None:
            timestamp = self.completed
            operation = b"append %s %s%d;" % (LOG, self.name.encode(), timestamp)
            self.request = Request(self.authenticator.client_id, self._session, timestamp, (operation,))
            self._is_sent = False
        frame = self.authenticator.seal(self.request, self._is_sent)
        self._is_sent = True
        return frame

    def believe(self, content: Content) -> None:
        """Accept the reply to the current request. The first reply opens the session."""
        if not self._session and content.results[0] is not None:
            self._session = int.from_bytes(content.results[0], "big")
        self.completed += 1
        self.request = None
