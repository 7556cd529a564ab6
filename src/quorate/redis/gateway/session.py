"""What one connection has said about itself so far: database, protocol, name, transaction, watched keys and so on."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from hashlib import blake2b
from typing import Final, NamedTuple
from typing import Protocol as Interface

from quorate.redis.engine.operation import Protocol
from quorate.redis.gateway.listening import Audience, Topic
from quorate.redis.gateway.pause import Pause
from quorate.redis.gateway.scanner import Command
from quorate.redis.gateway.tools.command_facts import KNOWN
from quorate.redis.gateway.tools.journal import Journal
from quorate.redis.gateway.tools.rules import Rules
from quorate.redis.gateway.tools.settings import GatewaySettings
from quorate.redis.gateway.tracking import Tracker, Tracking, broken_redirection, invalidation, keys_written
from quorate.redis.gateway.users import DEFAULT, User, Users

WatchedKey = tuple[int, bytes]
"""A database and a key in it."""
WATCHED_KEY_OVERHEAD: Final = 32
"""How many bytes a watched key takes besides its name, in an operation and here."""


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
    """Whether a command was refused when it came. Then EXEC refuses everything."""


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
    """Whether a WATCH got no answer, or none yet. EXEC must not run as if nothing had been watched."""
    topics: dict[Topic, Audience] = field(default_factory=dict)
    """What the client has subscribed to, and the audience that it belongs to for that."""
    tracking: Tracking | None = None
    """How the client keeps values in its own memory. None: it does not say that it does."""
    asked_at: float = 0.0
    """When the command in progress was sent to the cluster, by `time.perf_counter`."""
    last_command: bytes = b""
    """The name of the command that was answered last."""

    @property
    def is_listening(self) -> bool:
        """Whether the client uses RESP2 and has subscribed to something. Then it may send few other commands."""
        return self.protocol == 2 and bool(self.topics)

    @property
    def is_plain(self) -> bool:
        """Whether plain commands may go to the cluster as they come."""
        is_free = self.queue is None and self.is_authenticated and self.user.rules is None
        return is_free and not self.is_next_skipped and not self.is_listening

    @property
    def is_ordinary(self) -> bool:
        """Whether plain commands and their replies need only the database and the protocol."""
        is_silent = self.are_replies_off or self.is_reply_skipped
        return self.is_plain and not is_silent and not self.topics and self.tracking is None

    def audible(self, reply: bytes) -> bytes:
        """The reply, or nothing while replies are not sent."""
        return b"" if self.are_replies_off or self.is_reply_skipped else reply

    def begin_command(self) -> None:
        """The next command begins, or the next run of commands."""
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
        """The transaction is over, executed or not."""
        self.queue = None
        self.unwatch()

    def reset(self) -> None:
        """Make the session as if the connection were new."""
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
        """Tell the client of no more changes."""
        if self.tracking is not None:
            self.tracking.tracker.remove(self)

    def become(self, user: User) -> None:
        """AUTH succeeded."""
        self.user, self.is_authenticated = user, True


class ClusterFacts(NamedTuple):
    """What a gateway can tell of its cluster."""

    replicas: int = 1
    faults: int = 0
    """How many replicas may fail or lie."""
    quorum: int = 1
    """How many replicas have an operation that was answered."""
    durability: str = "memory"

    @property
    def is_stored(self) -> bool:
        """Whether the replicas keep the data on disk."""
        return self.durability != "memory"


class Peer(Interface):
    """The socket of a session."""

    @property
    def is_blocked(self) -> bool:
        """Whether the client waits until there is something for its command."""

    def push(self, output: bytes) -> None:
        """Send something that is no reply."""

    def close_after_reply(self) -> None:
        """Close when the reply to the present command is written."""

    def unblock(self, reply: bytes) -> bool:
        """End the waiting of a blocked client with this reply. Returns whether it was blocked."""

    def after_reply(self, action: Callable[[], None]) -> None:
        """Do something when the reply in progress was sent, or now if there is none."""

    def abort(self) -> None:
        """Close now."""


class Roster:
    """The open sessions of one gateway, and what they share."""

    def __init__(
        self,
        clock: Callable[[], float],
        users: Users,
        cluster: ClusterFacts = ClusterFacts(),  # noqa: B008
        settings: GatewaySettings | None = None,
        pause: Pause | None = None,
    ) -> None:
        self.clock = clock
        self.users = users
        self.cluster = cluster
        self.settings = settings or GatewaySettings()
        self.pause = pause or Pause(clock, None)
        self.journal = Journal(clock, map(str.encode, KNOWN))
        self.opened_at = clock()
        self._started_at = int(time.time())
        self.peers: Mapping[int, Peer] = {}
        """By number the sockets of the sessions."""
        self.sessions: dict[int, Session] = {}
        self.audiences: dict[bytes, Audience] = {}
        """By name of a user its connections that subscribed to something."""
        self.trackers: dict[bytes, Tracker] = {}
        """By name of a user its connections that track keys."""
        self.run_id = secrets.token_bytes(8)
        """Another one for each start of a gateway."""
        self.lines: set[bytes] = set()
        """The lines in which clients of this gateway wait (`waiting_room`)."""
        self._last_number = 0
        self.stop_express: Callable[[], None] = lambda: None
        """Has all clients served here (`express`)."""

    def open(self, address: str = "", local_address: str = "") -> Session:
        """A new session with a number of its own."""
        self._last_number += 1
        now = self.clock()
        session = Session(
            self._last_number, address, local_address, now, now, self.users.default, is_authenticated=self.users.is_open
        )
        self.sessions[session.number] = session
        return session

    def is_administrator(self, session: Session) -> bool:
        """Whether the client may change the gateway, and see what others do: only the user `default` may, and those
        that it has made, if their rules allow the command."""
        return session.user.name == DEFAULT or session.user.rules is not None

    def refusal(self, session: Session, words: list[bytes]) -> bytes | None:
        """Why the rules of the user do not allow a command. None: they do, or there are none."""
        if session.user.rules is None:
            return None
        user = self.users.get(session.user.name)
        rules = Rules() if user is None or user.rules is None else user.rules  # it may have been removed just now
        refusal = rules.refusal(words)
        return None if refusal is None else refusal.reply

    def last_save(self) -> int:
        """When the data were stored last, in seconds since 1970. Whatever was answered is stored, unless the cluster
        keeps its data in memory."""
        return int(time.time()) if self.cluster.is_stored else self._started_at

    def visible_to(self, viewer: Session) -> list[Session]:
        """The sessions that CLIENT LIST shows. The user `default` sees all of them. Others see only their own, since
        the list has names and addresses, and users may be strangers to each other."""
        sees_all = self.is_administrator(viewer)
        return [session for session in self.sessions.values() if sees_all or session.user.name == viewer.user.name]

    def audience_of(self, user: User) -> Audience:
        """The subscribers of a user."""
        return self.audiences.setdefault(user.name, Audience())

    def line_of(self, question: bytes) -> bytes:
        """The name of the line of those who ask the same while they wait. No other gateway has a line of this name."""
        return blake2b(question, key=self.run_id, digest_size=16).digest()

    def tracker_of(self, user: User) -> Tracker:
        """The connections of a user that track keys."""
        return self.trackers.setdefault(user.name, Tracker())

    def announce(
        self, tracker: Tracker, keys: list[bytes] | None, source: bytes = b"", *, is_certain: bool = True
    ) -> None:
        """Tell the clients of a user that these keys have changed. None: all keys may have.

        A client that is just reading is told after the reply, which may be older than the change.
        """
        for session, changed in tracker.announce(keys, source, is_certain=is_certain):
            self.peers[session.number].after_reply(partial(self._invalidate, session, changed))

    def remember(self, session: Session, tracking: Tracking, commands: bytes, *, is_transaction: bool = False) -> None:
        """A client that tracks keys is about to read those of these canonical commands."""
        tracking.tracker.remember(session, tracking, commands, is_transaction)
        if surplus := tracking.tracker.surplus():
            self.announce(tracking.tracker, surplus, is_certain=False)

    def announce_written(self, session: Session, commands: bytes) -> None:
        """A client of this gateway has sent these canonical commands, which may have changed keys."""
        source = session.tracking.source if session.tracking else b""
        if any(self.trackers.values()) and (keys := keys_written(commands)):
            for tracker in self.trackers.values():
                self.announce(tracker, keys, source, is_certain=False)

    def _invalidate(self, session: Session, keys: list[bytes] | None) -> None:
        tracking = session.tracking
        if tracking is None:
            return
        receiver = self.sessions.get(tracking.redirect or session.number)
        if receiver is None:
            tracking.is_redirect_broken = True
            output = broken_redirection(tracking.redirect) if session.protocol == 3 else b""
            receiver = session
        else:
            output = invalidation(keys, receiver.protocol, is_listening=bool(receiver.topics))
        if output:
            self.peers[receiver.number].push(output)

    def listening(self) -> list[Audience]:
        """The audiences that have subscribers."""
        return [each for each in self.audiences.values() if each] if self.audiences else []

    def audiences_visible_to(self, viewer: Session) -> list[Audience]:
        """The audiences that PUBSUB shows, by the same rule as `visible_to`."""
        return [each for name, each in self.audiences.items() if viewer.user.name in (DEFAULT, name)]

    def close(self, session: Session) -> None:
        """The connection is gone."""
        session.stop_listening()
        session.stop_tracking()
        self.journal.monitors.pop(session.number, None)
        self.sessions.pop(session.number, None)
