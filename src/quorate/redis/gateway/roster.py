"""The open sessions of one gateway, and what they share."""

from __future__ import annotations

import os
import secrets
import time
from collections.abc import Callable, Mapping
from functools import partial
from hashlib import blake2b
from typing import NamedTuple
from typing import Protocol as Interface

from quorate.gateways.strangers import describe_refusal
from quorate.redis.gateway import replies
from quorate.redis.gateway.abandoned import AbandonedWrites
from quorate.redis.gateway.listening import Audience
from quorate.redis.gateway.pause import Pause
from quorate.redis.gateway.scanner import name_of_command, split_commands
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tools.command_facts import KNOWN
from quorate.redis.gateway.tools.journal import Journal
from quorate.redis.gateway.tools.rules import SCRIPTS, Rules
from quorate.redis.gateway.tools.settings import GatewaySettings
from quorate.redis.gateway.tracking import Reader, Tracker, Tracking, broken_redirection, invalidation, keys_written
from quorate.redis.gateway.users import DEFAULT, User, Users


class ClusterFacts(NamedTuple):
    """The properties of the cluster that a gateway reports in INFO and WAIT."""

    replicas: int = 1
    faults: int = 0
    """Number of Byzantine replicas tolerated (f)."""
    quorum: int = 1
    """Quorum size: the minimum number of replicas that hold an acknowledged operation."""
    durability: str = "memory"

    @property
    def is_stored(self) -> bool:
        """Whether the replicas keep the data on disk."""
        return self.durability != "memory"


class Peer(Interface):
    """The interface to a session's socket."""

    @property
    def is_blocked(self) -> bool:
        """Whether the client is waiting in a blocking command."""

    def push(self, output: bytes) -> None:
        """Send a push message."""

    def close_after_reply(self) -> None:
        """Close when the reply to the present command is written."""

    def unblock(self, reply: bytes) -> bool:
        """Unblock the client with *reply*. Return whether it was blocked."""

    def apply_rules(self) -> None:
        """Unblock the client with an error if changed ACL rules no longer allow its command."""

    def after_reply(self, action: Callable[[], None]) -> None:
        """Call *action* after the pending reply is sent, or now if there is none."""

    def abort(self) -> None:
        """Close the connection at once, discarding unsent output."""


