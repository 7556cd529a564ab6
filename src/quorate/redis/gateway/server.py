"""The gateway's server: accepts Redis clients and forwards their commands to an `Invoker`."""

from __future__ import annotations

import asyncio
import errno
import ssl
from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Final

from quorate.errors import ConfigurationError
from quorate.gateways.ports import Invoker
from quorate.gateways.traffic import Traffic
from quorate.host import system
from quorate.redis.engine.operation import Change
from quorate.redis.gateway.client import Client
from quorate.redis.gateway.express import Express, express_for
from quorate.redis.gateway.feed import Feed
from quorate.redis.gateway.giving_back import PopUndoer
from quorate.redis.gateway.large import ALWAYS_FITS, LargeInvoker, WholeOrInPieces
from quorate.redis.gateway.limits import GatewayLimits
from quorate.redis.gateway.pause import Pause
from quorate.redis.gateway.refusals import Refusals
from quorate.redis.gateway.roster import ClusterFacts, Roster
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tools.settings import GatewaySettings
from quorate.redis.gateway.tracking import Tracker
from quorate.redis.gateway.tracking_feed import TrackingFeed
from quorate.redis.gateway.users import DEFAULT, User, Users
from quorate.redis.gateway.waiting_room import WaitingRoom
from quorate.text.address import Address

_BACKLOG: Final = 511
_HANDSHAKE_SECONDS: Final = 10.0
"""Timeout for the TLS handshake."""
_FILES_FOR_OTHERS: Final = 64
"""File descriptors reserved for replica links, the log and the event loop."""


async def serve_redis(
    invoker: Invoker,
    host: str = "127.0.0.1",
    port: int = 6379,
    *,
    limits: GatewayLimits | None = None,
    option: str = "--listen",
    password: bytes | None = None,
    users: Iterable[User] = (),
    cluster: ClusterFacts = ClusterFacts(),  # noqa: B008
    tls: ssl.SSLContext | None = None,
) -> RespServer:
    """Start a Redis gateway on *host*:*port* (0: any free port), and return the listening server.

    *invoker* executes the commands of the user `default`. Without a *password*, that is open only to this process's
    system user, over loopback. *users* are further users for AUTH; one named `default` overrides *invoker* and
    *password*. *limits* defaults to `GatewayLimits()`. *cluster* is reported by INFO and WAIT. With *tls*, clients must
    use TLS.

    Raises ConfigurationError if the address is unavailable. Its message suggests the command-line flag *option*.
    """
    server = RespServer(Users(User(DEFAULT, password, invoker), users), limits or GatewayLimits(), cluster)
    try:
        await server.listen(host, port, tls)
    except OSError as error:
        reason = "is in use by another program" if error.errno == errno.EADDRINUSE else f"cannot be had ({error})"
        raise ConfigurationError(f"{Address(host, port)} {reason}: choose another address with {option}") from None
    return server


