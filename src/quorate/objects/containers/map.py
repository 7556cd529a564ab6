"""`quorate.Map`. Its rows form a doubly linked list, which keeps insertion order and allows constant-time removal. A
"place" is the canonical encoding of a key:

HEAD              [number of entries, first place, last place, PREFIX]
PREFIX + place    [value, place before, place after, stamp, key]
"""

from __future__ import annotations

import re
from collections.abc import (
    ItemsView,
    Iterable,
    Iterator,
    KeysView,
    Mapping,
    MappingView,
    MutableMapping,
    Sized,
    ValuesView,
)
from contextlib import suppress
from enum import Enum
from reprlib import recursive_repr
from types import MappingProxyType
from typing import Any, Final, Generic, Protocol, Self, TypeVar, cast

import msgspec
from msgspec.structs import astuple, replace

from quorate import features
from quorate.objects.call_context import has_feature
from quorate.objects.containers.base import NEW, UNWRITTEN, Container
from quorate.objects.containers.index_trees import Indexes
from quorate.objects.rows import ALIAS, Entry, Rows, discard, encode, new_prefix, read_entry
from quorate.objects.values import codec
from quorate.objects.values.floats import refuse_floats
from quorate.objects.values.forms import EVERY_SECOND, Form, add_form, paired, pairs_in_a_row
from quorate.objects.values.hints import VARIABLE, TypeMismatch
from quorate.objects.values.instances import StandIn, member_name, parts_of
from quorate.objects.values.keys import OWN_PLACE, changed_classes, lookalikes, marks_of, members_in, place_of
from quorate.objects.wire import calls

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")

_CLASSES_MAX: Final = 64


class _Head(msgspec.Struct, array_like=True):
    count: int = 0
    first: bytes | None = None
    last: bytes | None = None
    prefix: bytes | None = None
    """Key prefix of the entries. None means the head's own key, as in state format 2."""
    classes: dict[str, int] = {}
    """Checksums of the class definitions that the encoded keys depend on (`keys.marks_of`)."""
    index: tuple[bytes, int, bytes | None] | None = None
    """A `SortedMap`'s index: its key prefix, its allocated nodes, and the newest place it lacks. The row omits None."""
    has_indexes: bool = False
    """Whether the rows of `index_trees` exist. The row omits False."""


_read_head: Final = msgspec.msgpack.Decoder(_Head).decode


def has_index(rows: Rows, head_key: bytes) -> bool:
    """Whether the stored entries have a complete index, whatever the field's annotation is now."""
    index = None if (row := rows.get(head_key)) is None else _read_head(row).index
    return index is not None and index[2] is None


class Build(Sized, Protocol):
    """An index that lacks some of its map's entries."""

    def _is_small(self) -> bool:
        """Whether a call completes it by itself."""

    def _extend_index(self, most: int) -> None:
        """Index up to *most* entries."""


