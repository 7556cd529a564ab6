"""`quorate.SortedMap`: the rows of a `Map`, and an index. So a field can change between the two, and no entry moves.

An index key is an entry's sort key followed by its place. Its value is the offset of the place.
The entries that a `Map` has left are indexed from the newest to the oldest (`objects.storage.indexing`).
"""

from __future__ import annotations

import operator
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from itertools import islice
from typing import Any, Final, TypeVar

from msgspec.structs import replace

from quorate import features
from quorate.objects.call_context import has_feature
from quorate.objects.containers.btree import END, FANOUT, BTree, refuse_incomparable, remainder
from quorate.objects.containers.map import Build, Map
from quorate.objects.outdated import index_not_ready
from quorate.objects.rows import Entry, new_prefix
from quorate.objects.values.display import alternatives, item_types
from quorate.objects.values.forms import FORMS, add_form, paired
from quorate.objects.values.hints import Collection, Record, Scalar, Type
from quorate.objects.values.order import SORTABLE, incomparable_spans, sort_key

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")

_KEY_BYTES_MAX: Final = 4096
INDEXED_PER_CALL_MAX: Final = 10_000
"""Maximum size of a former `Map` that a call indexes by itself."""
_TAG: Final = 30


class SortedMap(Map[_Key, _Value]):
    """A `Map` in the order of its keys: text, bytes, numbers, dates, times, UUIDs, or tuples of these.

    Example: `payments: quorate.SortedMap[tuple[date, int], Payment] = quorate.SortedMap()`"""

    _keeps_index = True
    _allows_mixed_keys = False

    def range(
        self, start: Any = None, stop: Any = None, *, limit: int | None = None, reverse: bool = False, after: Any = None
    ) -> list[tuple[_Key, _Value]]:
        """Return up to *limit* pairs of key and value with `start <= key < stop`. None means no bound.

        With *reverse*, the greatest key comes first. For the next page, pass the last key as *after*; it need not exist
        any more. Raises TypeError if a bound cannot be compared with the keys.

        Example: `self.payments.range((monday,), (friday,), limit=100)`
        """
        if limit is not None and limit < 0:
            raise ValueError("the limit of a range cannot be negative: pass None for all entries")
        low = b"" if start is None else self._bound(start)[0]
        high = END if stop is None else self._bound(stop)[0]
        if after is not None:
            low, high = remainder(low, high, self._bound(after)[1], reverse)
        bounds = [one for one in (start, stop) if one is not None and has_feature(features.MIXED_RANGES)]
        found: list[tuple[bytes, int]] = []
        for span in _comparable_spans(low, high, bounds)[:: -1 if reverse else 1]:
            found += self._scan(*span, reverse, None if limit is None else limit - len(found))
        return [self._item(key[offset:]) for key, offset in found]

    def after(self, key: _Key | None, count: int) -> list[_Key]:
        """Return up to *count* keys that are greater than *key*, or the first ones if it is None."""
        return [found for found, _ in self.range(after=key, limit=count)]

    def before(self, key: _Key) -> _Key | None:
        """The greatest key that is less than *key*, or None."""
        stop = key if has_feature(features.MIXED_RANGES) else None
        return next((found for found, _ in self.range(stop=stop, after=key, limit=1, reverse=True)), None)

    def __reduce__(self) -> tuple[Any, ...]:
        return _filled, (type(self), list(self.items()))

    def _bound(self, bound: Any) -> tuple[bytes, bytes]:
        """Return a bound's sort key and index key. The index would silently put a `date` before every `datetime`, so
        such a bound is refused. State format 6 compares it with its neighbours, unless it has the declared type."""
        whole, length = self._index_item(self._find(bound)[0], bound)
        position = whole[:length]
        if has_feature(features.COMPARABLE_KEYS):
            if self:
                refuse_incomparable(bound, self._complete_index(), self._contents.title)
            return position, whole
        if has_feature(features.MIXED_RANGES) and _is_declared(self._contents.key, bound):
            return position, whole
        for key, offset in self._scan(b"", position, True, 1) + self._scan(position, END, False, 1):
            try:
                operator.lt(bound, self._key(key[offset:], self._known(key[offset:])))
            except TypeError:
                problem = f"a bound cannot be compared with the keys of {self._contents.title}"
                raise TypeError(f"{problem}: use their types, and a time zone only if they have one") from None
        return position, whole

    def _builds(self) -> list[Build]:
        return [*([self] if self._unindexed() is not None else []), *super()._builds()]

    def _item(self, place: bytes) -> tuple[Any, Any]:
        entry = self._known(place)
        return self._key(place, entry), self._value(place, entry)

    def _scan(self, low: bytes, high: bytes, reverse: bool, limit: int | None) -> list[tuple[bytes, int]]:
        count = len(self) if limit is None else min(limit, len(self))
        return list(islice(self._complete_index().scan(low, high, reverse), count)) if count else []

    def _walk(self, *, is_backwards: bool = False) -> Iterator[tuple[bytes, Entry]]:
        low, high, count = b"", END, len(self)
        while batch := self._scan(low, high, is_backwards, FANOUT):
            last = self._head().last
            for key, offset in batch:
                yield key[offset:], self._known(key[offset:])
                if len(self) != count or self._head().last != last:
                    raise RuntimeError("dictionary keys changed during iteration")
            low, high = remainder(low, high, batch[-1][0], is_backwards)

    def _page(self, cursor: str | None, count: int) -> tuple[list[tuple[Any, Any]], str | None]:
        if cursor is not None and not re.fullmatch("([0-9a-f]{2})+", cursor):
            raise LookupError("no entry is at this cursor: start again without it")
        found = self._scan(bytes.fromhex(cursor or ""), END, False, count + 1)
        following = found.pop()[0].hex() if len(found) > count else None
        return [self._item(key[offset:]) for key, offset in found], following

    def _add(self, place: bytes, key: Any) -> Entry:
        item = self._index_item(place, key)
        unindexed, index = self._unindexed(), self._index() if self._head().index else None
        if index is not None and not self._allows_mixed_keys and has_feature(features.COMPARABLE_KEYS):
            refuse_incomparable(key, index, self._contents.title)
        entry = super()._add(place, key)
        index = index or self._index()
        index.insert(*item)
        self._note_index(index, unindexed)
        return entry

    def _remove(self, place: bytes, entry: Entry) -> None:
        index, unindexed = self._index(), self._unindexed()
        key = self._key(place, entry)
        with suppress(TypeError):  # a `Map` may have left a key without order, which is in no index
            index.discard(sort_key(key) + place)
        self._note_index(index, entry.before if unindexed == place else unindexed)
        super()._remove(place, entry)

    def _index_item(self, place: bytes, key: Any) -> tuple[bytes, int]:
        if len(place) > _KEY_BYTES_MAX:
            raise ValueError(f"a key of {self._contents.title} has more than {_KEY_BYTES_MAX:,} bytes: shorten it")
        position = sort_key(key)
        return position + place, len(position)

    def _index(self) -> BTree:
        """Return the index, which may be new or incomplete. After a change, pass it to `_note_index`."""
        stored = self._head().index
        return BTree(self._rows, new_prefix(self._rows)) if stored is None else BTree(self._rows, *stored[:2])

    def _unindexed(self) -> bytes | None:
        """The place of the newest entry that the index lacks. It lacks all older ones too."""
        head = self._head()
        return head.last if head.index is None else head.index[2]

    def _is_small(self) -> bool:
        return len(self) <= INDEXED_PER_CALL_MAX

    def _complete_index(self) -> BTree:
        if (place := self._unindexed()) is None:
            return self._index()
        if not self._is_small():
            self._index_item(place, self._key(place, self._known(place)))  # raises if this key has stopped the ticks
            raise index_not_ready(f"the {len(self):,} entries of {self._contents.title} are being indexed: retry later")
        self._extend_index(len(self))
        return self._index()

    def _extend_index(self, most: int) -> None:
        """Index up to *most* entries. If a key is refused, those before it stay indexed."""
        index, place = self._index(), self._unindexed()
        try:
            while most and place is not None:
                entry = self._known(place)
                index.insert(*self._index_item(place, self._key(place, entry)))
                place, most = entry.before, most - 1
        finally:
            self._note_index(index, place)

    def _note_index(self, index: BTree, unindexed: bytes | None) -> None:
        head, stored = self._head(), (index.prefix, index.allocated, unindexed)
        if head.index != stored:
            self._put_head(replace(head, index=stored))


