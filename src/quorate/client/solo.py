"""A session that one coroutine drives, for requests that must not share it with others."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from quorate.client.session import Completed, Failed, SendRequest, Session
from quorate.config import ClusterConfiguration
from quorate.errors import RequestFailed
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import Reply, Request
from quorate.net.alarm import MICROSECONDS, microseconds_now


class SoloSession:
    """Does what a `Session` wants done. Used inside one event loop."""

    def __init__(self, session: Session, send: Callable[[int, bytes], bool]) -> None:
        self.session: Final = session
        self.sent = (0, 0)
        """Session and timestamp of the request that was sent last."""
        self._send = send
        self._has_news = asyncio.Event()
        self._is_closed = False

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Send the present request to the replicas of a later configuration."""
        self.session.follow(configuration, microseconds_now())
        self._has_news.set()

    def link_changed(self, replica_id: int) -> None:
        """The link to a replica was opened or lost. A request that waits for that replica goes to all."""
        self.session.link_changed(replica_id, microseconds_now())
        self._has_news.set()

    def awaits(self, reply: Reply) -> bool:
        """Whether a reply, not verified yet, would be of use."""
        return self.session.awaits(reply.session, reply.timestamp)

    def receive(self, reply: Reply) -> None:
        """Take in a verified reply."""
        self.session.receive(reply, microseconds_now())
        self._has_news.set()

    def close(self) -> None:
        """Let the present request fail."""
        self._is_closed = True
        self._has_news.set()

    async def complete(self) -> Completed:
        """Send the request that was begun until it has its results. Raises RequestFailed."""
        while not self._is_closed:
            self._has_news.clear()
            now = microseconds_now()
            for effect in self.session.settle(now):
                match effect:
                    case SendRequest():
                        self._send_request(effect, now)
                    case Completed():
                        return effect
                    case Failed(error):
                        raise error
            await self._wait(self.session.next_deadline())
        raise RequestFailed("the client was closed: the operation's outcome is unknown")

    def _send_request(self, effect: SendRequest, now: int) -> None:
        request = decode(decode_envelope(effect.frame).payload)
        assert isinstance(request, Request)
        self.sent = request.session, request.timestamp
        reached = [receiver for receiver in effect.receivers if self._send(receiver, effect.frame)]
        if effect.needs_primary and self.session.primary not in reached:
            self.session.primary_lost(now)

    async def _wait(self, deadline: int | None) -> None:
        """Wait until a reply comes, or until it is time to send again."""
        seconds = None if deadline is None else max(0, deadline - microseconds_now()) / MICROSECONDS
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._has_news.wait()