class Map(Container, MutableMapping[_Key, _Value], Generic[_Key, _Value]):
    """A field that is used like a `dict`. It stores each entry by itself, so it may be large.

    Example: `prices: quorate.Map[str, int] = quorate.Map()`"""

    _keeps_index = False
    _cached_indexes: Indexes | None = None

    def __init__(self, values: Mapping[_Key, _Value] | Iterable[tuple[_Key, _Value]] = (), **named: _Value) -> None:
        super().__init__()
        if values or named:
            self.update(values, **named)

    @classmethod
    def fromkeys(cls, keys: Iterable[Any], value: Any = None) -> Map[Any, Any]:
        """As `dict.fromkeys`."""
        return (cls if cls._keeps_index else Map)(dict.fromkeys(keys, value))

    def __getitem__(self, key: _Key) -> _Value:
        place, entry = self._find(key)
        if entry is None:
            raise KeyError(key)
        return self._value(place, entry)  # type: ignore[no-any-return]

    def __setitem__(self, key: _Key, value: _Value) -> None:
        place, entry = self._find(key, is_to_be_set=True)
        if entry is None:
            entry = self._add(place, key)
        if self._may_cache:
            self._entries[place] = entry
        self._assign(place, value)

    def __delitem__(self, key: _Key) -> None:
        place, entry = self._find(key)
        if entry is None:
            raise KeyError(key)
        self._remove(place, entry)

    def __contains__(self, key: object) -> bool:
        return self._find(key)[1] is not None

    def __len__(self) -> int:
        return self._head().count

    def __iter__(self) -> Iterator[_Key]:
        return (self._key(*found) for found in self._walk())

    def __reversed__(self) -> Iterator[_Key]:
        return (self._key(*found) for found in self._walk(is_backwards=True))

    def keys(self) -> KeysView[_Key]:
        """As `dict.keys`."""
        return _Keys(self)

    def values(self) -> ValuesView[_Value]:
        """As `dict.values`."""
        return _Values(self)

    def items(self) -> ItemsView[_Key, _Value]:
        """As `dict.items`."""
        return _Items(self)

    def update(self, other: Any = (), /, **named: _Value) -> None:
        """As `dict.update`."""
        if hasattr(other, "keys"):
            super().update(other)
        else:
            for number, pair in enumerate(other):
                if len(pair := tuple(pair)) != 2:
                    problem = f"element #{number} has length {len(pair)}; 2 is required"
                    raise ValueError(f"dictionary update sequence {problem}")
                self[pair[0]] = pair[1]
        super().update(named)  # type: ignore[arg-type]

    def popitem(self) -> tuple[_Key, _Value]:
        """Remove the last entry and return it."""
        for place, entry in self._walk(is_backwards=True):
            item = self._key(place, entry), self._value(place, entry)
            self._remove(place, entry)
            return item
        raise KeyError("popitem(): dictionary is empty")

    def clear(self) -> None:
        """Remove all entries, in constant time."""
        head = self._head()
        if head.first is not None:
            self._discard_index(head)
            self._drop_indexes()
            self._discard(self._prefix(head), head.first)

    def flush(self, owners: codec.Owners | None = None, *, only_changes: bool = False) -> None:
        """Write back what a call has changed, and index it. Quorate calls this at the end of each call."""
        super().flush(owners, only_changes=only_changes)
        if self._cached_indexes is not None:
            self._cached_indexes.end_call()

    def copy(self) -> dict[_Key, _Value]:
        """A `dict` of all entries."""
        return dict(self.items())

    def after(self, key: _Key | None, count: int) -> list[_Key]:
        """Return up to *count* keys that follow *key*, for paging, or the first ones if it is None. Raises KeyError if
        *key* is absent: to page while others delete, use a `SortedMap`."""
        entry = None if key is None else self._find(key)[1]
        if entry is None and key is not None and has_feature(features.COMPARABLE_KEYS):
            raise KeyError(key)
        place = self._head().first if entry is None else entry.after
        keys: list[_Key] = []
        while place is not None and len(keys) < count:
            entry = self._known(place)
            keys.append(self._key(place, entry))
            place = entry.after
        return keys

    def before(self, key: _Key) -> _Key | None:
        """The key that precedes *key*; None if it is the first or absent."""
        entry = self._find(key)[1]
        return None if entry is None or entry.before is None else self._key(entry.before, self._known(entry.before))

    def __or__(self, other: Mapping[Any, Any]) -> dict[Any, Any]:
        return self.copy() | _as_dict(other) if isinstance(other, Mapping) else NotImplemented

    def __ror__(self, other: Mapping[Any, Any]) -> dict[Any, Any]:
        return _as_dict(other) | self.copy() if isinstance(other, Mapping) else NotImplemented

    def __ior__(self, other: Any) -> Self:  # type: ignore[misc]
        self.update(other)
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        return Map, (self.copy(),)

    @recursive_repr("{...}")
    def __repr__(self) -> str:
        return repr(self.copy())

    def _page(self, cursor: str | None, count: int) -> tuple[list[tuple[Any, Any]], str | None]:
        """Return a page of (key, value) pairs for `objects.engine.inspection`, and the next cursor, or None at the
        end."""
        head, items = self._head(), list[tuple[Any, Any]]()
        place = head.first
        if cursor is not None:
            place = bytes.fromhex(cursor) if re.fullmatch("([0-9a-f]{2})+", cursor) else ALIAS
            if place.startswith(ALIAS) or self._entry(head, place) is None:
                raise LookupError("no entry is at this cursor: start again without it")
        while place is not None and len(items) < count:
            entry = self._known(place)
            items.append((self._key(place, entry), self._value(place, entry)))
            place = entry.after
        return items, None if place is None else place.hex()

    def _find(self, key: Any, *, is_to_be_set: bool = False) -> tuple[bytes, Entry | None]:
        """Look up *key*. Return its canonical encoding and its entry, which is None if the key is absent."""
        contents, head = self._contents, self._head()
        is_untyped = contents.key is VARIABLE  # older clients send a UUID as text, and a tuple as a list
        if not is_untyped and not contents.is_lenient:
            hash(key)
        place = place_of(key)
        if head.classes:
            self._refuse_changed_classes(key, head)
        entry = self._entry(head, place)
        if entry is None and head.count and (head.prefix is None or is_untyped):
            return self._find_in_format_2(head, key) or (place, None)
        if entry is None or entry.key is None or (not entry.key and type(key) in OWN_PLACE):
            return place, entry
        other = self._key(place, entry)
        if other == key or (is_untyped and not _have_other_members(key, other)):
            return place, entry
        if is_to_be_set:
            names = f"a {_class_name(key)} and a {_class_name(other)}"
            raise TypeError(f"{contents.title} cannot tell apart {names} with the same value: use keys of one type")
        return place, None

    def _refuse_changed_classes(self, key: Any, head: _Head) -> None:
        """Raise TypeError if a key's class has changed since keys were stored, as it would silently miss its entry."""
        contents, marks = self._contents, list(marks_of(key))
        for cls in sorted(changed_classes(marks, head.classes, contents.scope.renamed)):
            raise TypeError(
                f"the keys of {contents.title} were stored when {cls} had other fields or members, or another name: "
                "copy its items to a new field or object"
            )
        for cls in sorted(lookalikes(marks, head.classes)) if contents.key is VARIABLE else ():
            raise TypeError(
                f"{contents.title} has keys of another class with the fields or members of {cls}: use keys of one "
                "class, and if that has another name now, copy its items to a new object"
            )

    def _find_in_format_2(self, head: _Head, key: Any) -> tuple[bytes, Entry] | None:
        # `(1,)` and `frozenset([1])` have the same plain form `[1]`, which is all that JSON can send. From state
        # format 7 on, two such keys match only if one of them is that plain form.
        matches_any = not has_feature(features.DISTINCT_KEYS)
        for one in (key, self._contents.key.adapt(key)):
            with suppress(TypeError, OverflowError, ValueError):
                entry = self._entry(head, place := calls.encode(one))
                if entry is not None and entry.key is None:
                    return place, entry
                if entry is not None and self._contents.key is VARIABLE and (matches_any or entry.key in (b"", place)):
                    return place, entry
                meant = self._rows.get(self._prefix(head) + ALIAS + place)
                # Two classes with equal fields have one alias.
                if meant is not None and parts_of(key) is None and (matches_any or codec.write(key) == place):
                    return meant, self._known(meant)
        return None

    def _key(self, place: bytes, entry: Entry) -> Any:
        contents = self._contents
        if place in self._keys:
            return self._keys[place]
        if entry.key is None:
            return contents.key.read_format_2(place)
        return contents.read_key(entry.key or place)

    def _write_key(self, key: Any) -> bytes:
        """Encode a new key, unless its place serves as that. Raises TypeError if it cannot be stored."""
        contents = self._contents
        if type(key) not in OWN_PLACE and contents.typed_key.is_immutable and (quick := contents.typed_key.write(key)):
            return quick
        try:
            contents.key.check(key)
        except TypeMismatch as mismatch:
            raise TypeError(f"this field has other keys: {mismatch.at(contents.title)}") from None
        written = b"" if type(key) in OWN_PLACE else codec.write(key, contents.scope)
        is_copy = contents.key is VARIABLE or contents.is_lenient or not self.is_attached
        if written and not is_copy and codec.may_change(key):
            raise TypeError(f"a key of {contents.title} can be changed in place, which would be lost: make it frozen")
        if written and contents.refuses_floats:
            refuse_floats(contents.key, key, f"{contents.title}.keys()")
        return written

    def _add(self, place: bytes, key: Any) -> Entry:
        contents, head, written = self._contents, replace(self._head()), self._write_key(key)
        if contents.key_check is not None and not contents.key_check.passes(key):
            contents.key_check.enforce(key)
        if head.last is None:
            head.first, head.prefix, head.has_indexes = place, new_prefix(self._rows), bool(contents.indexes)
            self._cached_indexes = Indexes(self, head.prefix, is_new=True) if contents.indexes else None
        self._link(head, head.last, after=place)
        entry = Entry(
            UNWRITTEN, head.last, None, NEW, written, _alias_of(key, place) if contents.key is VARIABLE else None
        )
        self._rows.put(self._prefix(head) + place, encode(entry))
        if entry.alias is not None:
            self._rows.put(self._prefix(head) + entry.alias, place)
        head.count, head.last = head.count + 1, place
        if written and len(head.classes) < _CLASSES_MAX:
            head.classes = head.classes | dict(sorted(mark[1:] for mark in marks_of(key))[:_CLASSES_MAX])
        self._put_head(head)
        self._keys[place] = key
        return entry

    def _remove(self, place: bytes, entry: Entry) -> None:
        if (indexes := self._indexes()) is not None:
            indexes.before_removal(place, entry)
            if len(self) == 1:
                self._drop_indexes()
        head = replace(self._head())
        self._link(head, entry.before, after=entry.after)
        self._link(head, entry.after, before=entry.before)
        self._rows.put(self._prefix(head) + place, None)
        if entry.alias is not None:
            self._rows.put(self._prefix(head) + entry.alias, None)
        self._forget(place)
        head.count -= 1
        head.first = entry.after if head.first == place else head.first
        head.last = entry.before if head.last == place else head.last
        self._put_head(head)

    def _link(self, head: _Head, place: bytes | None, **neighbour: bytes | None) -> None:
        if place is not None:
            key = self._prefix(head) + place
            self._rows.put(key, encode(replace(read_entry(self._rows.get(key)), **neighbour)))
            self._entries.pop(place, None)

    def _walk(self, *, is_backwards: bool = False) -> Iterator[tuple[bytes, Entry]]:
        head = self._head()
        return self._chain(head.last if is_backwards else head.first, head.count, is_backwards)

    def _chain(self, place: bytes | None, count: int, is_backwards: bool) -> Iterator[tuple[bytes, Entry]]:
        is_strict = not self._contents.is_lenient
        for number in range(count + 1 if is_strict else 1 << 62):
            head = self._head()
            if is_strict and head.count != count:
                raise RuntimeError("dictionary changed size during iteration")
            if place is None:
                return
            entry = self._entry(head, place)
            if entry is None or (is_strict and number == count):
                raise RuntimeError("dictionary keys changed during iteration")
            yield place, entry
            if self._cached_head is not head:  # the links may have changed
                entry = self._entry(self._head(), place) or entry
            place = entry.before if is_backwards else entry.after

    def _head(self) -> _Head:
        """Return the Map's header row, which is cached per call. To change it, pass a copy to `_put_head`."""
        head: _Head | None = self._cached_head
        if head is None:
            row = self._rows.get(self._head_key)
            head = _Head() if row is None else _read_head(row)
            if self._may_cache:
                self._cached_head = head
        return head

    def _put_head(self, head: _Head) -> None:
        if head.index is not None and not self._keeps_index:  # the field was a SortedMap
            self._discard_index(head)
            head.index = None
        row = head if head.has_indexes else astuple(head)[: 6 if head.index else 5]
        self._rows.put(self._head_key, encode(row) if head.count else None)
        if self._may_cache:
            self._cached_head = head if head.count else None

    def _discard_index(self, head: _Head) -> None:
        if head.index is not None:
            discard(self._rows, head.index[0], 0, head.index[1])

    def _drop(self) -> None:
        self.clear()

    def _indexes(self) -> Indexes | None:
        """Return the indexes that are declared or stored, or None if there are none or the map is empty."""
        head = self._head()
        if self._cached_indexes is None and (head.has_indexes or (self._contents.indexes and head.count)):
            self._cached_indexes = Indexes(self, self._prefix(head))
        return self._cached_indexes

    def _drop_indexes(self) -> None:
        if (indexes := self._indexes()) is not None:
            indexes.drop()
            self._cached_indexes = None

    def _builds(self) -> list[Build]:
        """Return the indexes that are incomplete."""
        indexes = self._indexes() if self._contents.indexes else None
        return [] if indexes is None else [one for one in indexes.trees.values() if one.state.unindexed is not None]

    def _prefix(self, head: _Head) -> bytes:
        return head.prefix or self._head_key

    def _entry(self, head: _Head, place: bytes) -> Entry | None:
        row = self._rows.get((head.prefix or self._head_key) + place) if head.count else None
        return None if row is None else read_entry(row)

    def _known(self, place: bytes) -> Entry:
        entry = self._entry(self._head(), place)
        assert entry is not None, "the rows of a map are a chain"
        return entry

    def _put(self, place: bytes, entry: Entry) -> None:
        head = self._head()
        if (head.has_indexes or self._contents.indexes) and (indexes := self._indexes()) is not None:
            indexes.before_write(place, entry)
        self._rows.put((head.prefix or self._head_key) + place, encode(entry))


