"""Per-connection state: database, protocol, name, transaction, watched keys and subscriptions."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from quorate.redis.engine.operation import Protocol
from quorate.redis.gateway.listening import Audience, Topic
from quorate.redis.gateway.scanner import Command
from quorate.redis.gateway.tracking import Tracking
from quorate.redis.gateway.users import User

WatchedKey = tuple[int, bytes]
"""A database and a key in it."""
WATCHED_KEY_OVERHEAD: Final = 32
"""Bytes charged per watched key in addition to its name."""


def size_of_watched(keys: Iterable[WatchedKey]) -> int:
    """How many bytes it takes to watch *keys*."""
    return sum(WATCHED_KEY_OVERHEAD + len(key) for _, key in keys)


@dataclass(slots=True)
class Queue:
    """The commands between MULTI and EXEC."""

    commands: list[Command] = field(default_factory=list)
    size: int = 0
    """The number of bytes of all commands."""
    is_broken: bool = False
    """Whether a command was rejected while queueing, so that EXEC must abort."""


@dataclass(slots=True)
class Session:
    """The state of one connection. It exists only in the gateway. The replicas never see it."""

    number: int
    address: str
    local_address: str
    opened_at: float
    active_at: float
    user: User
    is_authenticated: bool
    """Whether the client has given its password, or needs none. If not, only AUTH, HELLO, RESET and QUIT are
    answered."""
    is_stranger: bool = False
    """Whether the gateway had no password when the client connected, and the client is not of its own system user."""
    protocol: Protocol = 2
    database: int = 0
    name: bytes = b""
    library_name: bytes = b""
    library_version: bytes = b""
    are_replies_off: bool = False
    """Whether no replies are sent until CLIENT REPLY ON."""
    is_reply_skipped: bool = False
    """Whether the reply to the present command is not sent, after CLIENT REPLY SKIP."""
    is_next_skipped: bool = False
    """Whether the present command, or a part of the present transaction, is CLIENT REPLY SKIP."""
    queue: Queue | None = None
    """The commands of a transaction. None: there is no transaction."""
    watched: dict[WatchedKey, int] = field(default_factory=dict)
    """The version that each watched key had when it was first watched."""
    watched_bytes: int = 0
    is_watch_lost: bool = False
    """Whether a WATCH has failed or is still unanswered, in which case EXEC must be refused."""
    topics: dict[Topic, Audience] = field(default_factory=dict)
    """The subscribed topics, each with the registry that holds the subscription."""
    tracking: Tracking | None = None
    """The CLIENT TRACKING options, or None if tracking is off."""
    asked_at: float = 0.0
    """When the command in progress was sent to the cluster, by `time.perf_counter`."""
    last_command: bytes = b""
    """The name of the command that was answered last."""

    @property
    def is_listening(self) -> bool:
        """Whether the client is in RESP2 subscriber mode, which allows only a few commands."""
        return self.protocol == 2 and bool(self.topics)

    @property
    def is_plain(self) -> bool:
        """Whether data commands can be forwarded in bulk: no MULTI, AUTH, ACL or reply mode needs a check of each."""
        is_free = self.queue is None and self.is_authenticated and self.user.rules is None
        return is_free and not self.is_next_skipped and not self.is_listening

    @property
    def is_ordinary(self) -> bool:
        """Whether the native fast path can serve the session, which needs only its database and protocol."""
        is_silent = self.are_replies_off or self.is_reply_skipped
        return self.is_plain and not is_silent and not self.topics and self.tracking is None

    def audible(self, reply: bytes) -> bytes:
        """Return *reply*, or empty bytes if CLIENT REPLY suppresses it."""
        return b"" if self.are_replies_off or self.is_reply_skipped else reply

    def begin_command(self) -> None:
        """Advance the CLIENT REPLY SKIP state at the start of a command or a run of commands."""
        self.is_reply_skipped, self.is_next_skipped = self.is_next_skipped, False

    def watch(self, keys: Sequence[WatchedKey], versions: Sequence[int]) -> None:
        """Remember the version of each key."""
        self.watched.update(zip(keys, versions, strict=True))
        self.watched_bytes += size_of_watched(keys)

    def unwatch(self) -> None:
        """Forget all watched keys."""
        self.watched.clear()
        self.watched_bytes = 0
        self.is_watch_lost = False

    def end_transaction(self) -> None:
        """Discard the transaction queue and the watched keys."""
        self.queue = None
        self.unwatch()

    def reset(self) -> None:
        """Reset the connection state, as for RESET."""
        self.end_transaction()
        self.stop_listening()
        self.stop_tracking()
        self.are_replies_off = self.is_next_skipped = False
        self.protocol, self.database, self.name = 2, 0, b""

    def stop_listening(self) -> None:
        """Forget all subscriptions."""
        for topic, audience in list(self.topics.items()):
            audience.remove(topic, self)

    def stop_tracking(self) -> None:
        """Turn off CLIENT TRACKING."""
        if self.tracking is not None:
            self.tracking.tracker.remove(self)

    def become(self, user: User) -> None:
        """Switch to *user* after a successful AUTH."""
        self.user, self.is_authenticated = user, True
