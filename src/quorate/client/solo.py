"""A dedicated session for requests that cannot share one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from quorate.client.session import Completed, Failed, SendRequest, Session
from quorate.config import ClusterConfiguration
from quorate.errors import ClusterReplaced, RequestFailed
from quorate.messages.protocol import Reply
from quorate.net.alarm import Alarm, microseconds_now


class SoloSession:
    """Performs the I/O of a `Session`, for one caller at a time. Use it from one event loop."""

    def __init__(
        self, session: Session, send: Callable[[int, bytes], bool], refusal: Callable[[], RequestFailed | None]
    ) -> None:
        self.session: Final = session
        self.sent = (0, 0)
        """Session and timestamp of the request that was sent last."""
        self._send = send
        self._refusal = refusal
        self._alarm = Alarm(self._settle)
        self._completed: asyncio.Future[Completed] | None = None

    async def complete(self) -> Completed:
        """Retransmit the current request until it completes. Raises RequestFailed."""
        self._completed = asyncio.get_running_loop().create_future()
        try:
            self._settle()
            return await self._completed
        finally:
            self._completed = None
            self._alarm.stop()

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Send the current request to the replicas of a later configuration."""
        self.session.follow(configuration, microseconds_now())
        self._settle()

    def link_changed(self, replica_id: int) -> None:
        """Handle a link opening or closing. A request that depends on that replica is broadcast."""
        self.session.link_changed(replica_id, microseconds_now())
        self._settle()

    def awaits(self, reply: Reply) -> bool:
        """Whether an unverified reply is still needed."""
        return self.session.awaits(reply.session, reply.timestamp)

    def receive(self, reply: Reply) -> None:
        """Process a verified reply."""
        self.session.receive(reply, microseconds_now())
        self._settle()

    def close(self) -> None:
        """Fail the current request."""
        if self._completed is not None and not self._completed.done():
            self._completed.set_exception(RequestFailed("the client was closed: the operation's outcome is unknown"))

    def _settle(self) -> None:
        if self._completed is None or self._completed.done():
            return
        if isinstance(error := self._refusal(), ClusterReplaced):
            self._completed.set_exception(error)
            return
        now = microseconds_now()
        for effect in self.session.settle(now):
            match effect:
                case SendRequest():
                    self._send_request(effect, now)
                case Completed():
                    self._completed.set_result(effect)
                case Failed(error):
                    self._completed.set_exception(error)
        self._alarm.set(self.session.next_deadline())

    def _send_request(self, effect: SendRequest, now: int) -> None:
        if not self.session.is_idle:  # it may have failed since
            self.sent = self.session.awaited
        reached = [receiver for receiver in effect.receivers if self._send(receiver, effect.frame)]
        if effect.needs_primary and self.session.primary not in reached:
            self.session.primary_lost(now)