def _as_dict(other: Any) -> dict[Any, Any]:
    """Copy a `Map` to a `dict`. Other mappings are kept, as they may decide a result's class, like `defaultdict`."""
    return other.copy() if isinstance(other, Map) else cast(dict[Any, Any], other)


def _have_other_members(key: Any, other: Any) -> bool:
    """Whether two unequal keys with one place differ in an enum's member, rather than one having its plain value."""
    if not has_feature(features.DISTINCT_KEYS):
        return _is_member(key) and _is_member(other)
    return any(one != two for one, two in zip(members_in(key), members_in(other), strict=False) if one and two)


def _is_member(key: Any) -> bool:
    return isinstance(key, Enum) or member_name(key) is not None


def _class_name(key: Any) -> str:
    return key.parts.name if isinstance(key, StandIn) else type(key).__name__


class _View(MappingView):
    _mapping: Map[Any, Any]

    @property
    def mapping(self) -> Mapping[Any, Any]:
        return MappingProxyType(self._mapping)


def _alias_of(key: Any, place: bytes) -> bytes | None:
    """Return the alias row key under which older, untyped clients look up *key*, or None if *place* serves them too."""
    with suppress(TypeError, OverflowError, ValueError):
        return None if (untyped := calls.encode(key)) == place else ALIAS + untyped
    return None


