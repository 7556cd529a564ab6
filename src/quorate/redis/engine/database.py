"""One database: keys with their values, versions and deadlines, on a checkpointable table."""

from __future__ import annotations

from collections.abc import Iterable, Sized
from typing import Any, Final, TypeVar, cast

from quorate import features
from quorate.contract.tracking import KEY_SET, Tracker
from quorate.messages.tree import Path
from quorate.redis.engine.clock import Clock
from quorate.redis.engine.deadlines import Deadlines
from quorate.redis.engine.errors import WRONG_TYPE, CommandError, NeedsOrder
from quorate.redis.engine.events import EVICTED, EXPIRED, FIELDS_EXPIRED
from quorate.redis.engine.fields import ExpiringHashes, LiveFields
from quorate.redis.engine.journal import Journal, Level
from quorate.redis.engine.limits import EXPIRED_KEYS_A_LOOK
from quorate.redis.engine.paged.large_records import LargeHash
from quorate.redis.engine.paged.large_string import LargeString, Text
from quorate.redis.engine.paged.pages import Paged, Pages
from quorate.redis.engine.recording import recording
from quorate.redis.engine.removals import Removals
from quorate.redis.engine.sizes import stored_size
from quorate.redis.engine.splitting import A_SPLIT_ELEMENT, LARGE, MOST_WHOLE, LargeKeys, elements_in, has_outgrown
from quorate.redis.engine.values import KEYS_SHAPE, Entry, EntryCodec
from quorate.redis.engine.work import A_LOOK_AT_A_DEADLINE, LONG_STRING
from quorate.state import Table
from quorate.state.compaction import compact

Kind = TypeVar("Kind")

_A_REMEMBERED_KEY: Final = 1500
"""Work charged per key for the undo log, when a script or transaction empties a database."""
_copy: Final = EntryCodec().copy