def _filled(cls: type[SortedMap[Any, Any]], items: Iterable[tuple[Any, Any]]) -> SortedMap[Any, Any]:
    """Copy a map, which may have mixed keys from before state format 7."""
    made = cls()
    made._allows_mixed_keys = True
    made.update(items)
    del made._allows_mixed_keys
    return made


def _comparable_spans(low: bytes, high: bytes, bounds: list[Any]) -> list[tuple[bytes, bytes]]:
    """Split a range of index keys, in ascending order, so that it skips those that one of the bounds cannot judge."""
    spans = []
    for first, end in sorted(span for bound in bounds for span in incomparable_spans(bound)):
        if low < min(first, high):
            spans.append((low, min(first, high)))
        low = max(low, end)
    return [*spans, (low, high)] if low < high or not spans else spans


def _is_declared(declared: Type, bound: Any) -> bool:
    """Whether a bound is comparable with keys of the declared type. It may be a shorter tuple, or another number."""
    for one in alternatives(declared):
        if isinstance(one, Scalar):
            if _group_of(one.hint) == _group_of(type(bound)):
                return True
        elif isinstance(bound, tuple):
            if all(map(_is_declared, item_types(one, bound), bound)):
                return True
        elif not isinstance(one, Collection | Record):
            return True
    return False


def _group_of(cls: type) -> object:
    return next((group for group in (int | float | Decimal, datetime, *SORTABLE) if issubclass(cls, group)), None)


def _decode(*parts: Any) -> SortedMap[Any, Any]:
    if not has_feature(features.SORTED_MAPS):
        raise KeyError(_TAG)  # as in a release that lacks the tag
    return _filled(SortedMap, paired(parts))


add_form(SortedMap, FORMS[Map]._replace(tag=_TAG, make=_decode))
