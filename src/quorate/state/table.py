"""A key-value table with incremental checkpoints, whose cost depends on the changes and not on the table's size.

Reading is a dictionary look-up. Writing also keeps the value that the key had at the newest checkpoint. That one
record serves three purposes: it lists what changed, it holds the contents of old checkpoints, and the index learns
new keys from it. `freeze` only starts a new record. The changed leaves are hashed later, in as many steps as the
caller likes.

The unit of change is a value. A value that changed is copied once between two checkpoints, by its codec. At each
checkpoint it is hashed once, with the other values of its leaf.

The keys are ordered by (leaf number, key). That follows from the contents alone, so it is the same at a replica that
got its table by `install`. A value with an order of its own has that order in its canonical contents.
"""

from __future__ import annotations

import sys
from array import array
from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, Final, Generic

import msgspec

from quorate.contract.call_log import CallLog
from quorate.contract.tracking import EVERYTHING, KEY_SET, Tracker
from quorate.errors import require
from quorate.messages.rows import RowChanges
from quorate.messages.tree import EMPTY, Path, leaf_digest
from quorate.state.changes import Changes, Index, Keys
from quorate.state.codec import Codec, Value
from quorate.state.compaction import compact
from quorate.state.tree import HashTree, Shape

_decode_leaf = msgspec.msgpack.Decoder(list).decode
_KEYS_A_LEAF: Final = 3
"""Fixed cost of hashing a leaf, in units of one key."""
_KEYS_A_NODE: Final = 30
"""Cost of hashing an inner node of the default shape, in units of one key."""

_KEYS_SORTED_AS_FAST: Final = 8
"""Cost of sorting one key by leaf, relative to iterating over one sorted key."""


def _size_of(key: bytes, encoded: bytes) -> int:
    return len(key) + len(encoded) if encoded else 0


class _Checkpoint(Generic[Value]):
    """A held checkpoint: its tree, once that is hashed, and what changed from it to the next checkpoint."""

    __slots__ = ("after", "sequence_number", "tree")

    def __init__(self, sequence_number: int, after: Changes[Value]) -> None:
        self.sequence_number = sequence_number
        self.after = after
        self.tree: HashTree | None = None


