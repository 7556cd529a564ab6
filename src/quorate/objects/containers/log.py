"""`quorate.Log`. Its items have consecutive numbers:

HEAD               [first number, the number after the last, PREFIX, time of the first item, reorderings]
PREFIX + number    the item
"""

from __future__ import annotations

import dis
import operator
import re
import sys
from collections import UserList
from collections.abc import (
    Callable,
    Iterable,
    Iterator,
    MutableSequence,
)
from hashlib import sha256
from reprlib import recursive_repr
from types import FrameType
from typing import Any, Final, Generic, Self, SupportsIndex, TypeVar, overload

import msgspec
from msgspec.structs import astuple, replace

from quorate import features
from quorate.objects.call_context import current_call_context, has_feature, next_token, require_feature
from quorate.objects.containers.base import NEW, UNWRITTEN, Container
from quorate.objects.containers.cursors import Cursor, Position, resume
from quorate.objects.rows import Entry, encode, new_prefix, read_entry
from quorate.objects.values.codec import Owners
from quorate.objects.values.forms import Form, add_form

_Item = TypeVar("_Item")

_MARK: Final = b"\xc1"
"""First byte of an item's row. It is invalid msgpack, which distinguishes the row from those of state format 2."""


class _Ends(msgspec.Struct, array_like=True):
    first: int = 0
    end: int = 0
    prefix: bytes | None = None
    """Key prefix of the items. None means the head's own key, as in state format 2."""
    created: int = 0
    reorderings: int = 0
    """How often items were moved, or removed elsewhere than at the front. Before state format 7 the row ends at
    `prefix`, and an empty log has none."""


_read_ends: Final = msgspec.msgpack.Decoder(_Ends).decode


