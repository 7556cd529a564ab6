"""Encrypted, mutually authenticated links over TCP. `listen` accepts peers, and a `Dialer` connects to one.

Between two replicas the one with the higher id connects. Clients connect to all replicas. What happens is counted by
reason, for `quorate status`: garbage, unknown keys, floods, and frames that are too large.
"""

from __future__ import annotations

import asyncio
import os
import random
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from errno import EADDRINUSE
from socket import gaierror
from typing import Final

from quorate.errors import ConfigurationError
from quorate.messages.reasons import Code, Reason
from quorate.net.addresses import addresses_of, host_name
from quorate.net.cipher import LinkKeys
from quorate.net.connection import (
    CLOSED_HERE,
    CLOSED_THERE,
    FRAME_TOO_LARGE,
    FrameBytesMax,
    Link,
    LinkCounters,
    LinkHandler,
    StreamLink,
)
from quorate.net.framing import client_frame_bytes_max_of, frame_bytes_max_of
from quorate.net.greeting import HandshakeProtocol
from quorate.net.handshake import Hello, Identity, Peer, Refusal, Role
from quorate.net.limits import LinkLimits, Meter, Rate
from quorate.net.probe import probe
from quorate.net.switchboard import Switchboard, switchboard_if_compiled
from quorate.net.tls import Credentials
from quorate.net.watchdog import CHECKS, SILENT, Watchdog
from quorate.text.address import Address

__all__ = [
    "CLOSED_HERE",
    "CLOSED_THERE",
    "FRAME_TOO_LARGE",
    "LINKS_OPENED",
    "REPLACED",
    "Dialer",
    "Identity",
    "Link",
    "LinkCounters",
    "LinkHandler",
    "LinkLimits",
    "Listener",
    "Peer",
    "Rate",
    "listen",
]

LINKS_OPENED: Final = "links opened"
REPLACED: Final = "replaced by a newer link of the same peer"
UNREAD: Final = "its key has too many unread replies"
_BUFFER_CHECK_SECONDS: Final = 0.5
_COUNTERS_MAX: Final = 64
_BACKLOG: Final = 2048
_OTHERS: Final = "others"
_RECONNECT_SECONDS: Final = 0.05
_RECONNECT_SECONDS_MAX: Final = 2.0
_OTHER_ADDRESS_SECONDS: Final = 1.0
"""Connect timeout for an address that has not worked before, if there is an alternative. It is short because `quorate
status` waits only two seconds, and a member reached before is more likely restarting than moved."""
_STEADY_SECONDS: Final = 1.0
"""Lifetime after which a link counts as successful, which resets the reconnection backoff."""
_DUPLICATE_LINKS: Final = 3
_DUPLICATE_SECONDS: Final = 10.0
"""A replica whose open link is replaced so often in this time runs twice. A single process gives up an open link only
after `LinkLimits.silence_seconds`, while two take it from each other with every reconnection."""
_NOT_REACHED: Final = Reason("no answer yet")
_LIMITS: Final = LinkLimits()
Tell = Callable[[str, str], None]
"""Called with the peer's address and the reason when either side refuses a handshake."""


def _tell_nobody(peer: str, reason: str) -> None:
    pass


def _count(counters: dict[str, int], reason: str) -> None:
    if reason not in counters and len(counters) >= _COUNTERS_MAX:
        reason = _OTHERS
    counters[reason] = counters.get(reason, 0) + 1


def _why(error: Exception) -> str:
    """Describe an error with the operating system's message, as those of event loops differ."""
    if isinstance(error, OSError) and not isinstance(error, gaierror) and error.errno:
        return os.strerror(error.errno)
    return getattr(error, "strerror", None) or str(error)


_JITTER: Final = random.SystemRandom()
"""A private generator, since the program may have seeded the global one."""


