"""The gateway's listening socket, with its clients on one side and an `Invoker` on the other."""

from __future__ import annotations

import asyncio
import errno
import ssl
from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Final

from quorate.address import Address
from quorate.errors import ConfigurationError
from quorate.gateways.ports import Invoker
from quorate.gateways.traffic import Traffic
from quorate.host import system
from quorate.redis.engine.operation import Change
from quorate.redis.gateway.client import Client
from quorate.redis.gateway.express import Express, express_for
from quorate.redis.gateway.feed import Feed
from quorate.redis.gateway.giving_back import GivingBack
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

_BACKLOG: Final = 511
_HANDSHAKE_SECONDS: Final = 10.0
"""How long a client may take to agree on TLS."""
_FILES_FOR_OTHERS: Final = 64
"""How many file descriptors are kept for other things than clients: links to replicas, the log, the event loop."""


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
    """Serve Redis clients on *host*:*port* (0: any free port) until the server is closed.

    *invoker* has the commands executed, and after AUTH that of the user among *users*. Without a *password*, whoever
    reaches the port may do what *invoker* may. A user with the name `default` counts instead of these two. *cluster* is
    what INFO and WAIT tell. With *tls*, clients have to speak it. Raises ConfigurationError if the address is not
    available. The text names *option*.
    """
    server = RespServer(Users(User(DEFAULT, password, invoker), users), limits or GatewayLimits(), cluster)
    try:
        await server.listen(host, port, tls)
    except OSError as error:
        reason = "is in use by another program" if error.errno == errno.EADDRINUSE else f"cannot be had ({error})"
        raise ConfigurationError(f"{Address(host, port)} {reason}: choose another address with {option}") from None
    return server


class RespServer:
    """A listening socket and its clients."""

    def __init__(self, users: Users, limits: GatewayLimits, cluster: ClusterFacts = ClusterFacts()) -> None:  # noqa: B008
        clock = asyncio.get_running_loop().time
        self.limits = limits
        self.settings = GatewaySettings(_affordable_clients(limits.clients))
        self.settings.when_changed = self._apply_settings
        self.pause = Pause(clock)
        self.giving_back = GivingBack()
        self.roster = Roster(clock, users, cluster, self.settings, self.pause)
        self.refusals = Refusals(clock)
        self.waiting_room = WaitingRoom(lambda: self.limits, self.roster.lines, self.roster.line_of)
        self.is_stopping = False
        self._large: dict[Invoker, LargeInvoker] = {}
        self._feeds: dict[bytes, Feed] = {}
        """For each user the messages for its subscribers."""
        self._tracking_feeds: dict[bytes, TrackingFeed] = {}
        """For each user the changes for those who track keys."""
        self._clients: dict[int, Client] = {}
        """The clients, by the number of their session."""
        self.roster.peers = self._clients
        self._expresses: dict[bytes, Express | None] = {}
        """For each user what serves the usual traffic."""
        self.roster.stop_express = self._stop_express
        self.roster.count_express = self._count_express
        self._sweep: asyncio.TimerHandle | None = None
        """The next look for idle clients, if the setting `timeout` asks for it."""
        self._are_all_gone = asyncio.Event()
        self._are_all_gone.set()
        self._server: asyncio.Server | None = None

    async def listen(self, host: str, port: int, tls: ssl.SSLContext | None = None) -> None:
        """Open the listening socket."""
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
        """Where it listens."""
        if self._server is None or not self._server.sockets:
            raise ConfigurationError("the gateway does not listen")
        host, port = self._server.sockets[0].getsockname()[:2]
        return host, port

    @property
    def client_count(self) -> int:
        """How many clients are connected."""
        return len(self._clients)

    def traffic(self) -> Traffic:
        """What it has served since it started, or since CONFIG RESETSTAT."""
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
        for express in filter(None, self._expresses.values()):
            express.close()
        self._expresses.clear()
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
        """Wait for the last replies, and then for the jobs that are being given back. Each wait ends after
        `drain_seconds`."""
        try:
            await asyncio.wait_for(self._are_all_gone.wait(), self.limits.drain_seconds)
        except TimeoutError:
            for client in list(self._clients.values()):
                client.abort()
            await self._are_all_gone.wait()
        await self.giving_back.finish(self.limits.drain_seconds)

    def follow(self, cluster: ClusterFacts, message_bytes: int) -> None:
        """The members or settings of the cluster have changed. See `GatewayLimits.message_bytes`."""
        self.roster.cluster = cluster
        if message_bytes != self.limits.message_bytes:
            self.limits = replace(self.limits, message_bytes=message_bytes)
            self._large.clear()

    def carrier_of(self, invoker: Invoker, operation: bytes, *, is_generous: bool) -> Invoker:
        """What has an operation executed: the user's client, or one that sends pieces if the operation is too large for
        one message, or if its reply may be."""
        is_whole = len(operation) <= self.limits.message_bytes and not is_generous
        if (is_whole and len(operation) <= ALWAYS_FITS) or not self.limits.scan.are_pieces_known:
            return invoker
        if invoker not in self._large:
            self._large[invoker] = LargeInvoker(invoker, self.limits.message_bytes)
        return WholeOrInPieces(invoker, self._large[invoker]) if is_whole else self._large[invoker]

    def has_room(self, address: str) -> bool:
        """Whether another client may come: not if there are too many, or if the gateway is stopping."""
        if self.is_stopping:
            return False
        if len(self._clients) >= self.settings.numbers[b"maxclients"]:
            self.refusals.count("too many clients", address)
            self.roster.journal.statistics.refused_connections += 1
            return False
        return True

    def admit(self, client: Client, session: Session) -> None:
        """A client has come."""
        self._clients[session.number] = client
        if not self._has_spare_files:
            self._stop_express()
        self.roster.journal.statistics.connections += 1
        self._are_all_gone.clear()

    def _apply_settings(self) -> None:
        """The settings have changed."""
        numbers = self.settings.numbers
        numbers[b"maxclients"] = _affordable_clients(numbers[b"maxclients"])
        self.roster.journal.apply(numbers)
        if self._sweep is not None:
            self._sweep.cancel()
        self._sweep = None
        if numbers[b"timeout"]:
            self._close_idle_clients(numbers[b"timeout"])

    def _close_idle_clients(self, seconds: int) -> None:
        """Close clients that have been silent for so long, again and again. Who waits for something stays."""
        now = self.roster.clock()
        for client in list(self._clients.values()):
            if client.is_idle and now - client.active_at > seconds:
                client.stop()
        self._sweep = asyncio.get_running_loop().call_later(1.0, self._close_idle_clients, seconds)

    def express(self, user: User) -> Express | None:
        """What serves the usual traffic of a user; None: nothing does."""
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
        """Whether there are file descriptors enough for a second one for each client, which the express needs."""
        return 2 * len(self._clients) <= self.settings.numbers[b"maxclients"]

    def _stop_express(self) -> None:
        for express in filter(None, self._expresses.values()):
            express.stop()

    def _count_express(self) -> None:
        for express in filter(None, self._expresses.values()):
            express.count()

    def feed(self, user: User) -> None:
        """Begin to fetch messages for the subscribers of a user, and changes for those who track keys, if that is not
        done yet."""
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
        """A client is gone."""
        del self._clients[session.number]
        if not self._clients:
            self._are_all_gone.set()


def _affordable_clients(wanted: int) -> int:
    """How many clients the file descriptors allow. If possible, the system is asked for more of them."""
    return max(system.allow_open_files(wanted + _FILES_FOR_OTHERS) - _FILES_FOR_OTHERS, 1)