class Log(Container, MutableSequence[_Item], Generic[_Item]):
    """A field that is used like a `list`. It stores each item by itself, so it may be large. Appending, and removing at
    either end, are quick. Inserting or removing elsewhere moves the items behind that place.

    Example: `history: quorate.Log[str] = quorate.Log()`"""

    _replaced: dict[int, bytes] | None = None
    """The stored items over which this call has assigned others, by number."""

    def __init__(self, items: Iterable[_Item] = ()) -> None:
        super().__init__()
        if items:
            self.extend(items)

    def append(self, item: _Item) -> None:
        """Add an item at the end."""
        ends = self._ends()
        if not ends.end:
            call_context = current_call_context()
            ends.prefix, ends.created = new_prefix(self._rows), call_context.context.time if call_context else 0
        ends.end += 1
        self._put_ends(ends)
        self._rows.put(self._prefix(ends) + encode(ends.end - 1), _MARK + encode(Entry(UNWRITTEN, stamp=NEW)))
        self._assign(ends.end - 1, item)

    def since(self, cursor: Cursor | None, limit: int = 100) -> tuple[list[_Item], Cursor]:
        """Return up to *limit* items after *cursor*, and the cursor after them. None is before the first item that the
        log ever had. `Client.tail` takes a method that returns this.

        Raises `CursorExpired` if items after *cursor* are gone, the order has changed, the object was deleted, or the
        cluster was restored. An item that is changed in place is not returned again.

        Example: `return self.changes.since(cursor)`
        """
        if limit < 1:
            raise ValueError("the limit must be positive")
        start, end = self._position(0), self._ends().end
        first = resume(cursor, start, end, self._contents.title)
        places = range(first, min(first + limit, end))
        return [self._value(place) for place in places], start._replace(number=places.stop).cursor()

    def cursor(self, index: int | None = None) -> Cursor:
        """Return the cursor before the item at *index*, or by default after the last item."""
        return self._position(len(self) if index is None else len(range(len(self))[:index])).cursor()

    def popleft(self) -> _Item:
        """Remove the first item and return it. Raises IndexError if there is none."""
        return self.pop(0)

    def pop(self, index: SupportsIndex = -1) -> _Item:
        """Remove an item, by default the last one, and return it."""
        place = self._place(index, "pop index out of range" if self else "pop from empty list")
        item: _Item = self._value(place)
        del self[index]
        return item

    def insert(self, index: SupportsIndex, item: _Item) -> None:
        """Put an item before the one at *index*."""
        self[operator.index(index) : index] = [item]

    def index(self, item: Any, start: SupportsIndex = 0, stop: SupportsIndex | None = None) -> int:
        """The index of the first item that equals *item*. Raises ValueError if there is none."""
        for index in range(len(self))[start:stop]:
            if (found := self[index]) is item or found == item:
                return index
        return [].index(item)  # raises this Python's own error message

    def remove(self, item: _Item) -> None:
        """Remove the first item that equals *item*. Raises ValueError if there is none."""
        if item not in self:
            raise ValueError("list.remove(x): x not in list")
        del self[self.index(item)]

    def sort(self, *, key: Callable[[_Item], Any] | None = None, reverse: bool = False) -> None:
        """As `list.sort`."""
        items: list[Any] = self.copy()
        try:
            items.sort(key=key, reverse=reverse)
        finally:
            self[:] = items

    def clear(self) -> None:
        """Remove all items, in constant time."""
        ends = self._ends()
        if ends.first < ends.end:
            self._discard(self._prefix(ends), ends.first, ends.end)
            if has_feature(features.CURSORS):
                self._put_ends(replace(ends, first=ends.end))

    def reverse(self) -> None:
        """As `list.reverse`."""
        super().reverse()
        if len(self) > 1:
            self._note_reordering()

    def flush(self, owners: Owners | None = None, *, only_changes: bool = False) -> None:
        """Write back what a call has changed. Assignments that move an item, as a swap does, change the order."""
        super().flush(owners, only_changes=only_changes)
        if self._replaced:
            replaced, self._replaced = self._replaced, None
            items = {place: bytes(self._known(place).value) for place in replaced if place in self._places()}
            moved = {replaced[place] for place in replaced if items.get(place) != replaced[place]}
            if any(item in moved and item != replaced[place] for place, item in items.items()):
                self._note_reordering()

    def copy(self) -> list[_Item]:
        """A `list` of all items."""
        return self[:]

    @overload
    def __getitem__(self, index: SupportsIndex) -> _Item: ...
    @overload
    def __getitem__(self, index: slice) -> list[_Item]: ...
    def __getitem__(self, index: SupportsIndex | slice) -> Any:
        if isinstance(index, slice):
            return [self._value(place) for place in self._places()[index]]
        return self._value(self._place(index, "list index out of range"))

    def __setitem__(self, index: Any, item: Any) -> None:
        if not isinstance(index, slice):
            place = self._place(index, "list assignment index out of range")
            self._replaced = self._replaced or {}
            self._replaced.setdefault(place, bytes(self._known(place).value))
            self._assign(place, item)
            return
        start, stop, step = index.indices(len(self))
        items: list[Any] = []
        items[:] = item
        if step == 1 and len(items) != max(stop - start, 0):
            self._replace_from(start, items + self[max(start, stop) :])
            return
        places = self._places()[index]
        if len(items) != len(places):
            raise ValueError(f"attempt to assign sequence of size {len(items)} to extended slice of size {len(places)}")
        for place, one in zip(places, items, strict=True):
            self._assign(place, one)
        if places:
            self._note_reordering()

    def __delitem__(self, index: SupportsIndex | slice) -> None:
        places = self._places()
        if isinstance(index, slice):
            gone = places[index] if places[index].step > 0 else places[index][::-1]
        else:
            gone = range(place := self._place(index, "list assignment index out of range"), place + 1)
        if gone and gone == places[: len(gone)]:
            self._keep(places[len(gone) :])
        elif gone:
            kept = [self._value(place) for place in range(gone[0], places.stop) if place not in gone]
            self._replace_from(gone[0] - places.start, kept)

    def __len__(self) -> int:
        return len(self._places())

    def __iter__(self) -> Iterator[_Item]:
        index = 0
        while index < len(places := self._places()):
            yield self._value(places[index])
            index += 1

    def __reversed__(self) -> Iterator[_Item]:
        return self._backwards(len(self) - 1)

    def __add__(self, other: list[Any] | Log[Any]) -> list[Any]:
        return self.copy() + _as_list(other)  # type: ignore[no-any-return]

    def __radd__(self, other: list[Any]) -> list[Any]:
        """Return `other + log`. Python tries this for `items += log` too, and extends in place only if it declines."""
        return other + self.copy() if isinstance(other, list) and _is_at_plus(sys._getframe(1)) else NotImplemented

    def __mul__(self, times: SupportsIndex) -> list[_Item]:
        return self.copy() * times

    __rmul__ = __mul__

    def __imul__(self, times: SupportsIndex) -> Self:
        self[:] = self * times
        return self

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, list | Log):
            return self.copy() == other if isinstance(other, UserList) else NotImplemented
        return len(self) == len(other) and self.copy() == _as_list(other)

    __hash__ = None  # type: ignore[assignment]

    def __lt__(self, other: Any) -> bool:
        return bool(self.copy() < _as_list(other))

    def __le__(self, other: Any) -> bool:
        return bool(self.copy() <= _as_list(other))

    def __gt__(self, other: Any) -> bool:
        return bool(self.copy() > _as_list(other))

    def __ge__(self, other: Any) -> bool:
        return bool(self.copy() >= _as_list(other))

    def __reduce__(self) -> tuple[Any, ...]:
        return Log, (self.copy(),)

    @recursive_repr("[...]")
    def __repr__(self) -> str:
        return repr(self.copy())

    def _backwards(self, index: int) -> Iterator[_Item]:
        while 0 <= index < len(places := self._places()):
            yield self._value(places[index])
            index -= 1

    def _replace_from(self, index: int, items: list[Any]) -> None:
        if index < len(self):
            self._note_reordering()
        self._keep(self._places()[:index])
        self.extend(items)

    def _keep(self, places: range) -> None:
        """Remove all items outside *places*."""
        if not places:
            self.clear()
            return
        ends = self._ends()
        for place in (*range(ends.first, places.start), *range(places.stop, ends.end)):
            self._forget(place)
            self._rows.put(self._prefix(ends) + encode(place), None)
        self._put_ends(replace(ends, first=places.start, end=places.stop))

    def _successor(self) -> Self:
        if self:
            self._note_reordering()
        return super()._successor()

    def _drop(self) -> None:
        self.clear()
        if self._ends().end:
            self._rows.put(self._head_key, None)

    def _note_reordering(self) -> None:
        if has_feature(features.CURSORS):
            self._put_ends(replace(ends := self._ends(), reorderings=ends.reorderings + 1))

    def _position(self, index: int) -> Position:
        require_feature(features.CURSORS, "cursors")
        ends = self._ends()
        log = int.from_bytes(sha256(encode((ends.prefix, ends.created))).digest()[:8]) if ends.end else 0
        return Position(next_token(0) - 1, log, ends.reorderings, ends.first + index)

    def _put_ends(self, ends: _Ends) -> None:
        self._rows.put(self._head_key, encode(ends if has_feature(features.CURSORS) else astuple(ends)[:3]))

    def _page(self, cursor: str | None, count: int) -> tuple[list[tuple[Any, Any]], str | None]:
        """Return a page of (index, item) pairs for `objects.engine.inspection`, and the next cursor, or None at the
        end."""
        if cursor is not None and not re.fullmatch("[0-9]{1,18}", cursor):
            raise LookupError("the cursor of a Log is the index of an item")
        indexes = range(len(self))[int(cursor or 0) :][:count]
        return [(index, self[index]) for index in indexes], str(indexes.stop) if indexes.stop < len(self) else None

    def _ends(self) -> _Ends:
        row = self._rows.get(self._head_key)
        return _Ends() if row is None else _read_ends(row)

    def _prefix(self, ends: _Ends) -> bytes:
        return ends.prefix or self._head_key

    def _places(self) -> range:
        ends = self._ends()
        return range(ends.first, ends.end)

    def _place(self, index: SupportsIndex, complaint: str) -> int:
        if not hasattr(index, "__index__"):
            raise TypeError(f"list indices must be integers or slices, not {type(index).__name__}")
        try:
            return self._places()[operator.index(index)]
        except IndexError:
            raise IndexError(complaint) from None

    def _known(self, place: int) -> Entry:
        row: bytes = self._rows.get(self._prefix(self._ends()) + encode(place))
        return read_entry(row[1:]) if row.startswith(_MARK) else Entry(msgspec.Raw(row))

    def _put(self, place: int, entry: Entry) -> None:
        self._rows.put(self._prefix(self._ends()) + encode(place), _MARK + encode(entry))


def _as_list(other: Any) -> Any:
    return other.copy() if isinstance(other, Log) else other


add_form(Log, Form(29, list, lambda *items: Log(items), is_mutable=True))


def _is_at_plus(frame: FrameType) -> bool:
    """Whether a frame is executing `+`, and neither `+=` nor a call."""
    return frame.f_code.co_code[frame.f_lasti : frame.f_lasti + 2] == bytes((dis.opmap["BINARY_OP"], 0))