class _Opener:
    """Creates the links of one listener or dialer, and holds their shared settings."""

    def __init__(
        self,
        identity: Identity,
        handler: LinkHandler,
        limits: LinkLimits,
        credentials: Credentials | None = None,
        tell: Tell = _tell_nobody,
        switchboard: Switchboard | None = None,
    ) -> None:
        own = identity.peer(identity.public_key)
        if own is None:
            raise ConfigurationError(
                f"the key {identity.public_key.hex()[:8]}… is not in the cluster's configuration: "
                "use the folder that `quorate init` made for this member"
            )
        if credentials is None and identity.configuration.settings.transport == "tls":
            raise ConfigurationError(
                "the cluster's transport is tls, and no certificate was given: open the member by its folder"
            )
        self._credentials = credentials
        self._switchboard = switchboard or switchboard_if_compiled()
        self._tell = tell
        self.identity: Final = identity
        self.handler: Final = handler
        self.limits: Final = limits
        self._from_replica = frame_bytes_max_of(identity.configuration)
        self._from_client = client_frame_bytes_max_of(identity.configuration)
        self._meters: dict[bytes, Meter] = {}
        """One rate limiter per client. The access table bounds their number."""
        self._outgoing = self._from_client if own.replica_id is None else self._from_replica

    def carry(self, greeting: HandshakeProtocol, role: Role) -> asyncio.Protocol:
        """Wrap the handshake protocol in TLS, if the cluster uses it."""
        return greeting if self._credentials is None else self._credentials.secure(greeting, role)

    def tell(self, peer: str, reason: Reason) -> None:
        """Report a refused handshake, unless its cause is harmless."""
        if reason.code not in (Code.HANDSHAKE_CLOSED, Code.OTHER_CONFIGURATION):  # neither indicates a fault
            self._tell(peer, reason.text)

    def meter_of(self, peer: Peer) -> Meter:
        """Return a peer's rate limiter. Each link of a replica has its own; all links of a client share one."""
        if peer.replica_id is not None:
            return Meter(self.limits.replica_rate)
        return self._meters.setdefault(peer.public_key, Meter(self.limits.client_rate))

    def open(
        self, peer: Peer, keys: LinkKeys | None, transport: asyncio.Transport, on_gone: Callable[[Link, str], None]
    ) -> Link:
        """Create the link for an authenticated connection, using the native extension if possible."""
        if self._credentials is not None:
            keys = None  # TLS encrypts the link already
        incoming = self._from_client if peer.replica_id is None else self._from_replica
        sizes = FrameBytesMax(incoming, self._outgoing)
        if self._switchboard is not None:
            compiled = self._switchboard.admit(peer, transport, self.handler, self.limits, sizes, on_gone, keys)
            if compiled is not None:
                return compiled
        link = StreamLink(peer, transport, self.handler, self.limits, sizes, on_gone, self.meter_of(peer), keys)
        transport.set_protocol(link)
        return link


