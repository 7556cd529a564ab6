"""ACL LOG: records authentication failures and permission denials."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from quorate.redis.engine.errors import NO_PERMISSION_FOR_CHANNEL, NO_PERMISSION_FOR_KEY
from quorate.redis.gateway import replies
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.users import DEFAULT

ENTRIES_MAX: Final = 128
"""Maximum ACL LOG entries, as in Redis."""
_TOGETHER_SECONDS: Final = 60.0
"""Repeats of a refusal within this interval increment its count instead of adding an entry."""
_DENIALS: Final = {b"key": f"-{NO_PERMISSION_FOR_KEY}".encode(), b"channel": f"-{NO_PERMISSION_FOR_CHANNEL}".encode()}
"""Denial reply prefixes. They omit the line ending, as a script appends its name and line number."""


@dataclass(slots=True)
class _Refusal:
    reason: bytes
    command: bytes
    user: bytes
    client: bytes
    noted_at: float
    count: int = 1


def _user_in(words: list[bytes]) -> bytes:
    """Return the user name given to AUTH, or to the AUTH option of HELLO."""
    upper = [word.upper() for word in words]
    place = upper.index(b"AUTH")
    return words[place + 1] if len(words) > place + 2 else DEFAULT


class AccessLog:
    """The most recent refusals, newest first."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._refusals: deque[_Refusal] = deque(maxlen=ENTRIES_MAX)

    def note(self, session: Session, commands: Iterable[list[bytes]], results: Iterable[bytes]) -> None:
        """Log the ACL denials among these commands' replies."""
        for words, result in zip(commands, results, strict=False):
            name = words[0].lower()
            if result.startswith(b"-WRONGPASS") and name in (b"auth", b"hello"):
                self._add(session, b"auth", name, _user_in(words))
            elif result.startswith(b"-NOPERM"):
                kinds = (kind for kind, denial in _DENIALS.items() if result.startswith(denial))
                self._add(session, next(kinds, b"command"), name, session.user.name)

    def _add(self, session: Session, reason: bytes, name: bytes, user: bytes) -> None:
        now = self._clock()
        for refusal in self._refusals:
            is_same = (refusal.reason, refusal.command, refusal.user) == (reason, name, user)
            if is_same and now - refusal.noted_at < _TOGETHER_SECONDS:
                refusal.count += 1
                return
        client = b"id=%d addr=%b name=%b db=%d" % (
            session.number,
            session.address.encode(),
            session.name,
            session.database,
        )
        self._refusals.appendleft(_Refusal(reason, name, user, client, now))

    def clear(self) -> None:
        """Remove all entries (ACL LOG RESET)."""
        self._refusals.clear()

    def describe(self, count: int, protocol: int) -> bytes:
        """Return the ACL LOG reply."""
        return replies.array([self._described(refusal, protocol) for refusal in list(self._refusals)[:count]])

    def _described(self, refusal: _Refusal, protocol: int) -> bytes:
        age = b"%.3f" % (self._clock() - refusal.noted_at)
        facts = {
            b"count": replies.integer(refusal.count),
            b"reason": replies.bulk(refusal.reason),
            b"context": replies.bulk(b"toplevel"),
            b"object": replies.bulk(refusal.command),
            b"username": replies.bulk(refusal.user),
            b"age-seconds": b",%b\r\n" % age if protocol == 3 else replies.bulk(age),
            b"client-info": replies.bulk(refusal.client),
        }
        return replies.mapping(facts, protocol)
