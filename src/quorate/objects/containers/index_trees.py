"""Keeps the indexes of a `Map` up to date. Each is a `BTree`, and the map's PREFIX has these further rows:

PREFIX + INDEXED            the state of each index
PREFIX + INDEXED + place    the entry's item in each tree, so that removing it needs no old code

An item is the sort key of a record's fields, then that of the entry's key, then its place. Its value is the offset of
the place. Whoever writes to a map first drops the trees that it would not maintain, so none can go stale.
"""

from __future__ import annotations

from contextlib import suppress
from decimal import Decimal
from enum import Enum
from itertools import compress, islice, repeat, takewhile
from operator import ne
from typing import TYPE_CHECKING, Any, Final

import msgspec

from quorate import features
from quorate.errors import DuplicateKey, NotReady
from quorate.objects.call_context import require_feature
from quorate.objects.containers.base import NEW, IndexDefinition
from quorate.objects.containers.btree import END, BTree, refuse_incomparable
from quorate.objects.outdated import index_not_ready
from quorate.objects.rows import INDEXED, Entry, discard, encode, new_prefix
from quorate.objects.values.keys import place_of
from quorate.objects.values.order import sort_key

if TYPE_CHECKING:
    from quorate.objects.containers.map import Map

ENTRIES_AT_ONCE: Final = 250
"""The most entries that one call or tick indexes, in 10 to 20 ms. A larger map is indexed in the background."""
ENTRIES_IN_BACKGROUND: Final = 50
"""The entries that a tick adds to a large `Index`. They are few, as one reply may wait for several ticks."""
_KEY_BYTES_MAX: Final = 4096
_NAMED_MAX: Final = 20
_DUPLICATE: Final = b"\0"
"""Prefix of the item by which a unique index notes a key that several entries have. It is less than all others."""
_LEFT_OUT: Final = b""
"""Stands for the item of a record with None in the index's first field."""
_NONE: Final = b"\0"
"""The sort key of None in a later field."""
ABOVE_NONE: Final = b"\1"
"""Greater than that, and less than the sort key of any value."""


class IndexState(msgspec.Struct, array_like=True):
    """What is stored about one index of one map."""

    signature: int
    unindexed: bytes | None
    """The place at which the build goes on, from the newest entry to the oldest. None if it is complete."""
    is_enforced: bool = False
    """Whether the index has been complete and free of duplicates, so that users rely on its uniqueness."""
    prefix: bytes = b""
    allocated: int = 1
    visited: int = 0
    duplicates: int = 0
    problem: str = ""
    """The class of the exception at which the build has stopped."""


_read_states: Final = msgspec.msgpack.Decoder(dict[str, IndexState]).decode
_read_items: Final = msgspec.msgpack.Decoder(dict[bytes, bytes]).decode


def comparable(value: Any) -> Any:
    """Return what a field is indexed by. Raises ValueError for NaN."""
    if isinstance(value, Enum):
        return comparable(value.value)
    if isinstance(value, float | Decimal):
        place_of(value)
    return tuple(map(comparable, value)) if isinstance(value, tuple) else value


def _position_of(key: tuple[Any, ...]) -> bytes:
    """Return the sort key of a record's fields. None in a later field comes first, so a prefix finds the record."""
    if None not in key:
        return sort_key(key)
    return _LEFT_OUT if key[0] is None else b"(%b\0" % b"".join(_NONE if one is None else sort_key(one) for one in key)


