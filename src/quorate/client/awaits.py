"""Waiting until the answer to an operation is another one (RO-9)."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.reads import NONCE_BITS
from quorate.core.quorum import quorums_of
from quorate.messages.digests import answer_digest
from quorate.messages.reads import AWAIT_BYTES_MAX, Await, ReadReply

AWAIT_SECONDS: Final = 15.0
"""After so long the caller asks again, whatever the replicas say. They keep an AWAIT a little longer."""
POLL_SECONDS: Final = 1.0
"""How often the caller asks if replicas cannot tell: the answer depends on the time, they have no room for the AWAIT,
or too few got it."""


class _Awaited:
    """An answer that is awaited, and what replicas have said about it."""

    def __init__(self, frame: bytes) -> None:
        self.frame: Final = frame
        self.answered: set[int] = set()
        self.changed: set[int] = set()
        """Those of them that have another answer. The rest cannot tell."""
        self.is_over = asyncio.Event()
        """Enough replicas have answered."""
        self.has_changed = asyncio.Event()
        """Enough replicas have another answer."""


class Awaits:
    """By nonce the answers that are awaited."""

    def __init__(
        self, authenticator: ClientAuthenticator, replica_count: int, send: Callable[[int, bytes], bool]
    ) -> None:
        self._authenticator = authenticator
        self._quorums = quorums_of(replica_count)
        self._send = send
        self._awaited: dict[int, _Awaited] = {}
        self._abandoned: list[int] = []
        """The nonces of AWAITs that replicas may still keep, though nobody waits. The next AWAITs take them, and so
        replace those. Otherwise callers who give up often would crowd out those who still wait."""

    def awaits(self, reply: ReadReply) -> bool:
        """Whether an answer, not verified yet, may be of use."""
        awaited = self._awaited.get(reply.nonce)
        return awaited is not None and reply.replica not in awaited.changed

    def receive(self, reply: ReadReply) -> None:
        """Take in a verified answer."""
        awaited = self._awaited[reply.nonce]
        awaited.answered.add(reply.replica)
        if not reply.answers:
            awaited.changed.add(reply.replica)
        if len(awaited.answered) >= self._quorums.weak:
            awaited.is_over.set()
        if len(awaited.changed) >= self._quorums.weak:
            awaited.has_changed.set()

    def send_again(self, replica: int) -> None:
        """The link to a replica has opened. It may have started anew, or an AWAIT or its answer was lost."""
        for awaited in self._awaited.values():
            if replica not in awaited.answered:
                self._send(replica, awaited.frame)

    async def another(self, operation: bytes, known: bytes) -> None:
        """Return when it is time to ask again: the answer is probably not the known one any more."""
        if len(operation) > AWAIT_BYTES_MAX:
            await asyncio.sleep(POLL_SECONDS)
            return
        nonce = self._abandoned.pop() if self._abandoned else secrets.randbits(NONCE_BITS)
        message = Await(self._authenticator.client_id, nonce, operation, answer_digest(known))
        awaited = self._awaited[nonce] = _Awaited(self._authenticator.seal_read(message))
        try:
            sent = sum(self._send(replica, awaited.frame) for replica in range(self._quorums.replica_count))
            if sent < self._quorums.quorum or await _is_set_within(awaited.is_over, AWAIT_SECONDS):
                await _is_set_within(awaited.has_changed, POLL_SECONDS)
        finally:
            del self._awaited[nonce]
            if not awaited.is_over.is_set():
                self._abandoned.append(nonce)


async def _is_set_within(event: asyncio.Event, seconds: float) -> bool:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
    return event.is_set()
