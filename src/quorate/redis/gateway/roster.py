"""The open sessions of one gateway, and what they share."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Mapping
from functools import partial
from hashlib import blake2b
from typing import NamedTuple
from typing import Protocol as Interface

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

    def apply_rules(self) -> None:
        """The rules of the user have changed. End the waiting of a command that they do not allow."""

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
        self.pause = pause or Pause(clock)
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
        self.memory_peak = 0
        """The highest `used_memory` that INFO has shown at this gateway. The replicas keep no such number."""
        self._last_number = 0
        self.stop_express: Callable[[], None] = lambda: None
        """Has all clients served here (`express`)."""
        self.count_express: Callable[[], None] = lambda: None
        """Adds what the express has served to the statistics."""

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
        refusal = self._rules_of(session.user.name).refusal(words)
        return None if refusal is None else refusal.reply

    def denied_to_scripts(self, session: Session, commands: bytes) -> list[str]:
        """What the scripts among these commands may not call, by the rules of the user."""
        if session.user.rules is None:
            return []
        has_script = any(name_of_command(each) in SCRIPTS for each in split_commands(commands))
        return self._rules_of(session.user.name).denied_to_scripts() if has_script else []

    def trespassers(self, name: bytes) -> list[Session]:
        """The sessions that listen to more than the present rules of this user allow: its own ones, and those that
        subscribed as this user and have sent AUTH since."""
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
