"""`quorate.Map` and `quorate.Log` as state format 2 has them.

PREFIX            [number of entries, first key, last key]
PREFIX + key      [value, key before, key after]
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from typing import Any, Final, Generic, NoReturn, TypeVar

import msgspec

from quorate.objects.rows import MemoryRows, Rows
from quorate.objects.wire.calls import PLAIN, encode

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")
_Item = TypeVar("_Item")

_Decode = Callable[[bytes], Any]
_Head = tuple[int, bytes | None, bytes | None]
_Entry = tuple[msgspec.Raw, bytes | None, bytes | None]

_anything: Final[_Decode] = msgspec.msgpack.Decoder().decode
_read_head: Final = msgspec.msgpack.Decoder(_Head).decode
_read_entry: Final = msgspec.msgpack.Decoder(_Entry).decode
_read_ends: Final = msgspec.msgpack.Decoder(tuple[int, int]).decode
_EMPTY: Final[_Head] = (0, None, None)


class Container:
    """What `Map` and `Log` have in common: rows, and values that a method has looked at.

    A value that can change, such as a list, is remembered. It is written at the end of the call if it has changed, so
    `self.prices["apples"].append(5)` works as with a `dict`."""

    def __init__(self) -> None:
        self._rows: Rows = MemoryRows()
        self._prefix = b""
        self._live: dict[bytes, Any] = {}
        self._decode: _Decode = _anything

    def attach(self, rows: Rows, prefix: bytes, types: tuple[Any, ...]) -> None:
        """Use these rows, whose keys begin with *prefix*. The last type is that of the values."""
        self._rows, self._prefix = rows, prefix
        if types:
            self._decode = msgspec.msgpack.Decoder(types[-1]).decode

    @property
    def is_attached(self) -> bool:
        """Whether this is a field of an object in a cluster."""
        return bool(self._prefix)

    def flush(self) -> None:
        """Write the values that have changed since they were looked at."""
        for place, value in self._live.items():
            self._write(place, value)

    def _write(self, place: bytes, value: Any) -> None:
        raise NotImplementedError

    def _seen(self, place: bytes, written: msgspec.Raw | bytes) -> Any:
        """The value at a place."""
        if place in self._live:
            return self._live[place]
        value = self._decode(bytes(written))
        if type(value) not in PLAIN:
            self._live[place] = value
        return value

    def _checked(self, value: Any) -> msgspec.Raw:
        """A value as it is stored. Raises TypeError if it is of another type than the field says."""
        written = encode(value)
        try:
            self._decode(written)
        except msgspec.ValidationError as error:
            raise TypeError(f"this field holds something else: {error}") from None
        return msgspec.Raw(written)


class Map(Container, MutableMapping[_Key, _Value], Generic[_Key, _Value]):
    """A field that is used like a `dict`, in insertion order. It stores each entry by itself, so it may be large.

    Example: `prices: quorate.Map[str, int] = quorate.Map()`"""

    def __init__(self, values: Mapping[_Key, _Value] | Iterable[tuple[_Key, _Value]] = ()) -> None:
        super().__init__()
        self._decode_key: _Decode = _anything
        self.update(values)

    def attach(self, rows: Rows, prefix: bytes, types: tuple[Any, ...]) -> None:
        """Use these rows, whose keys begin with *prefix*. The types are those of the keys and the values."""
        super().attach(rows, prefix, types)
        if types:
            self._decode_key = msgspec.msgpack.Decoder(types[0]).decode

    def __getitem__(self, key: _Key) -> _Value:
        place = encode(key)
        entry = self._entry(place)
        if entry is None:
            raise KeyError(key)
        return self._seen(place, entry[0])  # type: ignore[no-any-return]

    def __setitem__(self, key: _Key, value: _Value) -> None:
        place = encode(key)
        self._decode_key(place)
        written = self._checked(value)
        self._live.pop(place, None)
        entry = self._entry(place)
        if entry is not None:
            self._put(place, (written, entry[1], entry[2]))
            return
        count, first, last = self._head()
        if last is not None:
            before = self._known(last)
            self._put(last, (before[0], before[1], place))
        self._put(place, (written, last, None))
        self._put_head((count + 1, place if first is None else first, place))

    def __delitem__(self, key: _Key) -> None:
        place = encode(key)
        entry = self._entry(place)
        if entry is None:
            raise KeyError(key)
        _, before, after = entry
        count, first, last = self._head()
        if before is not None:
            one = self._known(before)
            self._put(before, (one[0], one[1], after))
        if after is not None:
            one = self._known(after)
            self._put(after, (one[0], before, one[2]))
        self._live.pop(place, None)
        self._rows.put(self._prefix + place, None)
        self._put_head((count - 1, after if first == place else first, before if last == place else last))

    def __contains__(self, key: object) -> bool:
        return self._entry(encode(key)) is not None

    def __len__(self) -> int:
        return self._head()[0]

    def __iter__(self) -> Iterator[_Key]:
        place = self._head()[1]
        while place is not None:
            after = self._known(place)[2]
            yield self._decode_key(place)
            place = after

    def after(self, key: _Key | None, count: int) -> list[_Key]:
        """Up to *count* keys that follow *key*, to go through a large map in pages. If *key* is None or absent, they
        are the first ones."""
        entry = None if key is None else self._entry(encode(key))
        place = self._head()[1] if entry is None else entry[2]
        keys: list[_Key] = []
        while place is not None and len(keys) < count:
            keys.append(self._decode_key(place))
            place = self._known(place)[2]
        return keys

    def __repr__(self) -> str:
        return f"Map({dict(self)})"

    def _write(self, place: bytes, value: Any) -> None:
        written, before, after = self._known(place)
        new = self._checked(value)
        if bytes(new) != bytes(written):
            self._put(place, (new, before, after))

    def _entry(self, place: bytes) -> _Entry | None:
        row = self._rows.get(self._prefix + place)
        return None if row is None else _read_entry(row)

    def _known(self, place: bytes) -> _Entry:
        entry = self._entry(place)
        assert entry is not None, "the rows of a map are a chain"
        return entry

    def _put(self, place: bytes, entry: _Entry) -> None:
        self._rows.put(self._prefix + place, encode(entry))

    def _head(self) -> _Head:
        row = self._rows.get(self._prefix)
        return _EMPTY if row is None else _read_head(row)

    def _put_head(self, head: _Head) -> None:
        self._rows.put(self._prefix, encode(head) if head[0] else None)


class Log(Container, Generic[_Item]):
    """A field that grows at its end and shrinks at its beginning. It stores each item by itself, so it may be large. It
    has `len`, indexing and iteration; its items cannot be replaced.

    Example: `history: quorate.Log[str] = quorate.Log()`"""

    def __init__(self, items: Iterable[_Item] = ()) -> None:
        super().__init__()
        for item in items:
            self.append(item)

    def append(self, item: _Item) -> None:
        """Add an item at the end."""
        first, end = self._ends()
        self._rows.put(self._prefix + encode(end), bytes(self._checked(item)))
        self._rows.put(self._prefix, encode((first, end + 1)))

    def clear(self) -> None:
        """Remove all items."""
        while len(self):
            self.popleft()

    def popleft(self) -> _Item:
        """Remove the first item and return it. Raises IndexError if there is none."""
        first, end = self._ends()
        item = self[0]
        place = encode(first)
        self._live.pop(place, None)
        self._rows.put(self._prefix + place, None)
        self._rows.put(self._prefix, encode((first + 1, end)) if first + 1 < end else None)
        return item

    def __getitem__(self, index: int) -> _Item:
        first, end = self._ends()
        number = first + index if index >= 0 else end + index
        if not first <= number < end:
            raise IndexError(f"there is no item {index} among {end - first}")
        place = encode(number)
        written = self._rows.get(self._prefix + place)
        assert written is not None, "a log has no gap"
        return self._seen(place, written)  # type: ignore[no-any-return]

    def __setitem__(self, index: int, item: _Item) -> NoReturn:
        raise TypeError("the items of a quorate.Log stay as they are; use a quorate.Map with numbers as keys")

    def __len__(self) -> int:
        first, end = self._ends()
        return end - first

    def __iter__(self) -> Iterator[_Item]:
        return (self[index] for index in range(len(self)))

    def __repr__(self) -> str:
        return f"Log({list(self)})"

    def _write(self, place: bytes, value: Any) -> None:
        new = bytes(self._checked(value))
        if new != self._rows.get(self._prefix + place):
            self._rows.put(self._prefix + place, new)

    def _ends(self) -> tuple[int, int]:
        row = self._rows.get(self._prefix)
        return (0, 0) if row is None else _read_ends(row)