class Listener:
    """A server that accepts links from peers. Create it with `listen`."""

    def __init__(self, opener: _Opener, counters: dict[str, int]) -> None:
        self.counters: Final = counters
        """Connection event counts, by reason: links opened, handshakes refused, links closed."""
        self.when_probed: Callable[[Hello], None] | None = None
        """Called with each HELLO that does not lead to a link. If unset, these count as refusals."""
        self._opener = opener
        self._server: asyncio.Server | None = None
        self._greetings: dict[HandshakeProtocol, None] = {}
        """Connections still in their handshake, oldest first."""
        self._links: dict[bytes, list[Link]] = {}
        """Each peer's open links, oldest first."""
        self._replaced_at: dict[int, deque[float]] = {}
        """When each replica's latest links were replaced."""
        self._is_closing = False
        self._emptied = asyncio.Event()
        self._buffer_check: asyncio.TimerHandle | None = None

    @property
    def port(self) -> int:
        """The bound port, which is useful after listening on port 0."""
        if self._server is None or not self._server.sockets:
            raise ConfigurationError("the listener is closed: listen again")
        port: int = self._server.sockets[0].getsockname()[1]
        return port

    def duplicates(self) -> list[int]:
        """Return the ids of the replicas as which two processes are connecting."""
        since, replaced = time.monotonic() - _DUPLICATE_SECONDS, sorted(self._replaced_at.items())
        return [replica for replica, times in replaced if len(times) == _DUPLICATE_LINKS and times[0] > since]

    async def start(self, host: str, port: int) -> None:
        """Begin to listen. Called by `listen`."""
        loop = asyncio.get_running_loop()
        try:
            hosts = await host_name(host).addresses() if host else None  # no host: all interfaces
            self._server = await loop.create_server(self._accept, hosts, port, backlog=_BACKLOG)
        except (OSError, UnicodeError) as error:
            if isinstance(error, OSError) and error.errno == EADDRINUSE:
                why = "is taken: stop what listens there, or choose another port"
            else:
                why = f"cannot be listened on ({_why(error)}): choose an address of this machine"
            raise ConfigurationError(f"{Address(host, port)} {why}") from error
        self._limit_buffers()

    def _limit_buffers(self) -> None:
        """Periodically enforce `unsent_bytes_per_key_max`. A limit per link is not enough, as a key may have many."""
        for links in list(self._links.values()):
            room = self._opener.limits.unsent_bytes_per_key_max
            for link in sorted(links, key=lambda link: link.unsent_bytes):
                room -= link.unsent_bytes
                if room < 0:
                    link.abort(UNREAD)
        self._buffer_check = asyncio.get_running_loop().call_later(_BUFFER_CHECK_SECONDS, self._limit_buffers)

    def close(self) -> None:
        """Stop accepting connections, and close all links once their queues are flushed."""
        if self._is_closing:
            return
        self._is_closing = True
        if self._buffer_check is not None:
            self._buffer_check.cancel()
        if self._server is not None:
            self._server.close()
        for greeting in self._greetings:
            greeting.close()
        self._greetings.clear()
        for link in [link for links in self._links.values() for link in links]:
            link.close()
        self._note_whether_empty()

    async def wait_closed(self) -> None:
        """Wait until the last link is closed, after `close`."""
        await self._emptied.wait()
        if self._server is not None:
            await self._server.wait_closed()

    def _accept(self) -> asyncio.Protocol:
        limits = self._opener.limits
        if len(self._greetings) >= limits.handshakes_max:
            # Evict the oldest, or a flood of silent connections would keep everyone else out.
            next(iter(self._greetings)).refuse(Refusal.TOO_MANY)
        identity = self._opener.identity
        greeting = HandshakeProtocol(
            identity,
            Role.LISTENER,
            None,
            limits.handshake_seconds,
            self._on_peer,
            self._on_refused,
            over_limit=self._over_limit,
        )
        if self._is_closing:
            greeting.close()
        else:
            self._greetings[greeting] = None
        return self._opener.carry(greeting, Role.LISTENER)

    def _over_limit(self, peer: Peer) -> Refusal | None:
        limits = self._opener.limits
        if peer.replica_id is not None:
            return None
        if len(self._links.get(peer.public_key, ())) >= limits.links_per_client_max:
            return Refusal.KEY_LIMIT
        return Refusal.FILE_LIMIT if sum(map(len, self._links.values())) >= limits.files_max else None

    def _on_refused(self, greeting: HandshakeProtocol, reason: Reason) -> None:
        del self._greetings[greeting]
        if self.when_probed is not None and greeting.hello is not None:
            self.when_probed(greeting.hello)
        else:
            _count(self.counters, reason.summary or reason.text)
            self._opener.tell(greeting.address, reason)
        self._note_whether_empty()

    def _on_peer(self, greeting: HandshakeProtocol, peer: Peer, transport: asyncio.Transport) -> Link:
        del self._greetings[greeting]
        link = self._opener.open(peer, greeting.keys, transport, self._on_gone)
        links = self._links.setdefault(peer.public_key, [])
        if links and peer.replica_id is not None:
            links.pop(0).close(REPLACED)
            self._replaced_at.setdefault(peer.replica_id, deque(maxlen=_DUPLICATE_LINKS)).append(time.monotonic())
        links.append(link)
        _count(self.counters, LINKS_OPENED)
        self._opener.handler.link_opened(link)
        return link

    def _on_gone(self, link: Link, reason: str) -> None:
        _count(self.counters, link.close_summary or reason)
        key = link.peer.public_key
        self._links[key] = [other for other in self._links.get(key, ()) if other is not link]
        if not self._links[key]:
            del self._links[key]
        self._note_whether_empty()

    def _note_whether_empty(self) -> None:
        if self._is_closing and not self._greetings and not self._links:
            self._emptied.set()