class Roster:
    """The registry of a gateway's open sessions, and their shared state."""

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
        self.remedy = "Pass `password=` to `serve_redis`"
        """Tells a stranger how the gateway gets a password."""
        self.cluster = cluster
        self.settings = settings or GatewaySettings()
        self.pause = pause or Pause(clock)
        self.abandoned = AbandonedWrites(clock, self.pause)
        self.journal = Journal(clock, map(str.encode, KNOWN))
        self.opened_at = clock()
        self._started_at = int(time.time())
        self.peers: Mapping[int, Peer] = {}
        """Sockets by session number."""
        self.sessions: dict[int, Session] = {}
        self.audiences: dict[bytes, Audience] = {}
        """Subscriptions by user name."""
        self.trackers: dict[bytes, Tracker] = {}
        """Key tracking state by user name."""
        self.run_id = secrets.token_bytes(8)
        """A random id for this run of the gateway."""
        self.lines: set[bytes] = set()
        """The names of this gateway's non-empty wait queues (`waiting_room`)."""
        self.memory_peak = 0
        """The highest `used_memory` that INFO has shown at this gateway. The replicas keep no such number."""
        self._last_number = 0
        self.stop_express: Callable[[], None] = lambda: None
        """Returns all clients from the native fast path (`express`) to Python."""
        self.count_express: Callable[[], None] = lambda: None
        """Adds the fast path's counters to the statistics."""

    def open(self, address: str = "", local_address: str = "", *, is_stranger: bool = False) -> Session:
        """Create and register a session with a unique number."""
        self._last_number += 1
        now = self.clock()
        session = Session(self._last_number, address, local_address, now, now, self.users.default, False, is_stranger)
        self.log_out(session)
        self.sessions[session.number] = session
        return session

    def log_out(self, session: Session) -> None:
        """Give a session the user and the rights that it has before AUTH."""
        session.user, session.is_authenticated = self.users.default, self.users.is_open and not session.is_stranger

    def denial(self, session: Session) -> bytes | None:
        """Return the error for a stranger, as long as there is no password that it could give for `default`."""
        if session.is_stranger and self.users.is_open:
            return replies.error(b"DENIED " + os.fsencode(describe_refusal("password", self.remedy)))
        return None

    def is_administrator(self, session: Session) -> bool:
        """Whether the session may configure the gateway and inspect other clients.

        This holds for the user `default`, and for users created by ACL SETUSER, whose rules are checked separately.
        """
        return session.user.name == DEFAULT or session.user.rules is not None

    def refusal(self, session: Session, words: list[bytes]) -> bytes | None:
        """Return an error reply if the user's ACL rules forbid the command, or None."""
        if session.user.rules is None:
            return None
        refusal = self._rules_of(session.user.name).refusal(words)
        return None if refusal is None else refusal.reply

    def denied_to_scripts(self, session: Session, commands: bytes) -> list[str]:
        """Return the commands that the user's ACL rules forbid inside scripts, if *commands* includes a script."""
        if session.user.rules is None:
            return []
        has_script = any(name_of_command(each) in SCRIPTS for each in split_commands(commands))
        return self._rules_of(session.user.name).denied_to_scripts() if has_script else []

    def unauthorised_sessions(self, name: bytes) -> list[Session]:
        """Return the sessions with a subscription or MONITOR that this user's current rules forbid.

        This includes sessions that subscribed as this user and have since switched to another.
        """
        rules, audience = self._rules_of(name), self.audiences.get(name)
        found = []
        for session in self.sessions.values():
            is_own = session.user.name == name
            granted = [topic.command for topic, its in session.topics.items() if is_own or its is audience]
            if is_own and session.number in self.journal.monitors:
                granted.append([b"monitor"])
            if any(rules.refusal(words) is not None for words in granted):
                found.append(session)
        return found

    def _rules_of(self, name: bytes) -> Rules:
        user = self.users.get(name)
        return Rules() if user is None or user.rules is None else user.rules  # it may have been removed just now

    def last_save(self) -> int:
        """Return the Unix time for LASTSAVE: now if the cluster is durable, and otherwise the gateway's start time."""
        return int(time.time()) if self.cluster.is_stored else self._started_at

    def visible_to(self, viewer: Session) -> list[Session]:
        """Return the sessions that CLIENT LIST shows to *viewer*: all for an administrator, else those of its user.

        The list has names and addresses, which must not leak between users.
        """
        sees_all = self.is_administrator(viewer)
        return [session for session in self.sessions.values() if sees_all or session.user.name == viewer.user.name]

    def audience_of(self, user: User) -> Audience:
        """Return the registry of a user's subscriptions, creating it if needed."""
        return self.audiences.setdefault(user.name, Audience())

    def line_of(self, question: bytes) -> bytes:
        """Return the id, unique to this gateway, of the wait queue whose condition the query *question* checks."""
        return blake2b(question, key=self.run_id, digest_size=16).digest()

    def tracker_of(self, user: User) -> Tracker:
        """Return a user's CLIENT TRACKING state, creating it if needed."""
        return self.trackers.setdefault(user.name, Tracker())

    def announce(
        self, tracker: Tracker, keys: list[bytes] | None, source: bytes = b"", *, is_certain: bool = True
    ) -> None:
        """Send invalidations for *keys*, or for all keys if None, to one user's tracking clients.

        A client with a command in flight gets them after its reply, which may predate the change.
        """
        for session, changed in tracker.announce(keys, source, is_certain=is_certain):
            self.peers[session.number].after_reply(partial(self._invalidate, session, changed))

    def remember(self, session: Session, tracking: Tracking, commands: bytes, *, is_transaction: bool = False) -> None:
        """Record the keys that a tracking client is about to read with the RESP-encoded *commands*."""
        tracking.tracker.remember(session, tracking, commands, is_transaction)
        if surplus := tracking.tracker.surplus():
            self.announce(tracking.tracker, surplus, is_certain=False)

    def announce_written(self, session: Session, commands: bytes) -> None:
        """Send invalidations for the keys that a local client's RESP-encoded *commands* may have changed."""
        source = session.tracking.source if session.tracking else b""
        if not any(self.trackers.values()):
            return
        keys, are_all = keys_written(commands)
        for name, tracker in self.trackers.items():
            if are_all and name == session.user.name:  # a refused flush must not empty the caches of other users
                self.announce(tracker, None, is_certain=False)
            elif keys:
                self.announce(tracker, keys, source, is_certain=False)

    def _invalidate(self, reader: Reader, keys: list[bytes] | None) -> None:
        tracking = reader.tracking
        if tracking is None:  # also if the connection is gone
            return
        session = self.sessions[reader.number]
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
        """Return the subscriptions of each user that has any."""
        return [each for each in self.audiences.values() if each] if self.audiences else []

    def audiences_visible_to(self, viewer: Session) -> list[Audience]:
        """Return the subscriptions that PUBSUB shows: all for the user `default`, and otherwise the viewer's own."""
        return [each for name, each in self.audiences.items() if viewer.user.name in (DEFAULT, name)]

    def close(self, session: Session) -> None:
        """Remove a disconnected session, with its subscriptions and tracking."""
        session.stop_listening()
        session.stop_tracking()
        self.journal.monitors.pop(session.number, None)
        self.sessions.pop(session.number, None)