class Table(Generic[Value]):
    """A key-value table with checkpoints, which holds a service's state. `TableService` creates one as `self.table`. It
    supports `len(table)`, `key in table` and `for key in table`.

    Keys are bytes, and values are of any type that *codec* supports. *prefix* is the table's path in an enclosing tree.
    """

    def __init__(self, codec: Codec[Value], shape: Shape | None = None, prefix: Path = ()) -> None:
        self._codec = codec
        self._encode = msgspec.msgpack.Encoder(enc_hook=codec.simplify).encode
        self._check: Callable[[bytes, Value], None] | None = getattr(codec, "check", None)
        self._shape = shape or Shape()
        self._values: dict[bytes, Value] = {}
        self._changes: Changes[Value] = Changes()
        self._index = Index(self._shape)
        self._tree = HashTree(self._shape, prefix)
        self._held: list[_Checkpoint[Value]] = []
        self._sealed: Changes[Value] | None = None
        """The changes up to the newest checkpoint, until they are grouped by leaf."""
        self._dropped: list[dict[bytes, Value | None]] = []
        """Old values of released checkpoints. They are freed incrementally, to avoid a pause."""
        self._dirty: list[int] = []
        """The changed leaves of the newest checkpoint that are not hashed yet."""
        self._changed_keys: Mapping[int, Keys] = {}
        """The changed keys of each dirty leaf. Empty after an `install`, whose leaves are recorded whole."""
        self._hashed: dict[int, bytes] = {}
        self._update: Generator[None, None, HashTree] | None = None
        """The incremental update of the inner nodes, which starts once all dirty leaves are hashed."""
        self._record: dict[Path, bytes] | None = None
        """The dictionary that receives changed leaves, as given to `record_changes`."""
        self._headroom: array[int] | None = None
        self.is_asked = False
        """Whether a query is running. Writes are then refused, as an unordered change would make replicas diverge."""
        self.tracker = Tracker()
        self.call_log: CallLog | None = None

    # Contents

    def get(self, key: bytes) -> Value | None:
        """Return the value of *key*, or None if it is absent. Do not change it in place: use `modify` for that."""
        if self.tracker.reads:
            self.tracker.read_key(key)
        return self._values.get(key)

    def __len__(self) -> int:
        self.tracker.read(KEY_SET)
        return len(self._values)

    def __contains__(self, key: bytes) -> bool:
        self.tracker.read_key(key)
        return key in self._values

    def put(self, key: bytes, value: Value) -> None:
        """Set the value of a key. Raises TypeError or ValueError if the codec cannot store it."""
        self._refuse_if_asked(key)
        if self._check is not None:
            self._check(key, value)
        self._account_for(key, value)
        self.tracker.change_key(key)
        if self.tracker.watched and key not in self._values:
            self.tracker.change(KEY_SET)
        self._set(key, value)

    def count_growth(self, headroom: array[int]) -> None:
        """From now on subtract added bytes from *headroom*, and give removed ones back (`contract.headroom`)."""
        self._headroom = headroom

    def _account_for(self, key: bytes, value: Value | None) -> None:
        """Record an imminent write in the growth count and the call log. A *value* of None means a deletion."""
        if self._headroom is None and self.call_log is None:
            return
        before, after = self._bytes_of(self._values.get(key)), self._bytes_of(value)
        if self._headroom is not None:
            self._headroom[0] -= _size_of(key, after) - _size_of(key, before)
        if self.call_log is not None:
            self.call_log.change(key, before, after)

    def _bytes_of(self, value: Value | None) -> bytes:
        return b"" if value is None else self._encode(value)

    def _set(self, key: bytes, value: Value) -> None:
        before = self._changes.before
        if key not in before:
            before[key] = self._values.get(key)
        elif self._index.hidden and key not in self._values:
            self._index.show(self._shape.leaf_of(key))
        self._values[key] = value

    def modify(self, key: bytes) -> Value | None:
        """The value of a key, to be changed in place; None if the key is absent.

        It may be changed until the next call of `freeze`. Held checkpoints keep their own values."""
        self._refuse_if_asked(key)
        self.tracker.change_key(key)
        value = self._values.get(key)
        if value is not None and key not in self._changes.before:
            self._changes.before[key] = value
            self._values[key] = value = self._codec.copy(value)
        return value

    def delete(self, key: bytes) -> bool:
        """Remove a key. Returns whether it was there."""
        self._refuse_if_asked(key)
        if isinstance(key, bytes):
            self._account_for(key, None)
        value = self._values.pop(key, None)
        if value is None:
            return False
        self._changes.before.setdefault(key, value)
        self.tracker.change_key(key)
        self.tracker.change(KEY_SET)
        return True

    def clear(self) -> None:
        """Remove all keys."""
        self._refuse_if_asked(b"")
        self.tracker.change(EVERYTHING)
        if self._headroom is not None:
            self._headroom[0] += sum(_size_of(key, self._bytes_of(value)) for key, value in self._values.items())
        before = self._changes.before
        if len(before) > len(self._values):  # else each further `clear` would cost as much as the first
            for key, value in self._values.items():
                before.setdefault(key, value)
        else:
            known = before.copy()
            before.update(self._values)  # in one go: a loop would take twice as long
            before.update(known)
        self._values.clear()

    # Order

    def __iter__(self) -> Iterator[bytes]:
        """All keys in the table's order. The table must not change meanwhile."""
        self.tracker.read(KEY_SET)
        self._learn_new_keys()
        keys = list(self._index.all_keys())
        if len(keys) > 2 * len(self._values):
            return iter(self.scan(0, sys.maxsize)[1])  # `scan` hides emptied leaves
        return iter(keys) if len(keys) == len(self._values) else filter(self._values.__contains__, keys)

    def select(self, is_wanted: Callable[[bytes], object]) -> list[bytes]:
        """Return the keys for which *is_wanted* is true, in the table's order. This is faster than filtering an
        iteration, because it reads the keys in memory order."""
        self.tracker.read(KEY_SET)
        compact(self._values)
        found = list(filter(is_wanted, self._values))
        if len(found) * _KEYS_SORTED_AS_FAST < len(self._values):
            return [key for _, key in sorted(zip(self._shape.leaves_of(found), found, strict=True))]
        return list(filter(set(found).__contains__, self))

    def scan(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """Return the next cursor and a page of keys, like Redis SCAN. Start with cursor 0, and stop when 0 is returned.

        A page consists of whole leaves, and has at least *count* keys unless it is the last. A key that exists
        throughout the scan is returned exactly once. Keys and cursors depend only on the contents.
        """
        self.tracker.read(KEY_SET)
        self._learn_new_keys()
        keys: list[bytes] = []
        while leaves := self._index.leaves_from(max(cursor, 0)):
            for leaf in leaves:
                found = [key for key in self._index.keys(leaf) if key in self._values]
                if not found:
                    self._index.hide(leaf)
                elif len(keys) >= count:
                    return leaf, keys
                keys += found
            cursor = leaves[-1] + 1
            if cursor == self._shape.leaves:
                break
        return 0, keys

    def sample(self, place: int, count: int) -> list[bytes]:
        """Return about *count* consecutive keys from position *place*, which may be any integer. It wraps at the
        end."""
        place %= self._shape.leaves
        cursor, keys = self.scan(place, count)
        if cursor == 0 and len(keys) < count:
            keys += self.scan(0, count - len(keys))[1]
        return list(dict.fromkeys(keys))

    def keys_to_index(self, path: Path) -> list[bytes]:
        """Return the keys at or below *path* for whose values the codec's method `needs_index` is true. With them a
        service rebuilds its own indexes after `install`."""
        if not self._values or self._shape.number_of(path) is None:
            return []
        self._learn_new_keys()
        needs_index, values = self._codec.needs_index, self._values  # type: ignore[attr-defined]
        keys = chain.from_iterable(map(self._index.keys, self._shape.leaves_below(path)))
        return [key for key in keys if key in values and needs_index(values[key])]

    # Checkpoints

    def freeze(self, sequence_number: int) -> None:
        """Take a checkpoint of the current contents without hashing it."""
        self._hash_rest()
        del self._dropped[:-1]  # the last is freed incrementally during hashing
        self._sealed = self._changes
        self._changes = Changes()
        self._held.append(_Checkpoint(sequence_number, self._changes))
        self._hashed = {}

    @property
    def is_hashed(self) -> bool:
        """Whether the digest of the newest checkpoint is known."""
        return not self._held or self._held[-1].tree is not None

    @property
    def unhashed(self) -> int:
        """Number of keys or leaves of the newest checkpoint still to be processed; 0 once it is hashed."""
        if self._sealed is not None:
            return len(self._sealed.before)
        return len(self._dirty) or int(self._update is not None)

    def hash_some(self, effort: int) -> bool:
        """Continue hashing the newest checkpoint. *effort* limits the work, counted in keys. Returns whether the
        checkpoint is hashed."""
        if self.is_hashed:
            return True
        self._take_apart(effort)
        if self._sealed is not None:
            if self._sealed.group_some(self._index, effort):
                changed = self._sealed.by_leaf(self._index)
                self._dirty, self._changed_keys = list(changed), changed if len(self._held) > 1 else {}
                self._sealed = None
            return False
        if self._update is None:
            self._hash_leaves(effort)
            if not self._dirty:
                self._update, self._changed_keys = self._tree.updating(self._hashed), {}
            return False
        try:
            for _ in range(0, effort, _KEYS_A_NODE):
                next(self._update)
        except StopIteration as end:
            self._tree = self._held[-1].tree = end.value
            self._update = None
        return self._update is None

    def _take_apart(self, values: int) -> None:
        while self._dropped and values > 0:
            if self._dropped[-1]:
                self._dropped[-1].popitem()
            else:
                self._dropped.pop()
            values -= 1

    def record_changes(self, into: dict[Path, bytes]) -> None:
        """From now on put each changed leaf into *into* when it is hashed; b"" if it is gone. The caller removes them.

        If *into* is a `RowChanges` with no entry for the leaf yet, it gets just the changed rows, provided that they
        are at most half of the leaf.
        """
        self._record = into

    def digest(self, sequence_number: int) -> bytes:
        """The digest of a held checkpoint: the root of its tree."""
        self._hash_rest()
        position = self._position(sequence_number)
        require(position is not None, f"a digest is asked for checkpoints that are held, not {sequence_number}")
        tree = self._held[position or 0].tree
        return tree.digest if tree else EMPTY

    def checkpoint(self, sequence_number: int) -> bytes:
        """Freeze the contents and hash what changed."""
        self.freeze(sequence_number)
        return self.digest(sequence_number)

    def revert(self) -> Collection[bytes]:
        """Roll back to the newest checkpoint, or to the beginning. Returns the keys that had changed since."""
        changed = self._changes.before
        for leaf in list(self._index.hidden):
            self._index.show(leaf)
        for key, value in changed.items():
            if value is None:
                self._values.pop(key, None)
            else:
                self._values[key] = value
        self._changes = Changes()
        if self._held:
            self._held[-1].after = self._changes
        return changed

    def release(self, keep: Collection[int]) -> None:
        """Discard all checkpoints but the newest and those whose sequence numbers are in *keep*."""
        kept: list[_Checkpoint[Value]] = []
        for held in self._held:
            if held.sequence_number in keep or held is self._held[-1]:
                kept.append(held)
            elif not kept and held.after is not self._sealed:
                self._dropped.append(held.after.before)
            elif kept:
                # Merge this undo log into that of the previous kept checkpoint, whose older values win.
                for key, value in held.after.before.items():
                    kept[-1].after.before.setdefault(key, value)
        self._held = kept

    def fetch(self, sequence_number: int, path: Path) -> bytes | None:
        """The bytes of a node of a held checkpoint; b"" if nothing is below it, None if the checkpoint is not held."""
        position = self._position(sequence_number)
        number = self._shape.number_of(path)
        if position is None or number is None:
            return None
        if position == len(self._held) - 1:
            self._hash_rest()
        tree = self._held[position].tree
        if len(path) == self._shape.levels:
            return self._old_leaf(number, position)
        return tree.node(path) if tree else None

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Replace the contents of the given leaves or empty subtrees, and keep the others. Forget all checkpoints,
        and hold the result as the checkpoint *sequence_number*."""
        self._hash_rest()
        self._learn_new_keys()
        contents = [(path, self._checked_leaf(path, data)) for path, data in leaves.items()]
        bare: dict[int, bytes] = {}
        for path, _ in contents:
            for leaf in self._shape.leaves_below(path):
                keys = list(self._index.keys(leaf))
                for key in keys:
                    self.delete(key)
                if not keys and self._tree.leaf_digest(leaf) != EMPTY:
                    bare[leaf] = EMPTY
        # These empty leaves have a corrupt digest. No key in them changes, so hashing would not correct it.
        self._tree = self._tree.updated(bare)
        for _, parts in contents:
            for key, value in zip(parts[::2], parts[1::2], strict=True):
                self._set(key, self._codec.restore(value))  # already validated when first stored
        self._held.clear()
        self.checkpoint(sequence_number)

    # Silent memory corruption, for tests of the scrubber

    def damage_value(self, key: bytes, value: Value | None) -> None:
        """Corrupt a key's value without recording the change. None removes the key."""
        if value is None:
            del self._values[key]
        else:
            self._values[key] = value

    def damage_digest(self, path: Path) -> bool:
        """Corrupt a node's digest in its parent. Return whether the parent exists."""
        return self._tree.damage(path)

    # Internals

    def _refuse_if_asked(self, key: bytes) -> None:
        if self.is_asked:
            raise RuntimeError(f"`only_reads` says that this operation changes nothing, but it changes {key!r}")

    def _learn_new_keys(self) -> None:
        """Index all new keys, so that results do not depend on how far this replica's hashing has progressed."""
        if self._sealed is not None:
            self._sealed.by_leaf(self._index)
        self._changes.by_leaf(self._index)

    def _position(self, sequence_number: int) -> int | None:
        for position, held in enumerate(self._held):
            if held.sequence_number == sequence_number:
                return position
        return None

    def _hash_rest(self) -> None:
        while not self.hash_some(sys.maxsize):
            pass

    def _hash_leaves(self, effort: int) -> None:
        """Hash leaves of the newest checkpoint, and remove keys that are gone from the index."""
        dirty, keys_of, present = self._dirty, self._index.keys, self._values.get
        path_of, hashed, record = self._shape.paths_below(self._tree.prefix), self._hashed, self._record
        since = self._changes.before
        before = since.get
        while dirty and effort > 0:
            leaf = dirty.pop()
            keys = keys_of(leaf)
            effort -= len(keys) + _KEYS_A_LEAF
            values = list(map(present, keys))
            if None in values:
                keys = tuple([key for key in keys if key in self._values or key in since])
                self._index.replace(leaf, keys)
                values = list(map(present, keys))
            if since:
                values = list(map(before, keys, values))
            path = path_of(leaf)
            try:
                contents = self._encoded(keys, values)
                hashed[leaf] = digest = leaf_digest(path, contents)
                if record is not None and digest != self._tree.leaf_digest(leaf):
                    self._record_leaf(record, leaf, path, contents)
            except BaseException:
                dirty.append(leaf)  # a retry must hash this leaf again
                raise

    def _record_leaf(self, record: dict[Path, bytes], leaf: int, path: Path, contents: bytes) -> None:
        """Record the changed rows of a leaf if possible, or else its *contents*."""
        keys = self._changed_keys.get(leaf, ())
        is_partial = 0 < len(keys) < len(self._index.keys(leaf)) and self._tree.leaf_digest(leaf) != EMPTY
        if is_partial and isinstance(record, RowChanges) and path not in record:
            frozen = [(key, self._changes.before.get(key, self._values.get(key))) for key in sorted(keys)]
            rows = self._encode([(key,) if value is None else (key, value) for key, value in frozen])
            if 2 * len(rows) <= len(contents):
                record[path] = (rows, len(contents))
                return
        record[path] = contents

    def _encoded(self, keys: Sequence[bytes], values: list[Value | None]) -> bytes:
        """The canonical contents of a leaf. A key whose value is None is absent."""
        if None in values:
            keys = [key for key, value in zip(keys, values, strict=True) if value is not None]
            values = [value for value in values if value is not None]
        if len(keys) <= 1:  # as in most tables that are not large
            return self._encode([keys[0], values[0]]) if keys else b""
        return self._encode(list(chain.from_iterable(zip(keys, values, strict=True))))

    def _old_leaf(self, leaf: int, position: int) -> bytes:
        """The contents that a leaf had at a held checkpoint: the present ones, with all later changes undone."""
        changes = [held.after for held in self._held[position:]]
        keys = set(self._index.keys(leaf))
        for change in changes:
            if change is self._changes or change is self._sealed:
                # Keys that existed before these changes are still in the index.
                keys.update(change.sorted_of(leaf))
            else:
                keys.update(change.by_leaf(self._index).get(leaf, ()))
        values = dict(zip(keys, map(self._values.get, keys), strict=True))
        for change in reversed(changes):
            values.update((key, change.before[key]) for key in keys if key in change.before)
        present = sorted(keys)
        return self._encoded(present, [values[key] for key in present])

    def _checked_leaf(self, path: Path, data: bytes) -> list[Any]:
        """Decode and validate a leaf before it is installed. Return its keys and values."""
        number = self._shape.number_of(path)
        require(number is not None, f"a table is installed at paths of its tree, not at {path}")
        if not data:
            return []
        contents = _decode_leaf(data)
        own = len(path) == self._shape.levels and all(self._shape.leaf_of(key) == number for key in contents[::2])
        require(own, f"the leaf {path} holds keys of its own partition only")
        return contents