async def listen(
    host: str,
    port: int,
    identity: Identity,
    handler: LinkHandler,
    limits: LinkLimits = _LIMITS,
    counters: dict[str, int] | None = None,
    credentials: Credentials | None = None,
    tell: Tell = _tell_nobody,
    switchboard: Switchboard | None = None,
) -> Listener:
    """Accept the links of the cluster's members on *host*:*port*. Port 0 takes any free one.

    Raises ConfigurationError if that is not possible. `credentials` are needed if the cluster's transport is TLS.
    Dialers may use the same `counters` and `switchboard`."""
    opener = _Opener(identity, handler, limits, credentials, tell, switchboard)
    listener = Listener(opener, {} if counters is None else counters)
    await listener.start(host, port)
    return listener


class Dialer:
    """Keeps a link to one member open, reconnecting with exponential backoff.

    Create it inside a running event loop. It starts connecting at once. *ping* makes a frame that the peer always
    answers, and is needed unless the peer sends regularly by itself.
    """

    def __init__(
        self,
        identity: Identity,
        host: str,
        port: int,
        expected_public_key: bytes,
        handler: LinkHandler,
        limits: LinkLimits = _LIMITS,
        counters: dict[str, int] | None = None,
        jitter: Callable[[], float] = _JITTER.random,
        credentials: Credentials | None = None,
        tell: Tell = _tell_nobody,
        switchboard: Switchboard | None = None,
        ping: Callable[[], bytes] | None = None,
    ) -> None:
        self.address: Final = str(Address(host, port))
        self.counters: Final[dict[str, int]] = {} if counters is None else counters
        self.link: Link | None = None
        """The open link; None: there is none."""
        self.dropped = 0
        """Number of frames dropped because there was no link."""
        self._failure = _NOT_REACHED
        self._host, self._port, self._name = host, port, host_name(host)
        self._dialed: tuple[str, int] | None = None
        """The address that was tried last."""
        self._refused: tuple[str, int] | None = None
        """The last address at which the handshake failed."""
        self._expected_public_key = expected_public_key
        self._opener = _Opener(identity, handler, limits, credentials, tell, switchboard)
        self._greeting: HandshakeProtocol | None = None
        self._over = asyncio.Event()
        """Set while no handshake or link is active."""
        self._over.set()
        self._redial = asyncio.Event()
        self._watchdog = Watchdog(lambda: ping and self.send(ping()), lambda: probe(identity, host, port, credentials))
        self._task = asyncio.get_running_loop().create_task(self._keep_connected(jitter))

    @property
    def failure(self) -> str:
        """Why the last connection failed or ended."""
        return self.reason.text

    @property
    def reason(self) -> Reason:
        """Why the last connection failed or ended, as text and code."""
        return Reason("no name server has answered for its name") if self._name.is_unanswered else self._failure

    def send(self, frame: bytes, at_once: bool = False) -> bool:
        """Queue *frame*, or write it *at_once* (`Link.send`); False when it was dropped."""
        if self.link is None:
            self.dropped += 1
            return False
        return self.link.send(frame, at_once)

    def redial(self) -> None:
        """End the present backoff, if any."""
        self._redial.set()

    def close(self) -> None:
        """Close the link, and stop reconnecting."""
        self._task.cancel()
        self._abandon_greeting()
        if self.link is not None:
            self.link.close()

    async def wait_closed(self) -> None:
        """Wait until, after `close`, the link is gone."""
        with suppress(asyncio.CancelledError):
            await self._task
        await self._over.wait()

    async def _keep_connected(self, jitter: Callable[[], float]) -> None:
        delay = _RECONNECT_SECONDS
        while True:
            if await self._connect() >= _STEADY_SECONDS:
                delay = _RECONNECT_SECONDS
            self._redial.clear()
            with suppress(TimeoutError):
                # Jitter, so that those who lost the same peer do not all redial at once.
                async with asyncio.timeout(delay * (0.5 + 0.5 * jitter())):
                    await self._redial.wait()
            delay = min(2 * delay, _RECONNECT_SECONDS_MAX)

    async def _connect(self) -> float:
        """Connect once, and wait until that has failed or the link is lost. Returns how many seconds the link lived."""
        loop = asyncio.get_running_loop()
        timeout_seconds = self._opener.limits.handshake_seconds
        try:
            async with asyncio.timeout(timeout_seconds):
                await self._reach(loop.time() + timeout_seconds)
        except TimeoutError:
            self._abandon_greeting()
            self._fail(Reason(f"no answer within {timeout_seconds:g} seconds"))
        except (OSError, UnicodeError) as error:
            self._abandon_greeting()
            code = Code.CONNECTION_REFUSED if isinstance(error, ConnectionRefusedError) else Code.OTHER
            self._fail(Reason(_why(error), code))
        connected = loop.time()
        if not self._over.is_set():
            watching = loop.create_task(self._cut_if_stuck())
            try:
                await self._over.wait()
            finally:
                watching.cancel()
        return loop.time() - connected

    async def _cut_if_stuck(self) -> None:
        self._watchdog.reset()
        while True:
            await asyncio.sleep(self._opener.limits.silence_seconds / CHECKS)
            if (link := self.link) is not None and not link.is_closing and await self._watchdog.is_stuck(link):
                link.abort(SILENT)

    async def _reach(self, end: float) -> None:
        """Try the host's addresses in turn until time *end*, starting with the one that last worked.

        Each address gets at most an equal share of the time. A network may swallow all packets to one of them, for
        example to the IPv6 address, without any sign."""
        loop = asyncio.get_running_loop()
        addresses, good = await addresses_of(self._host, self._port), self._name.reached.get(self._port)
        addresses.sort(key=lambda address: (address == self._refused, address != good))
        for left, address in zip(range(len(addresses), 0, -1), addresses, strict=True):
            share = (end - loop.time()) / left
            if address != good and (good is not None or left > 1):
                share = min(share, _OTHER_ADDRESS_SECONDS)
            self._dialed = address
            try:
                async with asyncio.timeout(share):
                    await self._dial(address)
                return
            except OSError:  # refused or timed out
                if left == 1:
                    raise
                self._abandon_greeting()

    async def _dial(self, address: tuple[str, int]) -> None:
        try:
            await asyncio.get_running_loop().create_connection(self._greet, *address)
        except asyncio.CancelledError:
            # uvloop then closes the connection without telling its protocol. That may be a link by now.
            if self.link is not None:
                self.link.connection_lost(None)
            raise
        if self._failure is _NOT_REACHED:  # `quorate status` does not wait for the handshake's timeout
            self._failure = Reason(Refusal.SILENCE.text, Code.HANDSHAKE_SILENT)

    def _greet(self) -> asyncio.Protocol:
        limits = self._opener.limits
        self._greeting = HandshakeProtocol(
            self._opener.identity,
            Role.DIALER,
            self._expected_public_key,
            limits.handshake_seconds,
            self._on_peer,
            self._on_refused,
        )
        self._over.clear()
        return self._opener.carry(self._greeting, Role.DIALER)

    def _abandon_greeting(self) -> None:
        """Abort a pending handshake. One may exist without a connection, as some event loops create it earlier."""
        if self._greeting is not None:
            self._greeting.close()
            self._greeting = None
            self._over.set()

    def _on_refused(self, greeting: HandshakeProtocol, reason: Reason) -> None:
        self._greeting = None
        self._refused = self._dialed
        self._fail(reason)
        self._opener.tell(self.address, reason)

    def _on_peer(self, greeting: HandshakeProtocol, peer: Peer, transport: asyncio.Transport) -> Link:
        self._greeting = None
        self._name.reached[self._port] = self._dialed
        link = self.link = self._opener.open(peer, greeting.keys, transport, self._on_gone)
        _count(self.counters, LINKS_OPENED)
        self._opener.handler.link_opened(link)
        return link

    def _on_gone(self, link: Link, reason: str) -> None:
        self.link = None
        self._fail(Reason(reason, link.close_code, link.close_summary))

    def _fail(self, reason: Reason) -> None:
        self._failure = reason
        _count(self.counters, reason.summary or reason.text)
        self._over.set()
