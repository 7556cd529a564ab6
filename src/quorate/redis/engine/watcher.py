"""Observes key changes for client tracking, keyspace notifications and `maxmemory`.

Gateways want to know which keys an operation has changed (`changes`), `notify-keyspace-events` asks for messages about
what happens to keys, and `maxmemory` needs their sizes. Each database tells the watcher which key it is about to
change. Without a watcher that costs nothing.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorate import features
from quorate.redis.engine.errors import CommandError, NoSpace, out_of_room
from quorate.redis.engine.events import CLASS_OF, Change, Event, events_of
from quorate.redis.engine.memory import GROWING, OUT_OF_MEMORY

if TYPE_CHECKING:
    from quorate.redis.engine.command import Call, Command
    from quorate.redis.engine.database import Database
    from quorate.redis.engine.keyspace import Keyspace


def wanted_events(setting: bytes) -> frozenset[int]:
    """Return the flag letters of `notify-keyspace-events`, or an empty set if neither K nor E enables a channel."""
    return frozenset(setting) if set(setting) & set(b"KE") else frozenset()


def discarded_transaction(reason: str) -> CommandError:
    """Return the EXECABORT error for a transaction in which a command was refused for *reason*."""
    return CommandError(f"EXECABORT Transaction discarded because of: {reason}")


class Watcher:
    """Observes the key changes of one operation."""

    __slots__ = ("_is_disk_full", "_keyspace", "_later", "_touched", "are_all_changed", "is_full", "keys")

    def __init__(self, keyspace: Keyspace, *, is_disk_full: bool = False) -> None:
        self._is_disk_full = is_disk_full
        self._keyspace = keyspace
        self.keys: set[bytes] = set()
        """The keys that the operation has changed."""
        self.are_all_changed = False
        self.is_full: bool | None = None
        """Whether commands that grow the data are refused, or None to decide when the next one starts."""
        self._touched: dict[tuple[Database, bytes], bool] = {}
        """The keys that the present command has changed, and whether they were there before."""
        self._later: list[Event] = []
        """Extra events to publish after the command's own."""

    @property
    def why_full(self) -> str:
        """Return the out-of-disk or out-of-memory error."""
        return out_of_room(self._keyspace.clock.state_format) if self._is_disk_full else OUT_OF_MEMORY

    def note(self, database: Database, key: bytes) -> None:
        """Record that a key is about to change."""
        self.keys.add(key)
        self._keyspace.memory.note(database, key)
        if (database, key) not in self._touched:
            self._touched[database, key] = key in database.table

    def note_all(self, database: Database | None = None) -> None:
        """Record that any key may have changed. With *database*, that database is being flushed."""
        self.are_all_changed = True
        if database is not None:
            self._keyspace.memory.forget(database)

    def note_end(self, database: Database, key: bytes, event: bytes) -> None:
        """Record that a key or its fields are about to expire or be evicted, and publish *event*."""
        self.keys.add(key)
        self._keyspace.memory.note(database, key)
        self._send([Event(event, self._number_of(database), key)])

    def add(self, name: bytes, database: Database, key: bytes) -> None:
        """Queue an extra event for the current command."""
        self._later.append(Event(name, self._number_of(database), key))

    def run(self, call: Call, command: Command, arguments: list[bytes]) -> bytes:
        """Run a command, publish its events and count its changes. Reentrant, because scripts run commands."""
        around = self._touched, self.is_full
        self._touched = {}
        if self.is_full is None:
            self.is_full = self._is_disk_full or self._keyspace.memory.is_full
        try:
            if self.is_full and command.name in GROWING:
                raise NoSpace(self.why_full)
            reply = command.handler(call, arguments)
            self._tell(command, arguments)
            return reply
        finally:
            self._count_changes()
            self._touched, self.is_full = around
            self._later.clear()

    def begin_transaction(self, names: Iterable[str]) -> None:
        """Refuse a whole transaction if memory or disk is full and any of its commands could grow the data."""
        self.is_full = self._is_disk_full or self._keyspace.memory.is_full
        if self.is_full and not GROWING.isdisjoint(names):
            raise discarded_transaction(self.why_full)
        if self._keyspace.clock.state_format < features.STRICT_MAXMEMORY:
            self.is_full = False  # so its scripts ignored the limit

    def _tell(self, command: Command, arguments: list[bytes]) -> None:
        if not self._keyspace.events:
            return
        if self._touched:
            changes = [
                Change(self._number_of(database), key, was_there, key in database.table)
                for (database, key), was_there in self._touched.items()
            ]
            self._send(events_of(command.name, arguments, changes))
        self._send(self._later)

    def _count_changes(self) -> None:
        frequencies = self._keyspace.memory.frequencies
        if frequencies is not None:
            for _, key in self._touched:
                frequencies.add(key)

    def _number_of(self, database: Database) -> int:
        return self._keyspace.databases.index(database)

    def _send(self, events: Iterable[Event]) -> None:
        wanted = self._keyspace.events
        messages = []
        for name, database, key in events:
            if CLASS_OF[name] in wanted:
                if ord("K") in wanted:
                    messages.append((b"__keyspace@%d__:%b" % (database, key), name))
                if ord("E") in wanted:
                    messages.append((b"__keyevent@%d__:%b" % (database, name), key))
        if messages:
            self._keyspace.publications.add_all(messages)
