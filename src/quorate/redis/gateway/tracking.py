"""CLIENT TRACKING: invalidation messages for client-side caching.

A tracking client is notified when a key changes that it has read since the key's last invalidation. With BCAST it is
notified for every key that has one of its prefixes. `tracking_feed` fetches the changes from the cluster, including
those made through other gateways. A local client's write is announced at once, and again when the cluster reports it.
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
"""Maximum number of tracked keys, as in Redis. Beyond it, the oldest keys are invalidated."""
_CHANNEL: Final = b"__redis__:invalidate"
"""The channel on which a RESP2 client receives redirected invalidations."""


@dataclass(slots=True)
class Tracking:
    """A client's CLIENT TRACKING options."""

    tracker: Tracker
    is_broadcast: bool = False
    prefixes: list[bytes] = field(default_factory=list)
    """The key prefixes for BCAST. Empty means all keys."""
    choice: bytes = b""
    """The tracking mode: empty, OPTIN (only reads after CLIENT CACHING YES) or OPTOUT (all but those after NO)."""
    source: bytes = b""
    """For NOLOOP, the tag on the client's own writes (`operation.Sourced`), for which it is not notified."""
    redirect: int = 0
    """The id of the client that receives the invalidations instead, or 0."""
    is_redirect_broken: bool = False
    """Whether the redirect target has disconnected."""
    is_next_chosen: bool = False
    """Whether CLIENT CACHING was the last command."""

    def takes(self) -> bool:
        """Whether to track the keys that the next command reads."""
        return not self.is_broadcast and (not self.choice or self.is_next_chosen == (self.choice == b"OPTIN"))

    def broadcasts(self, key: bytes) -> bool:
        """Whether BCAST is on and covers *key*."""
        return self.is_broadcast and (not self.prefixes or key.startswith(tuple(self.prefixes)))


class Reader(Protocol):
    """The session interface that tracking uses."""

    number: int
    tracking: Tracking | None


class Tracker:
    """The clients of one user that track keys."""

    def __init__(self) -> None:
        self.position = 0
        """The number of the last change that was announced."""
        self._sessions: dict[int, Reader] = {}
        self._readers: dict[bytes, set[int]] = {}
        """For each key, the sessions that have read it since its last invalidation."""

    def __bool__(self) -> bool:
        return bool(self._sessions)

    @property
    def key_count(self) -> int:
        """The number of tracked keys."""
        return len(self._readers)

    def add(self, session: Reader, tracking: Tracking, position: int) -> None:
        """Start tracking for a session. *position* is the number of the latest change so far."""
        if not self._sessions:
            self.position = position
        session.tracking = tracking
        self._sessions[session.number] = session

    def remove(self, session: Reader) -> None:
        """Stop tracking for a session."""
        session.tracking = None
        self._sessions.pop(session.number, None)
        if not self._sessions:
            self._readers.clear()

    def remember(self, session: Reader, tracking: Tracking, commands: bytes, is_transaction: bool = False) -> None:
        """Record the session as a reader of the keys in the RESP-encoded *commands*."""
        for words in words_of(commands):
            if tracking.takes():
                for key in _keys_read(words):
                    self._readers.setdefault(key, set()).add(session.number)
            tracking.is_next_chosen = tracking.is_next_chosen and is_transaction
        tracking.is_next_chosen = False

    def surplus(self) -> list[bytes]:
        """Return the oldest tracked keys in excess of `KEYS_MAX`."""
        return [key for key, _ in zip(self._readers, range(len(self._readers) - KEYS_MAX), strict=False)]

    def announce(
        self, keys: list[bytes] | None, source: bytes = b"", *, is_certain: bool = True
    ) -> Iterator[tuple[Reader, list[bytes] | None]]:
        """Yield (session, keys) for each client to notify of a change to *keys*, or to all keys if None.

        If not *is_certain*, the keys may be unchanged, so only their readers are notified, and no BCAST clients.
        """
        if keys is None:
            numbers = self._sessions.keys() & (self._sessions if is_certain else set().union(*self._readers.values()))
            self._readers.clear()
            yield from [(self._sessions[number], None) for number in numbers]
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
    """Encode an invalidation message. It is empty for a RESP2 client that is not in subscriber mode."""
    if protocol == 3:
        shown = replies.null(3) if keys is None else replies.array([replies.bulk(key) for key in keys])
        return replies.push([replies.bulk(b"invalidate"), shown], 3)
    if not is_listening:
        return b""
    shown = replies.null(2) if keys is None else replies.array([replies.bulk(key) for key in keys])
    return replies.push([replies.bulk(b"message"), replies.bulk(_CHANNEL), shown], 2)


def broken_redirection(number: int) -> bytes:
    """Encode the RESP3 push which reports that the REDIRECT target *number* has disconnected."""
    return replies.push([replies.bulk(b"tracking-redir-broken"), replies.integer(number)], 3)


def _keys_read(words: list[bytes]) -> Iterable[bytes]:
    """Return the keys that a command reads. For a script, these are all its declared keys."""
    try:
        command = command_for(words)
    except CommandError:
        return ()
    is_script = command.name.startswith(("eval", "fcall"))
    return keys_of(command, words) if is_script or Kind.WRITE not in command.kind else ()


def keys_written(commands: bytes) -> tuple[list[bytes], bool]:
    """Return the keys that the RESP-encoded *commands* name and may have changed, and whether any key may have."""
    keys, are_all = list[bytes](), False
    for words in words_of(commands):
        try:
            command = command_for(words)
        except CommandError:
            continue
        if Kind.WRITE in command.kind:
            keys += keys_of(command, words)
            are_all |= command.name in ("flushall", "flushdb", "swapdb")
    return keys, are_all
