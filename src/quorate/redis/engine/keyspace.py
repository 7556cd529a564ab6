"""The whole replicated state: all databases and what they share, under one checkpoint tree."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import chain
from typing import Any, Final

from quorate import features
from quorate.contract.tracking import EVERYTHING, Tracker
from quorate.messages.tree import Path
from quorate.redis.engine.changes import Changes
from quorate.redis.engine.clock import Clock
from quorate.redis.engine.database import Database
from quorate.redis.engine.deadlines import Deadlines
from quorate.redis.engine.fields import ExpiringHashes
from quorate.redis.engine.journal import Journal
from quorate.redis.engine.libraries import Libraries
from quorate.redis.engine.limits import EXPIRED_KEYS_A_STEP, LONGEST_STRING_BY_DEFAULT
from quorate.redis.engine.lines import Lines
from quorate.redis.engine.memory import Memory
from quorate.redis.engine.operation import DATABASES
from quorate.redis.engine.paged.pages import SHAPE, PageCodec, Paged, Pages
from quorate.redis.engine.pieces import Pieces
from quorate.redis.engine.publications import Publications
from quorate.redis.engine.removals import Removals
from quorate.redis.engine.script_access import DeniedClients
from quorate.redis.engine.script_cache import ScriptCache
from quorate.redis.engine.settings import EVENTS, LONGEST, SharedSettings
from quorate.redis.engine.watcher import Watcher, wanted_events
from quorate.redis.engine.work import Work
from quorate.state import Forest, PlainCodec, Shape, Table

_PAGES: Final = DATABASES + 3
"""The number of the table that holds the pages of large values."""


class Keyspace:
    """All databases under one checkpoint tree: a table for each, and one for global state."""

    _VERSION = b"version"
    _ORDER = b"databases"
    _MEMORY = b"memory"
    _OFFSET = b"time offset"
    _has_read_all = False  # in the last `install`

    def __init__(self) -> None:
        self.clock = Clock()
        self.deadlines: Deadlines[Database] = Deadlines(self.clock)
        self.field_deadlines: Deadlines[ExpiringHashes] = Deadlines(self.clock)
        self.whole: Table[Any] = Table(PlainCodec(), Shape(bits=1, levels=1), prefix=(DATABASES,))
        """The table of global state, shared by all databases."""
        self.journal = Journal()
        self.work = Work(self.clock)
        self.tracker = Tracker()
        self._whole = whole = self.journal.around(self.whole)
        """The global state table (`whole`), wrapped for undo logging. Commands must write through this."""
        self._removals = Removals(whole)
        self.scripts = ScriptCache(whole)
        self.denied_scripts = DeniedClients(whole, self.journal)
        self._messages: Table[Any] = Table(PlainCodec(), prefix=(DATABASES + 2,))
        self.publications = Publications(whole, self.journal.around(self._messages), self.clock)
        self.changes = Changes(whole)
        self.lines = Lines(whole)
        self.libraries = Libraries(whole)
        self.settings = SharedSettings(whole)
        self.events: frozenset[int] = frozenset()
        """The enabled keyspace notifications (`notify-keyspace-events`)."""
        self.longest_string = LONGEST_STRING_BY_DEFAULT
        """Maximum string length in bytes, from state format 2 on (`proto-max-bulk-len`)."""
        self._pages = Pages(Table(PageCodec(), SHAPE, prefix=(_PAGES,)), self.work, self.journal)
        self._tables = self._create_databases()
        """The databases in the order of their tables."""
        self.databases = self._tables.copy()
        """The databases by the numbers that clients know. SWAPDB exchanges two."""
        self.deadlines.watch(self._tables)
        self.memory = Memory(self._tables, self.deadlines, self.clock, self.work)
        self._large: Table[Any] = Table(PlainCodec(), prefix=(DATABASES + 1,))
        self.pieces = Pieces(self._large)
        self._forest = self._join_tables()
        self.digest = self._forest.digest
        self.release = self._forest.release
        self.fetch = self._forest.fetch
        self.record_changes = self._forest.record_changes

    def _create_databases(self) -> list[Database]:
        shared = self.deadlines, self.field_deadlines, self._removals, self.journal, self._pages, self.tracker
        databases = [Database(number, self.clock, *shared) for number in range(DATABASES)]
        self.field_deadlines.watch([database.expiring for database in databases])
        return databases

    def _join_tables(self) -> Forest:
        tables = [*(database.table for database in self._tables), self.whole, self._large, self._messages]
        for table in tables:  # a large value changes together with its key, so its pages need no tracking
            table.tracker = self.tracker
        return Forest([*tables, self._pages.table], later=3)

    def row_count(self) -> int:
        """The number of keys in all databases, and of pages of large values."""
        return sum(len(database.table) for database in self._tables) + len(self._pages.table)

    def monotonic(self, microseconds: int) -> int:
        """Convert an agreed time to the monotonic scale of `Clock.milliseconds`."""
        return microseconds // 1000 + self.clock.offset

    def time_set_back(self, microseconds: int) -> None:
        """Keep the clock monotonic when the agreed time is set back. Rounding up keeps expired keys expired."""
        self.clock.offset += -(-microseconds // 1000)
        self.whole.put(self._OFFSET, self.clock.offset)

    def begin(self, microseconds: int, state_format: int) -> None:
        """Begin a new operation at an agreed time. It gets the next version."""
        self.clock.milliseconds = self.monotonic(microseconds)
        self.clock.version += 1
        self.clock.state_format = state_format
        if state_format < features.INCREMENTAL_EXPIRY:
            self.purge(EXPIRED_KEYS_A_STEP)
        elif self.clock.is_watching or self.changes.are_tracked(self.clock.milliseconds):
            self.memory.follow_format()
            self.clock.watcher = Watcher(self)

    def end(self, source: bytes, seed: bytes) -> None:
        """Finish an operation: evict keys if memory is over the limit, and record changes for any listeners."""
        watcher = self.clock.watcher
        if watcher is None:
            return
        self.memory.make_room(seed, self.clock.version)
        self.clock.watcher = None
        if not self.changes.are_tracked(self.clock.milliseconds):
            return
        if watcher.keys or watcher.are_all_changed:
            self.changes.add(source, None if watcher.are_all_changed else sorted(watcher.keys))

    def ended(self, event: bytes) -> int:
        """Return the number of keys or fields that have gone so far. *event* is `expired`, `evicted` or `hexpired`."""
        return self._removals.total(event)

    def purge(self, most: int) -> None:
        """Remove up to *most* expired keys."""
        if self.deadlines:
            self.deadlines.purge(most)

    def purge_fields(self, most: int) -> None:
        """Remove up to *most* expired fields of hashes."""
        while most > 0 and self.field_deadlines.is_behind:
            number, key = self.field_deadlines.first()
            most -= self._tables[number].expire_fields(key, most)

    def freeze(self, sequence_number: int) -> None:
        """Snapshot the current contents as checkpoint *sequence_number*. `digest` hashes it later."""
        self.whole.put(self._VERSION, self.clock.version)
        if self.memory.limit:
            self.whole.put(self._MEMORY, self.memory.plain)
        else:
            self.whole.delete(self._MEMORY)
        self._pages.write()
        self._forest.freeze(sequence_number)

    def revert(self) -> None:
        """Go back to the newest checkpoint."""
        for database in self._tables:
            database.revert()
        if outdated := self._pages.revert():
            self._learn_keys(outdated)
        self.whole.revert()
        self._large.revert()
        self._messages.revert()
        self._learn_whole()

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Apply the state tree *leaves* from a state transfer, making the result checkpoint *sequence_number*."""
        self.whole.put(self._VERSION, self.clock.version)
        self._pages.write()
        is_whole = () in leaves or sum(len(database.table) for database in self._tables) <= len(leaves)
        indexed = [each for each in self._tables if not is_whole and (each.deadlines or each.large.values)]
        replaced = {database: database.keys_to_index(leaves) for database in indexed}
        self._forest.install(sequence_number, leaves)
        self._learn_whole()
        changed = self._pages.installed(leaves, _PAGES)
        self._has_read_all = is_whole
        if is_whole:
            self._learn_keys(changed)
            return
        unchanged = self._unchanged_values(changed)
        for database in self._tables:
            outdated = [key for key, value in database.large.values.items() if value.number not in unchanged]
            keys = chain(replaced.get(database, ()), database.keys_to_index(leaves), outdated)
            database.learn_some(dict.fromkeys(keys), unchanged)

    def rebuild_indexes(self) -> None:
        """Rebuild the deadline and paged-value indexes after a repair. `install` misses keys lost to corruption."""
        if not self._has_read_all:
            self._learn_keys(set())

    def _unchanged_values(self, changed: set[int]) -> dict[int, Paged]:
        present = (value for database in self._tables for value in database.large.values.values())
        return {value.number: value for value in present if changed.isdisjoint(value.numbers())}

    def _learn_keys(self, changed: set[int]) -> None:
        """Reload all deadlines, and the large values that have a part whose number is in *changed*."""
        unchanged = self._unchanged_values(changed)
        for database in self._tables:
            database.learn(database.table.keys_to_index(()), unchanged)
        self.deadlines.watch(self._tables)

    def _learn_whole(self) -> None:
        """Reload the fields that cache the global table."""
        self.clock.version = self.whole.get(self._VERSION) or 0
        self.clock.offset = self.whole.get(self._OFFSET) or 0
        self._learn_settings(self.whole.get(self._MEMORY))

    def _learn_settings(self, memory: list[Any] | None) -> None:
        self.databases[:] = [self._tables[number] for number in self.whole.get(self._ORDER) or range(DATABASES)]
        self.memory.restore(memory)
        self._apply_settings()

    def atomically(self, run: Callable[..., bytes], *arguments: object) -> bytes:
        """Call *run* and return its result. If it raises, roll back its changes."""
        watcher, memory = self.clock.watcher, None
        if watcher is not None:
            memory, noted = self.memory.plain, (watcher.keys, watcher.are_all_changed, watcher.is_full)
            watcher.keys = set()
        self._pages.limit_steps()
        level, steps, headroom = self.journal.open(), len(self._pages.steps), self.work.headroom[0]
        try:
            result = run(*arguments)
        except BaseException:
            self.work.headroom[0] = headroom
            self._pages.undo(steps)
            self.journal.undo(level)
            self._learn_settings(memory)
            self.clock.watcher = watcher
            if watcher is not None:
                watcher.keys, watcher.are_all_changed, watcher.is_full = noted
            raise
        self.journal.keep(level)
        if watcher is not None:
            noted[0].update(watcher.keys)
            watcher.keys = noted[0]
        return result

    def change_settings(self, values: Mapping[bytes, bytes]) -> None:
        """Update settings, with effect from the next command."""
        self.settings.change(values)
        self.tracker.change(EVERYTHING)
        self._apply_settings()
        if self.clock.is_watching and self.clock.watcher is None:
            self.clock.watcher = Watcher(self)

    def _apply_settings(self) -> None:
        self.events = wanted_events(self.settings.get(EVENTS))
        self.longest_string = int(self.settings.get(LONGEST))
        self.memory.apply(self.settings)
        self.clock.is_watching = bool(self.events or self.memory.limit)

    def exchange(self, one: int, other: int) -> None:
        """Swap the numbers of two databases (SWAPDB), in constant time."""
        self.tracker.change(EVERYTHING)
        databases = self.databases
        databases[one], databases[other] = databases[other], databases[one]
        for number in (one, other):
            self._removals.note_exchange(databases[number].number, self.clock.version)
        if self.clock.watcher is not None:
            self.clock.watcher.note_all()
        self._whole.put(self._ORDER, bytes(database.number for database in databases))