class Database:
    """One Redis database. Expired keys and fields are invisible to commands, even before they are removed.

    *number* identifies its table, and differs from the index that clients use after SWAPDB.

    `read` returns a value that must not be modified. `change` returns a mutable one, and gives the key a new version.
    """

    def __init__(
        self,
        number: int,
        clock: Clock,
        deadlines: Deadlines[Database],
        field_deadlines: Deadlines[ExpiringHashes],
        removals: Removals,
        journal: Journal,
        pages: Pages,
        tracker: Tracker,
    ) -> None:
        self.number = number
        self.table: Table[Entry] = Table(EntryCodec(), KEYS_SHAPE, prefix=(number,))
        self.deadlines: dict[bytes, int] = {}
        """The expiry time of each key that has one: an index derived from the table."""
        self.expiring = ExpiringHashes(number, field_deadlines, pages, tracker)
        self._expiring_keys = self.expiring.deadlines
        self.large = LargeKeys(pages, self.expiring)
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
        if type(entry.value) is bytes:
            if len(entry.value) > LONG_STRING:
                self._work.looked_at += len(entry.value)
        elif key in self._expiring_keys:
            if self._clock.querying:
                raise NeedsOrder
            if not self._live(key):
                self._end_hash(key, len(entry.value))
                return None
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
        if key in self._expiring_keys and self.expire_fields(key, 1):  # an expired field is a change at once
            entry = self._get(key)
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
        return cast(Kind, self._live(key)) if key in self._expiring_keys else value

    def live_fields(self, key: bytes) -> LiveFields | None:
        """Return the hash of a key that was just found, if it has fields that expire."""
        return self._live(key) if key in self._expiring_keys else None

    def _live(self, key: bytes) -> LiveFields:
        return LiveFields(cast(LargeHash, self.large.values[key]), self._clock.milliseconds, self.expiring, key)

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
        found = self.read(key, kind)
        if found is None:
            return None
        value: Kind = self.change_existing(key)
        return found if type(found) is LiveFields else value

    def change_fields(self, key: bytes) -> LiveFields:
        """Like `change_existing` for a hash, but its fields can get deadlines."""
        fields = self._own(key).value
        if type(fields) is dict:
            self._split(key, fields)
        return self._live(key)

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

    def expire_fields(self, key: bytes, most: int) -> int:
        """Remove up to *most* expired fields of a hash, oldest first, and return their number."""
        fields = self._live(key)
        count = min(fields.stored.count_expired(self._clock.milliseconds), most)
        if count == len(fields.stored):
            self._end_hash(key, count)
        elif count:
            self._note_expired_fields(key, count)
            if self._journal.level is not None:
                self._remember(self._journal.level, key)
            self.table.put(key, Entry(fields.stored, self._clock.version, self.deadlines.get(key, 0)))
            for _, name in fields.stored.index[:count]:
                del fields[name]
        return count

    def _end_hash(self, key: bytes, count: int) -> None:
        """Remove a hash whose *count* fields have all expired."""
        self._note_expired_fields(key, count)
        if self._clock.watcher is not None:
            self._clock.watcher.note_end(self, key, b"del")
        self._remove(key)

    def _note_expired_fields(self, key: bytes, count: int) -> None:
        if self._clock.watcher is not None:
            self._clock.watcher.note_end(self, key, FIELDS_EXPIRED)
        self._removals.count(FIELDS_EXPIRED, count)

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
        """Remove expired keys before a command reads all keys. A query raises NeedsOrder if anything has a TTL.

        State format 1 removes all expired keys, which can take seconds. Later formats remove only some, and `visible`
        and `count` ignore the rest.
        """
        if self._clock.querying and (self.deadlines or self._expiring_keys):
            raise NeedsOrder
        if self.deadlines:
            if self._clock.state_format < features.INCREMENTAL_EXPIRY:
                self._schedule.settle()
            else:
                self._schedule.purge(EXPIRED_KEYS_A_LOOK)

    def visible(self, keys: list[bytes]) -> list[bytes]:
        """Return the *keys* that have not expired. All must be in the table."""
        if self.expiring.schedule.is_behind:
            self._work.owe(A_LOOK_AT_A_DEADLINE * len(keys))
            keys = [key for key in keys if key not in self._expiring_keys or not self._has_run_out(key)]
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
        keys, with_deadline = len(self.table) - expired, len(self.deadlines) - expired
        if self.expiring.schedule.is_behind:
            compact(self._expiring_keys)
            now = self._clock.milliseconds
            for key in filter(self._has_run_out, self._expiring_keys):
                if self.deadlines.get(key, now) >= now:
                    keys, with_deadline = keys - 1, with_deadline - (key in self.deadlines)
        return keys, with_deadline

    def _has_run_out(self, key: bytes) -> bool:
        """Whether all fields of one of the expiring hashes have expired."""
        return self._expiring_keys[key] < self._clock.milliseconds and not self._live(key)

    def _own(self, key: bytes) -> Entry:
        """Return an existing key's entry for mutation, bumping its version and paging a container that has grown
        large."""
        if (
            self._clock.state_format >= features.PAGED_VALUES
            and (present := self._get(key)) is not None
            and has_outgrown(present.value)
        ):
            self._split(key, present.value)
        if self._clock.watcher is not None:
            self._clock.watcher.note(self, key)
        entry = self.table.modify(key)
        if entry is None:
            raise KeyError(key)
        if self._journal.level is not None:
            self._remember(self._journal.level, key)
        entry.version = self._clock.version
        return entry

    def _split(self, key: bytes, whole: Any) -> None:
        self._work.owe_for_split(A_SPLIT_ELEMENT * elements_in(whole))
        self.replace(key, self.large.split(whole))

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
        self._expiring_keys.clear()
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
            self._expiring_keys.pop(key, None)
            if entry is not None and type(entry.value) is not bytes:
                self.large.learn(key, entry, unchanged)