class _Keys(_View, KeysView[Any]):
    def __iter__(self) -> Iterator[Any]:
        return iter(self._mapping)

    def __reversed__(self) -> Iterator[Any]:
        return self._mapping.__reversed__()

    def __repr__(self) -> str:
        return f"dict_keys({list(self)})"


class _Values(_View, ValuesView[Any]):
    def __iter__(self) -> Iterator[Any]:
        return (self._mapping._value(*found) for found in self._mapping._walk())

    def __reversed__(self) -> Iterator[Any]:
        return (self._mapping._value(*found) for found in self._mapping._walk(is_backwards=True))

    def __repr__(self) -> str:
        return f"dict_values({list(self)})"


class _Items(_View, ItemsView[Any, Any]):
    def __contains__(self, item: object) -> bool:
        return isinstance(item, tuple) and len(item) == 2 and super().__contains__(item)

    def __iter__(self) -> Iterator[Any]:
        return map(self._item, self._mapping._walk())

    def __reversed__(self) -> Iterator[Any]:
        return map(self._item, self._mapping._walk(is_backwards=True))

    def _item(self, found: tuple[bytes, Entry]) -> tuple[Any, Any]:
        return self._mapping._key(*found), self._mapping._value(*found)

    def __repr__(self) -> str:
        return f"dict_items({list(self)})"


add_form(Map, Form(28, pairs_in_a_row, lambda *parts: Map(paired(parts)), is_mutable=True, keys=EVERY_SECOND))
