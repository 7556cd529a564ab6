"""READs that go to one replica. Its answer proves nothing: the caller checks it against what a quorum has said."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.reads import NONCE_BITS
from quorate.messages.reads import Read, ReadReply


class SingleReads:
    """The pending single-replica reads, by nonce."""

    def __init__(self, authenticator: ClientAuthenticator, send: Callable[[int, bytes], bool]) -> None:
        self._authenticator = authenticator
        self._send = send
        self._asked: dict[int, tuple[int, asyncio.Future[bytes | None]]] = {}

    def ask(self, replica: int, operation: bytes) -> asyncio.Future[bytes | None]:
        """Send a READ to one replica. The future yields its answer, or None if it declines or has no link. There is no
        retry, so the caller must cancel the future on timeout."""
        nonce = secrets.randbits(NONCE_BITS)
        future: asyncio.Future[bytes | None] = asyncio.get_running_loop().create_future()
        self._asked[nonce] = replica, future
        future.add_done_callback(lambda _: self._asked.pop(nonce))
        frame = self._authenticator.seal_read(Read(self._authenticator.client_id, nonce, (operation,)))
        if not self._send(replica, frame):
            future.set_result(None)
        return future

    def awaits(self, reply: ReadReply) -> bool:
        """Whether an unverified answer may be needed."""
        asked = self._asked.get(reply.nonce)
        return asked is not None and asked[0] == reply.replica and not asked[1].done()

    def receive(self, reply: ReadReply) -> None:
        """Process a verified answer."""
        answer = reply.answers[0] if reply.answers else None
        self._asked[reply.nonce][1].set_result(None if answer is None else answer.result)
