"""The links of a client, one to each replica."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable
from contextlib import suppress
from copy import copy
from functools import partial
from typing import Final

from quorate.auth.authenticator import ClientAuthenticator
from quorate.auth.chain import follow
from quorate.auth.keys import KeyPair
from quorate.client.silence import Reach
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import AuthenticationFailed, ClusterReplaced, PermissionDenied, RequestRefused
from quorate.host.manual import MANUAL
from quorate.messages.protocol import Inspect
from quorate.messages.reasons import CERTIFICATE_CODES, Code
from quorate.net.handshake import CLIENT_KEY_SHARE, NO_KEY_SHARE, OUTDATED
from quorate.net.links import Dialer, Identity, Link, LinkHandler, LinkLimits
from quorate.net.switchboard import Switchboard, switchboard_if_compiled
from quorate.net.tls import Credentials

_REDIAL_SECONDS: Final = 0.25
"""How often to dial while a caller waits for a connection. With backoff, its timeout could end before the next try."""
_REMEDIES: Final = {
    Code.OTHER_CLUSTER: (
        "this client's cluster.toml is of another cluster, or older than the cluster's last new start: "
        "copy it from a replica's folder, all members have the same, and restart this client or gateway"
    ),
    Code.OTHER_VERSION: (
        "this client's cluster.toml has another format than the replicas': copy it from a replica's folder, all "
        "members have the same"
    ),
    Code.OUTDATED_PEER: "the cluster has state format 7: install Quorate 0.7 or later at that replica",
    Code.OWN_KEY_REFUSED: (
        "the replicas do not know this client's key, or it was revoked: an administrator lets clients in with "
        "`quorate client add`"
    ),
    Code.TOO_MANY_CONNECTIONS: (
        "close other connections of this key, use another key, or raise sessions_per_client with `quorate settings`"
    ),
    Code.TOO_MANY_FILES: "raise the replicas' hard limit of open files (`ulimit -Hn`, LimitNOFILE), and restart them",
    Code.OTHER_TRANSPORT: (
        "one side's cluster.toml says transport = \"tls\" and the other's does not: all members have the same file; "
        "copy it to whoever has another, and start that one again"
    ),
    Code.OTHER_CONFIGURATION: (
        "a replica that does not follow a change may have a disk that refuses writes, which its log says; a client "
        "that does not needs `quorate join` with a member's cluster.toml"
    ),
    **dict.fromkeys(
        CERTIFICATE_CODES,
        f"`quorate init DIR --renew-certificates` makes new ones; see {MANUAL}/operations/security.md",
    ),
}
"""Suggested remedies for permanent refusals."""
_BUSY: Final = "a silent replica may be suspended, or busy with a long call: wait, or read its log"
_ODD_REPLICA: Final = (
    "more replicas accept this client's cluster.toml than refuse it, so a replica that refuses it probably runs from "
    "an old folder: after a restore give it the folder that `quorate restore` made, otherwise the others' cluster.toml"
)
_REFUSALS: Final = {
    Code.OWN_KEY_REFUSED: PermissionDenied(_REMEDIES[Code.OWN_KEY_REFUSED]),
    Code.OTHER_CLUSTER: ClusterReplaced(
        "the cluster was restored or replaced, and the outcome of calls in progress is unknown; "
        + _REMEDIES[Code.OTHER_CLUSTER]
    ),
}
"""Calls fail with a copy of these errors while a quorum refuses the client."""
_KEY_BYTES: Final = 32


class _Present:
    """A link handler that forwards events only while its configuration is current."""

    def __init__(self, handler: LinkHandler, is_present: Callable[[], bool]) -> None:
        self._handler = handler
        self._is_present = is_present

    def link_opened(self, link: Link) -> None:
        if self._is_present():
            self._handler.link_opened(link)

    def frames_received(self, link: Link, frames: list[bytes]) -> None:
        if self._is_present():
            self._handler.frames_received(link, frames)

    def link_closed(self, link: Link, reason: str) -> None:
        if self._is_present():
            self._handler.link_closed(link, reason)


class Replicas:
    """Connects to all replicas, and keeps the links open. Made inside a running event loop."""

    def __init__(
        self,
        key_pair: KeyPair,
        configuration: ClusterConfiguration,
        authenticator: ClientAuthenticator,
        limits: LinkLimits,
        on_frames: Callable[[list[bytes]], None],
        on_change: Callable[[int], None],
        credentials: Credentials | None = None,
        on_refusal: Callable[[RequestRefused | None], None] = lambda error: None,
        on_moved: Callable[[ClusterConfiguration], None] = lambda configuration: None,
    ) -> None:
        """Start connecting to the replicas of *configuration*.

        *authenticator* holds a replica's session key only while the link that negotiated it is open (KEY-5). Otherwise
        a stolen old key could be used to impersonate that replica over another link.

        *on_refusal* is called with an error once a quorum refuses this client, and with None when that ends. Fewer
        refusals are ignored, as those replicas may not know yet that the client was added. With a quorum, too few
        replicas remain for a trusted answer.

        *on_moved* is called with each newer configuration, and must call `connect`.
        """
        self.counters: Final[dict[str, int]] = {}
        """Connection event counts, by reason."""
        self._on_frames = on_frames
        self._on_change = on_change
        self._on_refusal = on_refusal
        self._authenticator = authenticator
        self._on_moved = on_moved
        self._made_of = (key_pair, limits, credentials)
        self._opened = asyncio.Event()
        self._identity: Identity | None = None
        self._dialers: list[Dialer] = []
        self._closing: list[Dialer] = []
        """The previous configuration's dialers."""
        self._refusing: dict[int, Code] = {}
        """Each replica's reason for refusing this client since it was last connected."""
        self.switchboard: Switchboard | None = None
        """The native link manager, if in use."""
        self.connect(configuration)

    def connect(self, configuration: ClusterConfiguration) -> None:
        """Connect to the replicas of a configuration. Events from earlier links are ignored."""
        key_pair, limits, credentials = self._made_of
        self.close()
        self._closing, self.configuration = self._dialers, configuration
        if self.switchboard is not None:
            self.switchboard.disown()
        self.switchboard = switchboard_if_compiled()
        self._forget_keys(*range(configuration.replica_count))
        self._refusing.clear()
        self._enough = quorums_of(configuration.replica_count).quorum
        identity = Identity(key_pair, configuration, half=CLIENT_KEY_SHARE, on_chain=self._hear_of)
        identity.refuses_outdated |= self._identity is not None and self._identity.refuses_outdated
        self._identity = identity
        self._dialers = [
            Dialer(
                identity,
                member.host,
                member.port,
                bytes.fromhex(member.public_key),
                _Present(self, lambda: self.configuration is configuration),
                limits,
                self.counters,
                credentials=credentials,
                tell=partial(self._refused, replica_id),
                switchboard=self.switchboard,
                ping=partial(self._ping, replica_id),
            )
            for replica_id, member in enumerate(configuration.replicas)
        ]

    def _ping(self, replica_id: int) -> bytes:
        """Build a keep-alive frame. It is an INSPECT, which a replica answers even while it cannot order requests."""
        return self._authenticator.seal_question(Inspect(self._authenticator.client_id, 0), replica_id)

    def _hear_of(self, chain: tuple[bytes, ...]) -> None:
        asyncio.get_running_loop().call_soon(self._follow, chain)  # not inside the handshake, which a move closes

    def _follow(self, chain: tuple[bytes, ...]) -> None:
        """Switch to the latest valid configuration in *chain* (MEMBER-7). This happens even while a quorum of the old
        one is connected, as more than f former members may be faulty.
        """
        if (latest := follow(self.configuration, chain)) is not self.configuration:
            self._on_moved(latest)

    @property
    def connected(self) -> list[int]:
        """The replicas to which a link is open."""
        return [replica_id for replica_id, dialer in enumerate(self._dialers) if dialer.link is not None]

    def progress(self) -> list[int]:
        """Return a counter per replica that changes while its link transfers a large frame, and is 0 otherwise."""
        return [0 if dialer.link is None else dialer.link.progress for dialer in self._dialers]

    def round_trips(self) -> list[float | None]:
        """Return TCP's shortest round trip to each replica in seconds, or None where that is unknown."""
        return [None if dialer.link is None else dialer.link.round_trip for dialer in self._dialers]

    def received(self, replica_id: int) -> int:
        """Bytes received on the current link to a replica."""
        link = self._dialers[replica_id].link if replica_id < len(self._dialers) else None
        return 0 if link is None else link.bytes_received

    def send(self, replica_id: int, frame: bytes) -> bool:
        """Send a frame to one replica. Returns False if it was dropped."""
        # A client seldom sends more in one turn. A caller may know an id from an earlier configuration.
        return replica_id < len(self._dialers) and self._dialers[replica_id].send(frame, at_once=True)

    def describe(self, replica_id: int) -> str:
        """Where a replica is, and why it cannot be reached."""
        if replica_id >= len(self._dialers):
            return f"replica {replica_id}, which has left"
        dialer = self._dialers[replica_id]
        return f"replica {replica_id} at {dialer.address}" + ("" if dialer.link is not None else f": {dialer.failure}")

    def describe_unreachable(self) -> str:
        """The replicas that cannot be reached, and why; empty if there are none."""
        missing = [self.describe(replica) for replica, dialer in enumerate(self._dialers) if dialer.link is None]
        return "; ".join(missing)

    def remedy(self, *replica_ids: int) -> str:
        """What to do if replicas refuse this client or keep it waiting; empty if none does."""
        codes = [self.failure_code(replica_id) for replica_id in range(len(self._dialers))]
        asked = [self.failure_code(replica_id) for replica_id in replica_ids] or codes
        if Code.OTHER_CLUSTER in asked and len(self.connected) > codes.count(Code.OTHER_CLUSTER):
            return _ODD_REPLICA
        missing = len(replica_ids) or self._enough - len(self.connected)
        otherwise = _BUSY if 0 < missing <= asked.count(Code.HANDSHAKE_SILENT) else ""
        return next((remedy for code, remedy in _REMEDIES.items() if code in asked), otherwise)

    def reach(self, is_throttled: bool) -> Reach:
        """How many replicas are connected and needed, and why the others are not."""
        quorums = quorums_of(self.configuration.replica_count)
        needed = quorums.quorum if self.configuration.settings.read_only_path else quorums.weak
        failures = self.describe_unreachable()
        return Reach(len(self.connected), quorums.replica_count, needed, failures, self.remedy(), is_throttled)

    def refusal(self) -> RequestRefused | None:
        """Return the error with which a quorum refuses this client, or None if no quorum does."""
        codes = list(self._refusing.values())
        return next((copy(error) for code, error in _REFUSALS.items() if codes.count(code) >= self._enough), None)

    def failure_code(self, replica_id: int) -> Code:
        """Why there is no link to a replica. `OTHER` if there is one, or the replica has left."""
        is_down = replica_id < len(self._dialers) and self._dialers[replica_id].link is None
        return self._dialers[replica_id].reason.code if is_down else Code.OTHER

    def may_get_clear_link(self, replica_id: int) -> bool:
        """Whether the link to a replica is one of 0.6, or is down and could be replaced by one."""
        link = self._dialers[replica_id].link
        is_allowed = self._identity is not None and not self._identity.refuses_outdated
        return is_allowed and (link is None or link.peer.is_outdated)

    def refuse_clear_links(self) -> None:
        """Refuse replicas of 0.6 from now on, and close the links to them."""
        assert self._identity is not None
        self._identity.refuses_outdated = True
        for dialer in self._dialers:
            if dialer.link is not None and dialer.link.peer.is_outdated:
                dialer.link.abort(OUTDATED)

    async def until(self, holds: Callable[[list[int]], bool]) -> None:
        """Wait until *holds* is true of the connected replicas."""
        while not holds(self.connected):
            self._opened.clear()
            try:
                async with asyncio.timeout(_REDIAL_SECONDS):
                    await self._opened.wait()
            except TimeoutError:
                for dialer in self._dialers:
                    dialer.redial()

    def close(self) -> None:
        """Close all links."""
        for dialer in self._dialers:
            dialer.close()

    async def wait_closed(self) -> None:
        """Wait until, after `close`, all links are gone."""
        for dialer in (*self._dialers, *self._closing):
            await dialer.wait_closed()

    # --------------------------------------------------------------------------------------- as the handler

    def link_opened(self, link: Link) -> None:
        """Install a newly connected replica's session key, and notify the client."""
        if link.peer.replica_id in self._refusing:
            del self._refusing[link.peer.replica_id]
            self._on_refusal(self.refusal())
        if link.peer.replica_id is not None:
            with suppress(AuthenticationFailed):  # a faulty replica: its messages will fail authentication
                self._authenticator.learn(
                    link.peer.replica_id, None if link.peer.half == NO_KEY_SHARE else link.peer.half
                )
        if self._identity is not None and self._identity.refuses_outdated:
            self.refuse_clear_links()
        self._opened.set()
        self._changed(link)

    def frames_received(self, link: Link, frames: list[bytes]) -> None:
        """Forward a replica's frames to the client, which authenticates each one."""
        self._on_frames(frames)

    def link_closed(self, link: Link, reason: str) -> None:
        """Discard a disconnected replica's session key, and notify the client."""
        if link.peer.replica_id is not None:
            self._forget_keys(link.peer.replica_id)
        self._changed(link)

    def _forget_keys(self, *replica_ids: int) -> None:
        for replica_id in replica_ids:
            self._authenticator.forget(replica_id, secrets.token_bytes(_KEY_BYTES))

    def _refused(self, replica_id: int, address: str, reason: str) -> None:
        """Record a refused handshake. It is unsigned, so it proves nothing about requests already sent."""
        code = self.failure_code(replica_id)
        if code in _REFUSALS and self._refusing.get(replica_id) is not code:
            self._refusing[replica_id] = code
            self._on_refusal(self.refusal())

    def _changed(self, link: Link) -> None:
        if link.peer.replica_id is not None:
            self._on_change(link.peer.replica_id)