class Indexes:
    """The indexes of a map that has entries, during one call."""

    def __init__(self, owner: Map[Any, Any], prefix: bytes, *, is_new: bool = False) -> None:
        definitions = owner._contents.indexes
        if definitions:
            require_feature(features.INDEXES, "indexes")
        self.map: Final = owner
        self._key: Final = prefix + INDEXED
        self._row: bytes | None = owner._rows.get(self._key)
        self._stale = {} if self._row is None else _read_states(self._row)
        self._written: dict[bytes, Entry] = {}
        self.trees: Final[dict[str, IndexTree]] = {}
        for one in definitions:
            if (state := self._stale.get(one.name)) is not None and state.signature == one.signature:
                del self._stale[one.name]
            elif is_new:
                state = IndexState(one.signature, None, is_enforced=True)
            else:
                state = IndexState(one.signature, owner._head().last, state is not None and state.is_enforced)
            self.trees[one.name] = IndexTree(self, one, state)
        if is_new:
            self.save()

    def before_write(self, place: bytes, entry: Entry) -> None:
        """Note that an entry's row is about to be replaced."""
        self._written[place] = entry
        for tree in self.trees.values():
            if tree.state.unindexed is not None:
                tree.try_to_index(place)  # so that only a change of its key is judged

    def before_removal(self, place: bytes, entry: Entry) -> None:
        """Remove an entry from all trees."""
        items = self.items_of(place)
        for tree in self.trees.values():
            tree.forget(place, items.get(tree.state.prefix, _LEFT_OUT), entry.before)
        self._written.pop(place, None)
        self.map._rows.put(self._key + place, None)
        self.save()

    def end_call(self) -> None:
        """Index what the call has changed. Raises DuplicateKey, or IndexNotReady if that cannot be told yet."""
        contents, live = self.map._contents, self.map._live
        for place, entry in self._written.items():
            record = contents.try_to_read(entry) if contents.is_migrating else live[place]  # it may be a plain `dict`
            for tree in self.trees.values():
                tree.update(place, record)
        for tree in () if contents.is_migrating else self.trees.values():
            tree.follow({place: live[place] for place in tree.seen if place not in self._written})
            tree.refuse_duplicates()
        if self._written:
            self.save()

    def drop(self) -> None:
        """Discard all trees, as the map becomes empty."""
        for state in (*self._stale.values(), *(tree.state for tree in self.trees.values())):
            self._discard(state)
        self.map._rows.put(self._key, None)

    def items_of(self, place: bytes) -> dict[bytes, bytes]:
        """Return an entry's items by the prefix of their trees."""
        row = self.map._rows.get(self._key + place)
        return {} if row is None else _read_items(row)

    def put_item(self, place: bytes, items: dict[bytes, bytes]) -> None:
        """Store an entry's items, but for those of dropped trees."""
        kept = {prefix: items[prefix] for tree in self.trees.values() if (prefix := tree.state.prefix) in items}
        self.map._rows.put(self._key + place, encode(kept))

    def save(self) -> None:
        """Store the states, and discard the trees of indexes that were changed or removed."""
        while self._stale:
            self._discard(self._stale.popitem()[1])
        for tree in self.trees.values():
            tree.has_changed = False
            tree.state.is_enforced |= tree.state.unindexed is None and not tree.state.duplicates
        if (row := encode({name: tree.state for name, tree in self.trees.items()})) != self._row:
            self.map._rows.put(self._key, row)
            self._row = row
        if (head := self.map._head()).count and not head.has_indexes:
            self.map._put_head(msgspec.structs.replace(head, has_indexes=True))

    def _discard(self, state: IndexState) -> None:
        if state.prefix:
            discard(self.map._rows, state.prefix, 0, state.allocated)


