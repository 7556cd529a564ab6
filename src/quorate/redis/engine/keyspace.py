"""The databases: keys with their values, versions and deadlines, on checkpointable tables."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sized
from itertools import chain
from typing import Any, Final, TypeVar, cast

from quorate import features
from quorate.contract.tracking import EVERYTHING, KEY_SET, Tracker
from quorate.messages.tree import Path
from quorate.redis.engine.changes import Changes
from quorate.redis.engine.clock import Clock
from quorate.redis.engine.deadlines import Deadlines
from quorate.redis.engine.errors import WRONG_TYPE, CommandError, NeedsOrder
from quorate.redis.engine.events import EVICTED, EXPIRED
from quorate.redis.engine.journal import Journal, Level
from quorate.redis.engine.libraries import Libraries
from quorate.redis.engine.limits import EXPIRED_KEYS_A_LOOK, EXPIRED_KEYS_A_STEP, LONGEST_STRING_BY_DEFAULT
from quorate.redis.engine.lines import Lines
from quorate.redis.engine.memory import Memory
from quorate.redis.engine.operation import DATABASES
from quorate.redis.engine.paged.large_string import LargeString, Text
from quorate.redis.engine.paged.pages import SHAPE, PageCodec, Paged, Pages
from quorate.redis.engine.pieces import Pieces
from quorate.redis.engine.publications import Publications
from quorate.redis.engine.recording import recording
from quorate.redis.engine.removals import Removals
from quorate.redis.engine.script_access import DeniedClients
from quorate.redis.engine.script_cache import ScriptCache
from quorate.redis.engine.settings import EVENTS, LONGEST, SharedSettings
from quorate.redis.engine.sizes import stored_size
from quorate.redis.engine.splitting import A_SPLIT_ELEMENT, LARGE, MOST_WHOLE, LargeKeys, elements_in, has_outgrown
from quorate.redis.engine.values import KEYS_SHAPE, Entry, EntryCodec
from quorate.redis.engine.watcher import Watcher, wanted_events
from quorate.redis.engine.work import A_LOOK_AT_A_DEADLINE, LONG_STRING, Work
from quorate.state import Forest, PlainCodec, Shape, Table
from quorate.state.compaction import compact

Kind = TypeVar("Kind")

_A_REMEMBERED_KEY: Final = 1500
"""Work charged per key for the undo log, when a script or transaction empties a database."""
_PAGES: Final = DATABASES + 3
"""The number of the table that holds the pages of large values."""
_copy: Final = EntryCodec().copy


class Database:
    """One Redis database. Expired keys are invisible to commands, even before they are removed.

    *number* identifies its table, and differs from the index that clients use after SWAPDB.

    `read` returns a value that must not be modified. `change` returns a mutable one, and gives the key a new version.
    """

    def __init__(
        self,
        number: int,
        clock: Clock,
        deadlines: Deadlines,
        removals: Removals,
        journal: Journal,
        pages: Pages,
        tracker: Tracker,
    ) -> None:
        self.number = number
        self.table: Table[Entry] = Table(EntryCodec(), KEYS_SHAPE, prefix=(number,))
        self.deadlines: dict[bytes, int] = {}
        """The expiry time of each key that has one: an index derived from the table."""
        self.large = LargeKeys(pages)
        self._clock = clock
        self._schedule = deadlines
        self._removals = removals
        self._journal = journal
        self._work = pages.work
        self._tracker = tracker  # native commands hold the table while they call `note_deadline`
        self._get = self.table.get

    def find(self, key: bytes) -> Entry | None:
        """Return a key's entry for reading, or None if the key is absent."""
        entry = self._get(key)
        if entry is None:
            return None
        if type(entry.value) is bytes and len(entry.value) > LONG_STRING:
            self._work.looked_at += len(entry.value)
        if not entry.deadline:
            return entry
        if self._clock.querying:
            raise NeedsOrder
        if self._clock.milliseconds <= entry.deadline:
            return entry
        self.expire(key)
        return None

    def cost_of_look(self, key: bytes) -> int:
        """Return the work that `find` charges for this key."""
        entry = self._get(key)
        size = len(entry.value) if entry is not None and type(entry.value) is bytes else 0
        return size if size > LONG_STRING else 0

    def version(self, key: bytes) -> int:
        """Return the version that WATCH compares. Every write changes it, even creating and then deleting the key."""
        entry = self.find(key)
        if self._clock.state_format < features.WATCH_SEES_REMOVALS:
            return 0 if entry is None else entry.version
        version = self._removals.version(self.number, key) if entry is None else entry.version
        return max(version, self._removals.exchange(self.number))

    def read(self, key: bytes, kind: type[Kind]) -> Kind | None:
        """Return a key's value for reading, or None if it is absent. Raises CommandError if it has another type."""
        entry = self.find(key)
        if entry is None:
            return None
        value: Kind = entry.value
        if type(value) is kind:
            return value
        if type(value) is not LARGE[kind]:
            raise CommandError(WRONG_TYPE)
        if kind is bytes:
            self._work.looked_at += len(entry.value)
            value = entry.value.copy()
        return value

    def read_text(self, key: bytes) -> Text | None:
        """Return a key's string without copying it if it is paged, or None. Raises CommandError for another type."""
        entry = self.find(key)
        if entry is not None and not isinstance(entry.value, Text):
            raise CommandError(WRONG_TYPE)
        return None if entry is None else cast(Text, entry.value)

    def overwrite(self, key: bytes, present: Text, parts: list[tuple[int, bytes]]) -> None:
        """Write *parts* at their offsets into a string, padding it with zeros as needed. *present* is the result of
        `read_text`, or empty if the key is absent."""
        length = max(len(present), *(offset + len(part) for offset, part in parts))
        self._work.grow(length - len(present))
        if isinstance(present, LargeString):
            self._own(key)
        elif length > MOST_WHOLE[bytes] and self._clock.state_format >= features.PAGED_VALUES:
            present = cast(LargeString, self.large.split(present))
            self.replace(key, present)
        else:
            whole = bytearray(present.ljust(length, b"\0"))
            for offset, part in parts:
                whole[offset : offset + len(part)] = part
            self.replace(key, bytes(whole))
            return
        for offset, part in parts:
            present.write(offset, part)

    def change(self, key: bytes, kind: type[Kind]) -> Kind | None:
        """Return a key's value for modification in place, or None if it is absent. This counts as a write, so call it
        only to make a change. The deadline is kept."""
        if self.read(key, kind) is None:
            return None
        value: Kind = self.change_existing(key)
        return value

    def change_existing(self, key: bytes) -> Any:
        """Return a key's value for modification in place. The caller must just have found the key with `read`."""
        value, level = self._own(key).value, self._journal.level
        return value if level is None or isinstance(value, Paged) else recording(value, level, self._work)

    def change_or_create(self, key: bytes, kind: type[Kind]) -> Kind:
        """The value of a key, to be changed in place. If there is no such key, it gets a new empty value."""
        value = self.change(key, kind)
        if value is None:
            value = kind()
            self.put(key, value)
        return value

    def take(self, key: bytes) -> Entry | None:
        """Remove a key and return its entry, to be stored under another key."""
        if self.find(key) is None:
            return None
        # Copy first: checkpoints may share the value, and its new key would change it in place.
        entry = self._own(key)
        self.delete(key)
        return entry

    def put(self, key: bytes, value: object, deadline: int = 0) -> None:
        """Set the value of a key, and its deadline."""
        if self._journal.level is not None:
            self._remember(self._journal.level, key)
        if deadline:
            self.note_deadline(key, deadline)
        elif self.deadlines:
            self.deadlines.pop(key, None)
        if self._clock.watcher is not None:
            self._clock.watcher.note(self, key)
        self.large.assign(key, value)
        self.table.put(key, Entry(value, self._clock.version, deadline))

    def put_computed(self, key: bytes, value: object, deadline: int = 0) -> None:
        """Set a key to a computed value, charging its size against the free disk space. Raises OutOfHeadroom."""
        present = self._get(key)
        # A replaced container is not subtracted: measuring it would be work that the command has not paid for.
        replaced = len(present.value) if present is not None and isinstance(present.value, Text) else 0
        self._work.grow(stored_size(value) - replaced)
        self.put(key, value, deadline)

    def replace(self, key: bytes, value: object) -> None:
        """Set the value of a key. If it has a deadline, that stays."""
        if self._journal.level is not None:
            self._remember(self._journal.level, key)
        if self._clock.watcher is not None:
            self._clock.watcher.note(self, key)
        self.large.assign(key, value)
        self.table.put(key, Entry(value, self._clock.version, self.deadlines.get(key, 0)))

    def set_deadline(self, key: bytes, deadline: int) -> None:
        """Set the deadline of an existing key, or clear it with 0."""
        self._own(key).deadline = deadline
        if deadline:
            self.note_deadline(key, deadline)
        else:
            self.deadlines.pop(key, None)

    def note_deadline(self, key: bytes, deadline: int) -> None:
        """Add a key's deadline to the expiry index and the expiry heap."""
        if not self.deadlines:  # scans and counts depend on the time from now on (`settle`)
            self._tracker.change(KEY_SET)
        self.deadlines[key] = deadline
        self._schedule.add(deadline, self.number, key)

    def delete(self, key: bytes) -> bool:
        """Remove a key, and return whether it was stored. An expired key counts, unless `find` was called first."""
        if self._clock.watcher is not None and key in self.table:
            self._clock.watcher.note(self, key)
        return self._remove(key)

    def expire(self, key: bytes) -> None:
        """Remove a key whose deadline has passed."""
        self._end(key, EXPIRED)

    def evict(self, key: bytes) -> None:
        """Remove a key because there is too little memory."""
        self._end(key, EVICTED)

    def _end(self, key: bytes, event: bytes) -> None:
        if self._clock.watcher is not None:
            self._clock.watcher.note_end(self, key, event)
        if self._remove(key) and self._clock.state_format >= features.REMOVAL_STATISTICS:
            self._removals.count(event)

    def _remove(self, key: bytes) -> bool:
        if self._journal.level is not None:
            self._remember(self._journal.level, key)
        if self.deadlines:
            self.deadlines.pop(key, None)
        self.large.assign(key, None)
        is_removed = self.table.delete(key)
        if is_removed and self._clock.state_format >= features.WATCH_SEES_REMOVALS:
            self.note_removal(key)
        return is_removed

    def note_removal(self, key: bytes) -> None:
        """Note that the present operation has removed a key, for WATCH."""
        self._removals.note(self.number, key, self._clock.version)

    def delete_if_empty(self, key: bytes, value: Sized) -> None:
        """Remove a key whose last element is gone: Redis has no empty containers."""
        if not value:
            self.delete(key)

    def clear(self) -> None:
        """Remove all keys."""
        if self._journal.level is not None:
            self._work.spend(_A_REMEMBERED_KEY * len(self.table))
            for key in list(self.table):
                self._remember(self._journal.level, key)
        if self.deadlines:
            self.deadlines.clear()
            self._schedule.rebuild()
        if len(self.table) and self._clock.watcher is not None:
            self._clock.watcher.note_all(self)
        if len(self.table) and self._clock.state_format >= features.WATCH_SEES_REMOVALS:
            self._removals.note_all(self.number, self._clock.version)
        for key in list(self.large.values):
            self.large.release(key)
        self.table.clear()

    def settle(self) -> None:
        """Remove expired keys before a command reads all keys. A query raises NeedsOrder if any key has a TTL.

        State format 1 removes all expired keys, which can take seconds. Later formats remove only some, and `visible`
        and `count` ignore the rest.
        """
        if self.deadlines:
            if self._clock.querying:
                raise NeedsOrder
            if self._clock.state_format < features.INCREMENTAL_EXPIRY:
                self._schedule.settle()
            else:
                self._schedule.purge(EXPIRED_KEYS_A_LOOK)

    def visible(self, keys: list[bytes]) -> list[bytes]:
        """Return the *keys* that have not expired. All must be in the table."""
        if not self._schedule.is_behind:
            return keys
        self._work.owe(A_LOOK_AT_A_DEADLINE * len(keys))
        deadline_of, now = self.deadlines.get, self._clock.milliseconds
        return [key for key in keys if deadline_of(key, now) >= now]

    def count(self) -> tuple[int, int]:
        """Return the number of live keys, and how many of them have a deadline."""
        expired = 0
        if self._schedule.is_behind:
            compact(self.deadlines)
            expired = sum(map(self._clock.milliseconds.__gt__, self.deadlines.values()))
        return len(self.table) - expired, len(self.deadlines) - expired

    def _own(self, key: bytes) -> Entry:
        """Return an existing key's entry for mutation, bumping its version and paging a container that has grown
        large."""
        if (
            self._clock.state_format >= features.PAGED_VALUES
            and (present := self._get(key)) is not None
            and has_outgrown(present.value)
        ):
            self._work.owe_for_split(A_SPLIT_ELEMENT * elements_in(present.value))
            self.replace(key, self.large.split(present.value))
        if self._clock.watcher is not None:
            self._clock.watcher.note(self, key)
        entry = self.table.modify(key)
        if entry is None:
            raise KeyError(key)
        if self._journal.level is not None:
            self._remember(self._journal.level, key)
        entry.version = self._clock.version
        return entry

    def _remember(self, level: Level, key: bytes) -> None:
        if (self, key) not in level.entries:
            entry = self._get(key)
            level.entries[self, key] = entry and Entry(entry.value, entry.version, entry.deadline)

    def restore(self, key: bytes, entry: Entry | None) -> None:
        """Restore a key's entry from the undo log. The entry is copied, as a checkpoint may share its value."""
        if entry is None:
            self.table.delete(key)
        else:
            self.table.put(key, _copy(entry))
        self._learn_deadline(key, entry)

    def _learn_deadline(self, key: bytes, entry: Entry | None) -> None:
        if entry is None or not entry.deadline:
            self.deadlines.pop(key, None)
        elif entry.deadline != self.deadlines.get(key):
            self.note_deadline(key, entry.deadline)

    def revert(self) -> None:
        """Go back to the newest checkpoint."""
        for key in self.table.revert():
            self._learn_deadline(key, self._get(key))

    def keys_to_index(self, paths: Iterable[Path]) -> list[bytes]:
        """Return the keys with a deadline or a container below those *paths* of the keyspace that are in this table."""
        return [key for path in paths if path[0] == self.number for key in self.table.keys_to_index(path[1:])]

    def learn(self, keys: Iterable[bytes], unchanged: dict[int, Paged]) -> None:
        """Rebuild the deadline and paged-value indexes for all *keys*, reusing the paged values in *unchanged*."""
        self.deadlines.clear()
        self.large.values.clear()
        for key in keys:
            entry = self.table.get(key)
            if entry is not None and entry.deadline:
                self.deadlines[key] = entry.deadline
            if entry is not None and type(entry.value) is not bytes:
                self.large.learn(key, entry, unchanged)

    def learn_some(self, keys: Iterable[bytes], unchanged: dict[int, Paged]) -> None:
        """Update the indexes of deadlines and paged values for *keys* only, which may have been deleted."""
        for key in keys:
            entry = self._get(key)
            self._learn_deadline(key, entry)
            self.large.values.pop(key, None)
            if entry is not None and type(entry.value) is not bytes:
                self.large.learn(key, entry, unchanged)


