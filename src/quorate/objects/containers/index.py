"""`quorate.Index`: its declaration in a class, and its queries. `index_trees` stores it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import islice
from operator import attrgetter
from typing import Any, Final, Generic, Self, TypeVar, overload
from zlib import crc32

from quorate.errors import CursorExpired
from quorate.objects.containers.base import ANYTHING, IndexDefinition
from quorate.objects.containers.btree import END, refuse_incomparable, remainder
from quorate.objects.containers.cursors import Cursor
from quorate.objects.containers.index_trees import ABOVE_NONE, IndexTree, comparable
from quorate.objects.containers.map import Map
from quorate.objects.outdated import index_not_ready
from quorate.objects.values.order import sort_key

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")


class Index(Generic[_Key, _Value]):
    """An index over *fields* of the records in a `Map` or `SortedMap`. Declare it in the class, after that field and
    without an annotation. In a method it is an `IndexView`.

    It follows every change, also one made in place. A record with None in the first field is left out. None in a later
    field sorts first, but a range on that field omits it. With *unique*, a call raises `DuplicateKey` if at its end two
    records have equal fields, none of which is None.

    Example: `by_payer = quorate.Index(payments, "payer", "day")`
    """

    def __init__(self, entries: Mapping[_Key, _Value], /, *fields: str, unique: bool = False) -> None:
        if not fields or not all(isinstance(name, str) and name.isidentifier() for name in fields):
            raise TypeError('an index takes a Map, and names of fields of its records: Index(payments, "payer")')
        self._entries: object = entries
        self.fields: Final = fields
        self.is_unique: Final = unique
        self.field = self.title = ""

    def __set_name__(self, owner: type, name: str) -> None:
        names = (field for base in owner.__mro__ for field, value in vars(base).items() if value is self._entries)
        self.field, self.title, self._entries = next(names, ""), f"{owner.__name__}.{name}", None

    def definition(self, signature: int = 0, *, has_dicts: bool = False) -> IndexDefinition:
        """Describe the index for a map. *has_dicts* says whether the records may be `TypedDict`s."""
        fields, get = self.fields, attrgetter(*self.fields)

        def read(record: Any) -> Any:
            if not isinstance(record, dict):
                return get(record)
            return tuple(map(record.get, fields)) if len(fields) > 1 else record.get(fields[0])

        name = " ".join(fields) + "!" * self.is_unique
        return IndexDefinition(name, self.title, fields, self.is_unique, signature, read if has_dicts else get)

    @overload
    def __get__(self, instance: None, owner: type) -> Self: ...
    @overload
    def __get__(self, instance: object, owner: type) -> IndexView[_Key, _Value]: ...
    def __get__(self, instance: object, owner: type) -> Any:
        if instance is None:
            return self
        if self.field not in vars(instance):
            raise AttributeError(f"the index {self.title} can be used only inside a method: write one that asks it")
        return IndexView(self, instance)


class IndexView(Generic[_Key, _Value]):
    """The queries of an `Index`. They give pairs of key and record, ordered by the index's fields, and then by key.

    *prefix* has values for the first fields. *start* and *stop* bound the next one: `start <= field < stop`. Raises
    TypeError if these cannot be compared with what is stored, and `IndexNotReady` until the index is built.
    """

    def __init__(self, index: Index[_Key, _Value], instance: object) -> None:
        self._index = index
        self._instance = instance

    def get(self, *key: Any) -> _Value | None:
        """Return the record with *key* in a unique index, or None.

        Example: `self.by_reference.get("invoice-7")`"""
        if not self._index.is_unique or len(key) != len(self._index.fields):
            raise TypeError(f"`get` needs a unique index and all its fields: use `{self._index.title}.find`")
        return next((record for _, record in self.find(*key)), None)

    def find(
        self, *prefix: Any, start: Any = None, stop: Any = None, limit: int | None = None, reverse: bool = False
    ) -> list[tuple[_Key, _Value]]:
        """Return up to *limit* entries. With *reverse*, the greatest come first.

        Example: `self.by_payer.find("oslo", start=monday, stop=friday)`"""
        if limit is not None and limit < 0:
            raise ValueError("the limit cannot be negative: pass None for all entries")
        return self._query(prefix, start, stop, limit, reverse, None)[0]

    def page(
        self,
        *prefix: Any,
        start: Any = None,
        stop: Any = None,
        limit: int = 100,
        reverse: bool = False,
        after: Cursor | None = None,
    ) -> tuple[list[tuple[_Key, _Value]], Cursor | None]:
        """Like `find`, but also return the cursor to pass as *after* for the next page, or None after the last.
        Whatever others write meanwhile, an entry whose indexed fields stay the same is on exactly one page.

        Example: `payments, cursor = self.by_payer.page("oslo", after=cursor)`"""
        if limit < 1 or (after is not None and not re.fullmatch("[0-9a-f]+-([0-9a-f]{2})+", after)):
            raise ValueError("a page needs a positive limit, and None or the cursor of the page before it")
        return self._query(prefix, start, stop, limit, reverse, after)

    def _query(
        self, prefix: tuple[Any, ...], start: Any, stop: Any, limit: int | None, reverse: bool, after: str | None
    ) -> tuple[list[tuple[_Key, _Value]], Cursor | None]:
        prefix, start, stop = comparable((prefix, start, stop))
        bounds = [(*prefix, one) for one in (start, stop) if one is not None] or [prefix]
        if None in prefix or len(bounds[0]) > len(self._index.fields):
            raise ValueError(f"{self._index.title} is asked by {', '.join(self._index.fields)}, and never by None")
        entries, tree = self._up_to_date()
        if tree is None or not tree.state.prefix:
            return [], None
        for bound in bounds:
            refuse_incomparable(bound, tree.btree, self._index.title)
        head = sort_key(prefix)[:-1]  # without the end of the tuple
        least = b"" if stop is None else ABOVE_NONE
        low = head + (least if start is None else sort_key(start))
        high = head + (END if stop is None else sort_key(stop))
        mark = f"{crc32(tree.definition.name.encode(), tree.definition.signature):x}-"
        if after is not None:
            if not after.startswith(mark):
                raise CursorExpired(f"this cursor is not of {self._index.title} as it is now: begin again without it")
            low, high = remainder(low, high, bytes.fromhex(after.removeprefix(mark)), reverse)
        limit = len(entries) if limit is None else min(limit, len(entries))
        items = list(islice(tree.btree.scan(low, high, reverse), limit + 1))
        found = _entries_at(entries, tree, (item[offset:] for item, offset in items[:limit]))
        return found, Cursor(mark + items[len(found) - 1][0].hex()) if found and len(found) < len(items) else None

    def _up_to_date(self) -> tuple[Map[_Key, _Value], IndexTree | None]:
        entries, definition = vars(self._instance)[self._index.field], self._index.definition(has_dicts=True)
        contents = entries._contents if isinstance(entries, Map) else ANYTHING
        if contents.is_plain or all(one.name != definition.name for one in contents.indexes):
            given, entries = entries, Map()  # it is outside a cluster, or was just assigned to the field
            entries._contents = replace(ANYTHING, indexes=(definition,))
            entries.update(given)
        if (indexes := entries._indexes()) is None:
            return entries, None
        tree = indexes.trees[definition.name]
        if why := why_not_ready(tree):
            raise index_not_ready(f"the index {self._index.title} {why}")
        tree.follow(entries._live)
        return entries, tree


def why_not_ready(tree: IndexTree) -> str:
    """Return why an index answers no query, or "". It names no key."""
    state = tree.state
    if state.problem:
        return f"cannot be built, as an entry raises {state.problem}: `quorate objects failures` names it"
    if state.unindexed is not None:
        return f"is being built, and has {min(state.visited, len(tree)):,} of {len(tree):,} entries"
    if tree.had_duplicates and state.duplicates:
        return f"cannot be unique, as {state.duplicates:,} keys are duplicates: `quorate objects failures` names them"
    return ""


def _entries_at(entries: Map[Any, Any], tree: IndexTree, places: Iterable[bytes]) -> list[tuple[Any, Any]]:
    found = []
    for place in places:
        entry = entries._known(place)
        found.append((entries._key(place, entry), record := entries._value(place, entry)))
        tree.seen[place] = tree.definition.read(record)
    return found