class RespServer:
    """A Redis gateway's listening socket and client connections. Create one with `serve_redis`."""

    def __init__(self, users: Users, limits: GatewayLimits, cluster: ClusterFacts = ClusterFacts()) -> None:  # noqa: B008
        clock = asyncio.get_running_loop().time
        self.limits = limits
        self.settings = GatewaySettings(_affordable_clients(limits.clients))
        self.settings.when_changed = self._apply_settings
        self.pause = Pause(clock)
        self.giving_back = PopUndoer()
        self.roster = Roster(clock, users, cluster, self.settings, self.pause)
        self.refusals = Refusals(clock)
        self.waiting_room = WaitingRoom(lambda: self.limits, self.roster.lines, self.roster.line_of)
        self.is_stopping = False
        self._large: dict[Invoker, LargeInvoker] = {}
        self._feeds: dict[bytes, Feed] = {}
        """Pub/sub feeds by user name."""
        self._tracking_feeds: dict[bytes, TrackingFeed] = {}
        """Key invalidation feeds by user name."""
        self._clients: dict[int, Client] = {}
        """The clients, by the number of their session."""
        self.roster.peers = self._clients
        self._expresses: dict[bytes, Express | None] = {}
        """Native fast paths by user name."""
        self.roster.stop_express = self._stop_express
        self.roster.count_express = self._count_express
        self._sweep: asyncio.TimerHandle | None = None
        """Timer for the next idle-client check, if `timeout` is set."""
        self._are_all_gone = asyncio.Event()
        self._are_all_gone.set()
        self._server: asyncio.Server | None = None

    async def listen(self, host: str, port: int, tls: ssl.SSLContext | None = None) -> None:
        """Listen on *host*:*port*, with TLS if *tls* is given. Raises OSError if the address is unavailable."""
        loop = asyncio.get_running_loop()
        handshake = None if tls is None else _HANDSHAKE_SECONDS
        self._server = await loop.create_server(
            lambda: Client(self), host, port, backlog=_BACKLOG, ssl=tls, ssl_handshake_timeout=handshake
        )
        ports = (0, self.address[1]) if tls else (self.address[1], 0)
        self.settings.facts |= {b"bind": host.encode(), b"port": b"%d" % ports[0], b"tls-port": b"%d" % ports[1]}
        self._apply_settings()

    @property
    def address(self) -> tuple[str, int]:
        """The bound host and port. Raises ConfigurationError if the server is not listening."""
        if self._server is None or not self._server.sockets:
            raise ConfigurationError("the gateway does not listen")
        host, port = self._server.sockets[0].getsockname()[:2]
        return host, port

    @property
    def client_count(self) -> int:
        """How many clients are connected."""
        return len(self._clients)

    def traffic(self) -> Traffic:
        """Return the traffic statistics since startup or the last CONFIG RESETSTAT."""
        self._count_express()
        statistics = self.roster.journal.statistics
        timeouts, errors = statistics.errors.get(b"TIMEOUT", 0), sum(statistics.errors.values())
        traffic = Traffic(timeouts=timeouts, errors=errors, connections=self.client_count)
        for usage in statistics.usage.values():
            traffic.add(usage.seconds, usage.sizes)
        return traffic

    def close(self) -> None:
        """Accept no more clients and no more commands. Operations in progress are still answered: see `wait_closed`."""
        self.is_stopping = True
        if self._server is not None:
            self._server.close()
        self._close_express()
        self.pause.end()
        if self._sweep is not None:
            self._sweep.cancel()
        for messages in self._feeds.values():
            messages.stop()
        for changes in self._tracking_feeds.values():
            changes.stop()
        for client in list(self._clients.values()):
            client.stop()

    async def wait_closed(self) -> None:
        """Wait for outstanding replies, then for undelivered pops to be undone, each for at most `drain_seconds`."""
        try:
            await asyncio.wait_for(self._are_all_gone.wait(), self.limits.drain_seconds)
        except TimeoutError:
            for client in list(self._clients.values()):
                client.abort()
            await self._are_all_gone.wait()
        await self.giving_back.finish(self.limits.drain_seconds)

    def follow(self, cluster: ClusterFacts, message_bytes: int) -> None:
        """Apply a change of the cluster's membership or settings. See `GatewayLimits.message_bytes`."""
        self.roster.cluster = cluster
        if message_bytes != self.limits.message_bytes:
            self.limits = replace(self.limits, message_bytes=message_bytes)
            self._large.clear()

    def carrier_of(self, invoker: Invoker, operation: bytes, *, is_generous: bool) -> Invoker:
        """Return the invoker for *operation*: *invoker* itself, or a wrapper that transfers large data in chunks.

        *is_generous* means that the reply may be large.
        """
        is_whole = len(operation) <= self.limits.message_bytes and not is_generous
        if is_whole and len(operation) <= ALWAYS_FITS:
            return invoker
        if invoker not in self._large:
            self._large[invoker] = LargeInvoker(invoker, self.limits.message_bytes)
        return WholeOrInPieces(invoker, self._large[invoker]) if is_whole else self._large[invoker]

    def has_room(self, address: str) -> bool:
        """Whether to accept a client from *address*. False at `maxclients` and during shutdown."""
        if self.is_stopping:
            return False
        if len(self._clients) >= self.settings.numbers[b"maxclients"]:
            self.refusals.count("too many clients", address)
            self.roster.journal.statistics.refused_connections += 1
            return False
        return True

    def admit(self, client: Client, session: Session) -> None:
        """Register a new client."""
        self._clients[session.number] = client
        if not self._has_spare_files:
            self._stop_express()
        self.roster.journal.statistics.connections += 1
        self._are_all_gone.clear()

    def _apply_settings(self) -> None:
        """Apply the current gateway settings."""
        numbers = self.settings.numbers
        numbers[b"maxclients"] = _affordable_clients(numbers[b"maxclients"])
        self.roster.journal.apply(numbers)
        if self._sweep is not None:
            self._sweep.cancel()
        self._sweep = None
        if numbers[b"timeout"]:
            self._close_idle_clients(numbers[b"timeout"])

    def _close_idle_clients(self, seconds: int) -> None:
        """Close clients idle for over *seconds*, and repeat every second. Waiting and subscribed clients are exempt."""
        now = self.roster.clock()
        for client in list(self._clients.values()):
            if client.is_idle and now - client.active_at > seconds:
                client.stop()
        self._sweep = asyncio.get_running_loop().call_later(1.0, self._close_idle_clients, seconds)

    def express(self, user: User) -> Express | None:
        """Return the user's native fast path, or None if it is unavailable."""
        if self.is_stopping or self.settings.numbers[b"timeout"] or not self._has_spare_files:
            return None
        if user.name not in self._expresses:
            limits = self.limits
            self._expresses[user.name] = express_for(
                user.invoker, self._clients, self.roster, limits.scan, limits.answer_seconds
            )
        return self._expresses[user.name]

    @property
    def _has_spare_files(self) -> bool:
        """Whether each client can have the second file descriptor that the fast path needs."""
        return 2 * len(self._clients) <= self.settings.numbers[b"maxclients"]

    def _stop_express(self) -> None:
        for express in filter(None, self._expresses.values()):
            express.stop()

    def _close_express(self) -> None:
        for express in filter(None, self._expresses.values()):
            express.close()
        self._expresses.clear()

    def _count_express(self) -> None:
        for express in filter(None, self._expresses.values()):
            express.count()

    def feed(self, user: User) -> None:
        """Start a user's pub/sub and key invalidation feeds, unless they are running."""
        feed = self._feeds.get(user.name)
        if feed is None:
            audience = self.roster.audience_of(user)
            carrier = partial(self.carrier_of, user.invoker, is_generous=True)
            feed = Feed(user.invoker, audience, self.limits.answer_seconds, self._send, self._lose, carrier)
            self._feeds[user.name] = feed
            tracker = self.roster.tracker_of(user)
            self._tracking_feeds[user.name] = TrackingFeed(user.invoker, tracker, self._announce)
        if not self.is_stopping:
            feed.start()
            self._tracking_feeds[user.name].start()

    def _announce(self, tracker: Tracker, change: Change) -> None:
        self.roster.announce(tracker, change.keys, change.source)

    def _send(self, number: int, output: bytes) -> None:
        if number in self._clients:
            self._clients[number].push(output)

    def _lose(self, number: int) -> None:
        if number in self._clients:
            self.refusals.count("subscriber that has missed a message", self._clients[number].address)
            self._clients[number].abort()

    def dismiss(self, session: Session) -> None:
        """Unregister a disconnected client."""
        del self._clients[session.number]
        if not self._clients:
            self._are_all_gone.set()


def _affordable_clients(wanted: int) -> int:
    """Try to raise the open-file limit for *wanted* clients. Return the number of clients that it allows."""
    return max(system.allow_open_files(wanted + _FILES_FOR_OTHERS) - _FILES_FOR_OTHERS, 1)