class Keyspace:
    """All databases under one checkpoint tree: a table for each, and one for global state."""

    _VERSION = b"version"
    _ORDER = b"databases"
    _MEMORY = b"memory"
    _OFFSET = b"time offset"
    _has_read_all = False  # in the last `install`

    def __init__(self) -> None:
        self.clock = Clock()
        self.deadlines = Deadlines(self.clock)
        self.whole: Table[Any] = Table(PlainCodec(), Shape(bits=1, levels=1), prefix=(DATABASES,))
        """The table of global state, shared by all databases."""
        self.journal = Journal()
        self.work = Work()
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
        self._tables = [
            Database(number, self.clock, self.deadlines, self._removals, self.journal, self._pages, self.tracker)
            for number in range(DATABASES)
        ]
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

    def _join_tables(self) -> Forest:
        tables = [*(database.table for database in self._tables), self.whole, self._large, self._messages]
        for table in tables:  # a large value changes together with its key, so its pages need no tracking
            table.tracker = self.tracker
        return Forest([*tables, self._pages.table], later=3)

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
        """Return the number of keys that have expired or been evicted so far. *event* is `expired` or `evicted`."""
        return self._removals.total(event)

    def purge(self, most: int) -> None:
        """Remove up to *most* expired keys."""
        if self.deadlines:
            self.deadlines.purge(most)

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
