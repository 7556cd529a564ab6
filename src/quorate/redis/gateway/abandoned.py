"""Recognises the copy of a write that its client has given up on, and sends again.

A client whose timeout is shorter than a pause of the cluster closes its connection, and resends on another. The first
write still waits to be executed, and RESP has no request ids. So the gateway remembers what the closed connection had
sent, and refuses one equal command for each. That never gets the first one's result: it may be another client's.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from hashlib import blake2b
from itertools import islice
from typing import Final, NamedTuple

from quorate.errors import RequestFailed
from quorate.gateways.ports import Invoker
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from quorate.redis.gateway import replies
from quorate.redis.gateway.pause import Pause
from quorate.redis.gateway.session import Session

STALLED_SECONDS: Final = 1.0
"""How long a connection must have waited for its close to mean that the client has given up."""
REMEMBERED_SECONDS: Final = 60.0
COMMANDS_MAX: Final = 200_000
"""Maximum number of remembered commands, each of about 200 bytes. Beyond it, the oldest give way."""
REFUSED_COPY: Final = replies.error(
    b"TIMEOUT outcome unknown: a connection that has closed sent the same command, which may be executed, once. "
    b"This copy was not executed"
)
_PROBE: Final = encode_operation(Pipeline(0, 2, encode_command([b"PING"])))
_RESENDS_ON_OLD_CONNECTIONS: Final = b"go-redis"
"""How the name of the library begins that takes any idle connection of its pool for a retry."""


class _Closed(NamedTuple):
    """A connection that has closed while it waited."""

    number: int
    closed_at: float

    def may_resend_on(self, session: Session) -> bool:
        """Whether its client may be the one of *session*. The gateway may see a new connection before the close."""
        is_new = session.opened_at > self.closed_at - STALLED_SECONDS
        return session.number != self.number and (
            is_new or session.library_name.startswith(_RESENDS_ON_OLD_CONNECTIONS)
        )


class AbandonedWrites:
    """What closed connections have left unanswered, until a minute after the cluster orders writes again."""

    def __init__(self, clock: Callable[[], float], pause: Pause) -> None:
        self._clock = clock
        self._pause = pause
        self._senders: dict[bytes, list[_Closed]] = {}
        """For each digest of a command, an entry for each copy to refuse, oldest first."""
        self._digests: dict[_Closed, list[bytes]] = {}
        """What each connection has sent, oldest first."""
        self._count = 0
        self._probes: dict[Invoker, asyncio.Future[bytes]] = {}

    def remember(self, session: Session, commands: Iterable[tuple[int, bytes]]) -> None:
        """Note the unanswered *commands* of a session that has just closed, each with its database."""
        closed = _Closed(session.number, self._clock())
        digests = [_digest(session, *command) for command in islice(commands, COMMANDS_MAX)]
        while self._count + len(digests) > COMMANDS_MAX:
            self._forget(next(iter(self._digests)))
        self._digests[closed] = digests
        self._count += len(digests)
        for digest in digests:
            self._senders.setdefault(digest, []).append(closed)

        def forget_later(_: object) -> None:
            asyncio.get_running_loop().call_later(REMEMBERED_SECONDS, self._forget, closed)

        try:
            self._probe(session.user.invoker).add_done_callback(forget_later)
        except RequestFailed as failure:
            forget_later(failure)

    def concerns(self, session: Session) -> bool:
        """Whether *session* may send a copy, so that each of its commands has to be looked up."""
        # The oldest one that is not the session's own covers all later ones.
        return bool(self._senders) and any(closed.may_resend_on(session) for closed in islice(self._digests, 2))

    def has(self, session: Session, command: bytes) -> bool:
        """Whether any closed connection has left this command."""
        return _digest(session, session.database, command) in self._senders

    def take(self, session: Session, command: bytes) -> bool:
        """Whether to refuse *command* as a copy. One abandoned command refuses one copy."""
        if not self._senders:
            return False
        digest = _digest(session, session.database, command)
        senders = self._senders.get(digest, [])
        # The newest goes first: an earlier copy, which still waits in its closed connection, matches only older ones.
        for place in reversed(range(len(senders))):
            if senders[place].may_resend_on(session):
                del senders[place]
                if not senders:
                    del self._senders[digest]
                return True
        return False

    def _probe(self, invoker: Invoker) -> asyncio.Future[bytes]:
        """Return a future that is done when the pause is over. A write's own future may time out long before."""
        probe = self._probes.get(invoker)
        if probe is None or probe.done():
            probe = self._probes[invoker] = self._pause.submit(invoker, _PROBE, None, False, lambda: True)
            probe.add_done_callback(lambda answer: answer.cancelled() or answer.exception())
        return probe

    def _forget(self, closed: _Closed) -> None:
        digests = self._digests.pop(closed, [])
        self._count -= len(digests)
        for digest in set(digests):
            if others := [sender for sender in self._senders.pop(digest, []) if sender is not closed]:
                self._senders[digest] = others


def _digest(session: Session, database: int, command: bytes) -> bytes:
    digest = blake2b(encode_command([session.user.name, b"%d" % database]), digest_size=16)
    digest.update(command)
    return digest.digest()