class IndexTree:
    """One index of one map."""

    def __init__(self, indexes: Indexes, definition: IndexDefinition, state: IndexState) -> None:
        self._indexes, self._map = indexes, indexes.map
        self.definition: Final = definition
        self.state: Final = state
        self.btree: Final = BTree(self._map._rows, state.prefix, state.allocated)
        self.seen: Final[dict[bytes, Any]] = {}
        """The fields under which the records that this call holds are indexed, as far as that is known."""
        self.has_changed = False
        self.had_duplicates: Final = bool(state.duplicates)
        """Whether there were duplicates before this call, which may have its own until it ends."""
        self._claimed: Final[set[bytes]] = set()
        """The sort keys that this call has given to records of a unique index."""

    def follow(self, records: dict[bytes, Any]) -> None:
        """Index those of *records* whose fields have changed. It runs before each query, so it has no Python loop over
        the others."""
        has_changed = map(ne, map(self.definition.read, records.values()), map(self.seen.get, records, repeat(...)))
        for place in list(compress(records, has_changed)):
            self.update(place, records[place])
        if self.has_changed:
            self._indexes.save()

    def update(self, place: bytes, record: Any, *, is_change: bool = True) -> None:
        """Index an entry under the fields of *record*. Raises TypeError or ValueError before it changes anything."""
        fields, state, items = self.definition.read(record), self.state, self._indexes.items_of(place)
        key = comparable(fields if len(self.definition.fields) > 1 else (fields,))
        position, old = _position_of(key), items.get(state.prefix)
        if old is None or not (old.startswith(position) if position else old == _LEFT_OUT):
            item, offset = self._item_of(place, key, position)
            if not state.prefix:
                state.prefix = self.btree.prefix = new_prefix(self._map._rows)
            self._remove(old or _LEFT_OUT)
            is_unique = self.definition.is_unique and None not in key  # as in SQL, None is no duplicate
            self._insert(item, offset, position, is_unique=is_unique)
            self._indexes.put_item(place, items | {state.prefix: item})
            self.has_changed = True
            if is_change and is_unique:
                self._claimed.add(position)
        if is_change:
            self.seen[place] = fields

    def forget(self, place: bytes, item: bytes, older: bytes | None) -> None:
        """Remove an entry. *older* is the place of its predecessor."""
        self._remove(item)
        self.seen.pop(place, None)
        if self.state.unindexed == place:
            self.state.unindexed, self.state.problem = older, ""

    def refuse_duplicates(self) -> None:
        """Raise if a key that this call has given to a record is taken, or may be."""
        title = self.definition.title
        if self._claimed and self.state.is_enforced and self.state.unindexed is not None:
            raise index_not_ready(f"the unique index {title} is being built anew, so it takes no new key: retry later")
        if self.state.duplicates and any(len(self._holders(position)) > 1 for position in self._claimed):
            raise DuplicateKey(f"{title} is unique, and two entries have the same {', '.join(self.definition.fields)}")

    def obstacles(self) -> list[list[Any]]:
        """Return the map's keys of the entry that has stopped the build, and of some groups of duplicates."""
        notes = self.btree.scan(_DUPLICATE, _DUPLICATE + END, False) if self.state.duplicates else iter(())
        groups = [[item[offset:] for item, offset in self._holders(note[1:])] for note, _ in islice(notes, _NAMED_MAX)]
        if self.state.problem and self.state.unindexed is not None:
            groups.insert(0, [self.state.unindexed])
        return [[self._map._key(place, self._map._known(place)) for place in places] for places in groups]

    # The build, with the methods that `SortedMap` has for it

    def __len__(self) -> int:
        return len(self._map)

    def _is_small(self) -> bool:
        return len(self) <= ENTRIES_AT_ONCE

    def _extend_index(self, most: int) -> None:
        """Index up to *most* entries, and stop at one that cannot be read or has no order."""
        state = self.state
        while most and (place := state.unindexed) is not None:
            state.problem = self.try_to_index(place)
            if state.problem:
                break
            state.unindexed, state.visited, most = self._map._known(place).before, state.visited + 1, most - 1
        self._indexes.save()

    def try_to_index(self, place: bytes) -> str:
        """Index an entry as it is stored, unless that is done. Return the class of the exception, if there is one."""
        entry = self._map._known(place)
        try:
            if entry.stamp != NEW and self.state.prefix not in self._indexes.items_of(place):
                self.update(place, self._map._contents.try_to_read(entry), is_change=False)
        except (NotReady, MemoryError):  # local to this replica
            raise
        except Exception as error:  # noqa: BLE001 - a migration may raise anything
            return type(error).__name__
        return ""

    def _item_of(self, place: bytes, key: tuple[Any, ...], position: bytes) -> tuple[bytes, int]:
        if not position:
            return _LEFT_OUT, 0
        if len(position) > _KEY_BYTES_MAX:
            raise ValueError(f"a key of {self.definition.title} has more than {_KEY_BYTES_MAX:,} bytes: shorten it")
        if self.state.prefix:
            values = tuple(takewhile(lambda one: one is not None, key)) if None in key else key
            refuse_incomparable(values, self.btree, self.definition.title)
        own = self._map._keys[place] if place in self._map._keys else self._map._key(place, self._map._known(place))
        tie_break = b"~"
        with suppress(TypeError):  # the keys of a Map need no order
            tie_break = sort_key(own)
        return position + tie_break + place, len(position + tie_break)

    def _holders(self, position: bytes) -> list[tuple[bytes, int]]:
        return list(islice(self.btree.scan(position, position + END, False), 3))

    def _insert(self, item: bytes, offset: int, position: bytes, *, is_unique: bool) -> None:
        if item:
            self.btree.insert(item, offset)
            if is_unique and len(self._holders(position)) == 2:
                self.btree.insert(_DUPLICATE + position, 0)
                self.state.duplicates += 1
            self.state.allocated = self.btree.allocated

    def _remove(self, item: bytes) -> None:
        if item:
            self.btree.discard(item)
            # No sort key is a prefix of another, so only the item's own can be the greatest note below it.
            notes = self.btree.scan(_DUPLICATE, _DUPLICATE + item, True) if self.state.duplicates else iter(())
            note = next(notes, (b"",))[0]
            if note and item.startswith(note[1:]) and len(self._holders(note[1:])) < 2:
                self.btree.discard(note)
                self.state.duplicates -= 1
