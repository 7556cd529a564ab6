"""Long polling with AWAIT: waits for the result of a read to change (RO-9)."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable
from typing import Final

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.reads import NONCE_BITS
from quorate.core.quorum import quorums_of
from quorate.messages.digests import answer_digest
from quorate.messages.reads import AWAIT_BYTES_MAX, Await, ReadReply

AWAIT_SECONDS: Final = 15.0
"""Maximum wait before the caller reads again. Replicas keep an AWAIT slightly longer."""
POLL_SECONDS: Final = 1.0
"""Fallback polling interval: for time-dependent results, full AWAIT tables, or too few reachable replicas."""


class _Awaited:
    """A pending AWAIT and the replies to it."""

    def __init__(self, nonce: int, frame: bytes, seconds: float) -> None:
        self.nonce: Final = nonce
        self.frame: Final = frame
        self.callers = 0
        self.answered: set[int] = set()
        self.changed: set[int] = set()
        """The replicas that reported a change. The others in `answered` replied that they cannot watch the result."""
        self.is_answered = False
        """Whether f + 1 replicas have answered."""
        self.is_over: Final = asyncio.Event()
        """Set when the callers should read again."""
        self.timer = asyncio.get_running_loop().call_later(seconds, self.is_over.set)


class Awaits:
    """Sends AWAIT long polls, and wakes their callers when the result of a read may have changed."""

    def __init__(
        self, authenticator: ClientAuthenticator, replica_count: int, send: Callable[[int, bytes], bool]
    ) -> None:
        self._authenticator = authenticator
        self._quorums = quorums_of(replica_count)
        self._send = send
        self._awaited: dict[int, _Awaited] = {}
        self._shared: dict[tuple[bytes, bytes], _Awaited] = {}
        """The newest AWAIT for each operation and digest of its result. Equal watches share it."""
        self._abandoned: list[int] = []
        """Nonces of abandoned AWAITs that replicas may still hold. New AWAITs reuse them, so that abandoned ones cannot
        crowd out live ones.
        """

    def awaits(self, reply: ReadReply) -> bool:
        """Whether an unverified answer may be needed."""
        awaited = self._awaited.get(reply.nonce)
        return awaited is not None and not awaited.is_over.is_set() and reply.replica not in awaited.changed

    def receive(self, reply: ReadReply) -> None:
        """Process a verified answer."""
        awaited = self._awaited[reply.nonce]
        awaited.answered.add(reply.replica)
        if not reply.answers:
            awaited.changed.add(reply.replica)
        if len(awaited.changed) >= self._quorums.weak:
            awaited.is_over.set()
        elif len(awaited.answered) >= self._quorums.weak and not awaited.is_answered:
            awaited.timer.cancel()
            awaited.timer = asyncio.get_running_loop().call_later(POLL_SECONDS, awaited.is_over.set)
        awaited.is_answered = len(awaited.answered) >= self._quorums.weak

    def send_again(self, replica: int) -> None:
        """Resend the unanswered AWAITs to a reconnected replica, which may have restarted or lost messages."""
        for awaited in self._awaited.values():
            if replica not in awaited.answered:
                self._send(replica, awaited.frame)

    def follow(self, replica_count: int) -> None:
        """End all pending waits, and use the quorums of a new configuration from now on."""
        self.close()
        self._quorums = quorums_of(replica_count)

    def close(self) -> None:
        """Wake all waiters, so that they read again and see that the client is closed, refused or reconfigured."""
        for awaited in self._awaited.values():
            awaited.is_over.set()

    async def another(self, operation: bytes, known: bytes) -> None:
        """Wait until the result of *operation* may differ from *known*. The caller then reads again."""
        if len(operation) > AWAIT_BYTES_MAX:
            await asyncio.sleep(POLL_SECONDS)
            return
        watch = operation, answer_digest(known)
        awaited = self._shared.get(watch)
        if awaited is None or awaited.is_answered or awaited.is_over.is_set():
            awaited = self._shared[watch] = self._send_await(*watch)
        awaited.callers += 1
        try:
            await awaited.is_over.wait()
        finally:
            awaited.callers -= 1
            if not awaited.callers:
                awaited.timer.cancel()
                del self._awaited[awaited.nonce]
                if self._shared.get(watch) is awaited:
                    del self._shared[watch]
                if not awaited.is_answered:
                    self._abandoned.append(awaited.nonce)

    def _send_await(self, operation: bytes, digest: bytes) -> _Awaited:
        nonce = self._abandoned.pop() if self._abandoned else secrets.randbits(NONCE_BITS)
        frame = self._authenticator.seal_read(Await(self._authenticator.client_id, nonce, operation, digest))
        sent = sum(self._send(replica, frame) for replica in range(self._quorums.replica_count))
        seconds = AWAIT_SECONDS if sent >= self._quorums.quorum else POLL_SECONDS
        awaited = self._awaited[nonce] = _Awaited(nonce, frame, seconds)
        return awaited
