"""CLIENT TRACKING: which clients keep values in their own memory, and who is told when a key has changed.

A client that tracks is told when a key changes that it has read since it was told last. With BCAST it is told of every
key that begins with one of its prefixes. `tracking_feed` brings the changes from the cluster, also those that were made
at other gateways. What a client of this gateway writes is announced at once, and again when the cluster tells it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final, Protocol

from quorate.redis.engine.catalogue import command_for
from quorate.redis.engine.command import Kind
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.permission import keys_of
from quorate.redis.gateway import replies
from quorate.redis.gateway.tools.statistics import words_of

KEYS_MAX: Final = 1_000_000
"""Of how many keys the readers are known, as in Redis. Beyond that, the readers of the oldest one are told to forget
it."""
_CHANNEL: Final = b"__redis__:invalidate"
"""On this channel a client with RESP2 hears of changes, on behalf of another one."""


@dataclass(slots=True)
class Tracking:
    """What a client has asked for."""

    tracker: Tracker
    is_broadcast: bool = False
    prefixes: list[bytes] = field(default_factory=list)
    """With BCAST: what the keys begin with. Empty: all keys."""
    choice: bytes = b""
    """OPTIN: only what is read after CLIENT CACHING YES. OPTOUT: all but what is read after CLIENT CACHING NO."""
    source: bytes = b""
    """With NOLOOP: how the client recognises its own changes (`operation.Sourced`). It is not told of these."""
    redirect: int = 0
    """The number of the client that is told instead. 0: none."""
    is_redirect_broken: bool = False
    """Whether that client is gone."""
    is_next_chosen: bool = False
    """Whether CLIENT CACHING was the last command."""

    def takes(self) -> bool:
        """Whether the client wants to know when the keys change that the next command reads."""
        return not self.is_broadcast and (not self.choice or self.is_next_chosen == (self.choice == b"OPTIN"))

    def broadcasts(self, key: bytes) -> bool:
        """Whether the client is told of every change of this key."""
        return self.is_broadcast and (not self.prefixes or key.startswith(tuple(self.prefixes)))


class Reader(Protocol):
    """What tracking needs of a session."""

    number: int
    tracking: Tracking | None


class Tracker:
    """The clients of one user that track keys."""

    def __init__(self) -> None:
        self.position = 0
        """The number of the last change that was announced."""
        self._sessions: dict[int, Reader] = {}
        self._readers: dict[bytes, set[int]] = {}
        """By key the clients that have read it since they were told of a change last."""

    def __bool__(self) -> bool:
        return bool(self._sessions)

    def add(self, session: Reader, tracking: Tracking, position: int) -> None:
        """The client tracks from now on. *position* is the number of the last change before that."""
        if not self._sessions:
            self.position = position
        session.tracking = tracking
        self._sessions[session.number] = session

    def remove(self, session: Reader) -> None:
        """The client tracks no more."""
        session.tracking = None
        self._sessions.pop(session.number, None)
        if not self._sessions:
            self._readers.clear()

    def remember(self, session: Reader, tracking: Tracking, commands: bytes, is_transaction: bool = False) -> None:
        """The client is about to read the keys of these canonical commands."""
        for words in words_of(commands):
            if tracking.takes():
                for key in _keys_read(words):
                    self._readers.setdefault(key, set()).add(session.number)
            tracking.is_next_chosen = tracking.is_next_chosen and is_transaction
        tracking.is_next_chosen = False

    def surplus(self) -> list[bytes]:
        """The oldest keys, if there are too many."""
        return [key for key, _ in zip(self._readers, range(len(self._readers) - KEYS_MAX), strict=False)]

    def announce(
        self, keys: list[bytes] | None, source: bytes = b"", *, is_certain: bool = True
    ) -> Iterator[tuple[Reader, list[bytes] | None]]:
        """Whom to tell that these keys have changed. None: all keys may have.

        Without *is_certain* the keys only may have changed. Then nobody is told who has not read them.
        """
        if keys is None:
            self._readers.clear()
            yield from ((session, None) for session in list(self._sessions.values()))
            return
        told: dict[int, list[bytes]] = {}
        for key in keys:
            readers = self._readers.pop(key, set()) & self._sessions.keys()
            own = {number for number in readers if source and self._tracking(number).source == source}
            if own:
                self._readers[key] = own
            for number in readers - own:
                told.setdefault(number, []).append(key)
        if is_certain:
            for number in self._sessions:
                tracking = self._tracking(number)
                if tracking.is_broadcast and not (source and tracking.source == source):
                    told[number] = list(filter(tracking.broadcasts, keys))
        yield from ((self._sessions[number], changed) for number, changed in told.items() if changed)

    def _tracking(self, number: int) -> Tracking:
        tracking = self._sessions[number].tracking
        assert tracking is not None
        return tracking


def invalidation(keys: list[bytes] | None, protocol: int, *, is_listening: bool) -> bytes:
    """What a client is told of changed keys. With RESP2 it has to be a subscriber, who can receive what it has not
    asked for."""
    if protocol == 3:
        shown = replies.null(3) if keys is None else replies.array([replies.bulk(key) for key in keys])
        return replies.push([replies.bulk(b"invalidate"), shown], 3)
    if not is_listening:
        return b""
    shown = replies.null(2) if keys is None else replies.array([replies.bulk(key) for key in keys])
    return replies.push([replies.bulk(b"message"), replies.bulk(_CHANNEL), shown], 2)


def broken_redirection(number: int) -> bytes:
    """What a client with RESP3 is told when the one is gone that was to be told of changes."""
    return replies.push([replies.bulk(b"tracking-redir-broken"), replies.integer(number)], 3)


def _keys_read(words: list[bytes]) -> Iterable[bytes]:
    """The keys that a command reads. Of a script all that it names, since it may read them."""
    try:
        command = command_for(words)
    except CommandError:
        return ()
    is_script = command.name.startswith(("eval", "fcall"))
    return keys_of(command, words) if is_script or Kind.WRITE not in command.kind else ()


def keys_written(commands: bytes) -> list[bytes]:
    """The keys that these canonical commands may have changed."""
    keys: list[bytes] = []
    for words in words_of(commands):
        try:
            command = command_for(words)
        except CommandError:
            continue
        if Kind.WRITE in command.kind:
            keys += keys_of(command, words)
    return keys
