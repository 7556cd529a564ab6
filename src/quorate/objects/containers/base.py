"""The base class of `Map` and `Log`.

A container's head row holds the key prefix of its entries. Clearing it only removes the head, and the entries are
garbage-collected later (`objects.rows`).
"""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass
from functools import cached_property, partial
from operator import is_
from typing import Any, Final, NamedTuple, Self

import msgspec

from quorate import features
from quorate.contract.nesting import with_equal_nesting
from quorate.objects.call_context import has_feature
from quorate.objects.outdated import fail_call
from quorate.objects.rows import ChangedRows, Entry, MemoryRows, Rows, discard
from quorate.objects.validation.constraints import Check
from quorate.objects.values import codec
from quorate.objects.values.floats import refuse_floats
from quorate.objects.values.hints import ANY, Strictly, Type, TypeMismatch, check_classes, classes_of, type_of
from quorate.objects.values.scopes import OpenScope, Scope
from quorate.objects.values.typed import NO_CODEC, UNHANDLED, TypedCodec

UNWRITTEN: Final = msgspec.Raw(b"\xc0")
NEW: Final = (-1, 0)
"""The `Entry.stamp` of a new entry whose value has not been written yet."""

Migrated = dict[tuple[bytes, object], Entry]
"""Cache of the entries migrated during one call, by stored value and stamp."""


class IndexDefinition(NamedTuple):
    """A `quorate.Index` as one code version maintains it."""

    name: str
    """Made of the fields, so that renaming the declaration costs nothing."""
    title: str
    fields: tuple[str, ...]
    is_unique: bool
    signature: int
    """A checksum that changes whenever a stored record could have another key. The index is then built anew."""
    read: Callable[[Any], Any]
    """Returns a record's field, or a tuple if there are several."""


@dataclass(frozen=True)
class Contents:
    """The key and value types of a container, and their codecs."""

    title: str
    key: Type
    value: Type
    scope: Scope
    migrations: int = 0
    """Number of migrations that the owning class has had."""
    migrate: Callable[[Entry], Entry] | None = None
    """Applies pending migrations to an entry."""
    is_lenient: bool = False
    """Whether to allow format 2 usage that a `dict` rejects (`objects.schema.migrations.Catalogue.lenient`)."""
    converts: bool = False
    """Whether values are converted to their annotation when they are stored, as state format 2 did."""
    is_migrating: bool = False
    """Whether a migration is running. It works on plain data, so values are converted to fit the annotation."""
    is_plain: bool = False
    """Whether values are read without their classes, for a migration."""
    is_strict: bool = False
    """Whether a stored value is rejected if it no longer fits its class's definition."""
    own_stamp: int | None = None
    """The id of the values' annotation (`objects.schema.conversions`), or None to use its checksum."""
    convert: Callable[[bytes, int], tuple[Any, str]] | None = None
    """Decodes and converts a value stored under an older annotation. Returns (value, error text), or raises
    TypeMismatch."""
    typed: TypedCodec = NO_CODEC
    """The fast compiled codec, which is tried first. `read` and `write` use the general one, which can run user
    code.
    """
    typed_key: TypedCodec = NO_CODEC
    check: Check | None = None
    """What a changed entry must satisfy beyond its type (`objects.declaration.enforcement`)."""
    key_check: Check | None = None
    refuses_floats: bool = False
    """Whether a `float` is refused for a `Decimal`."""
    on_load: Callable[[Contents, Entry], None] | None = None
    """Tells the checks of state format 6 of each entry that a call reads."""
    indexes: tuple[IndexDefinition, ...] = ()

    @cached_property
    def stamp(self) -> tuple[int, int]:
        """The (migration count, annotation id) that this code version stores with each entry."""
        return self.migrations, self.value.shape if self.own_stamp is None else self.own_stamp

    def read(self, entry: Entry, migrated: Migrated | None = None) -> Any:
        """Decode an entry. If it cannot be migrated, the current call fails even if it catches the error."""
        try:
            return self.try_to_read(entry, migrated)
        except Exception as error:
            fail_call(error)
            raise

    def try_to_read(self, entry: Entry, migrated: Migrated | None = None) -> Any:
        """Decode an entry without failing the call. Raises TypeError if it does not fit the current annotation."""
        if self.migrate is not None:
            migrated, stored = {} if migrated is None else migrated, (bytes(entry.value), entry.stamp)
            if stored in migrated:
                entry = migrated[stored]
            elif (new := self.migrate(entry)) is not entry:
                entry = migrated[stored] = new
        if self.is_plain:
            return self.read_plain(entry)
        try:
            value, problem = self._read_with_classes(entry)
            self.value.check(value)
            if problem and self.is_strict:
                check_classes(value, self.scope)
        except TypeMismatch as mismatch:
            field = self.title.rpartition(".")[2]
            raise TypeError(
                f"an entry was stored by an older version: {mismatch.at(self.title + '[...]')}; give the class a "
                f"static method `def upgrade_{field}(old)` that returns the new value"
            ) from None
        return value

    def reader_of(self, entry: Entry) -> Callable[[], Any] | None:
        """Return a function that decodes an entry, or None if it is new."""
        return None if entry.stamp == NEW else partial(self.try_to_read, entry)

    def _read_with_classes(self, entry: Entry) -> tuple[Any, str]:
        if entry.stamp is None:
            return self.value.read_format_2(entry.value), ""
        if entry.stamp[1] == self.stamp[1]:
            return codec.read_and_judge(entry.value, self.scope)
        if self.convert is not None:
            return self.convert(bytes(entry.value), entry.stamp[1])
        value, problem = codec.read_and_judge(entry.value, self.scope)
        return self.value.adapt(value, strictly=Strictly.unless(self.is_lenient)), problem

    def read_key(self, written: bytes) -> Any:
        """Decode a key. Raises TypeError if its class is gone or no longer fits."""
        if (key := self.typed_key.read(written)) is not UNHANDLED:
            return key
        key, problem = codec.read_and_judge(written, self.scope)
        if problem and self.is_strict:
            raise TypeError(
                f"a key of {self.title} was stored by an older version: {problem}; give the class a method "
                "`def upgrade(self, old: dict)` that fills a new field from the old one"
            )
        return key

    def write(self, value: Any, owners: codec.Owners | None = None) -> bytes:
        """Encode a value. Raises TypeError if it cannot be stored or does not fit the annotation."""
        try:
            if self.converts or self.is_migrating:
                value = codec.read(codec.write(value, self.scope), self.scope)
                if self.converts or not self.value.fits(value):
                    value = self.value.adapt(value, strictly=Strictly.unless(self.is_lenient))
            written = codec.write(value, self.scope, owners, self.title)
            self.value.check(value)
        except TypeMismatch as mismatch:
            raise TypeError(f"this field holds something else: {mismatch.at(self.title + '[...]')}") from None
        except TypeError as error:
            raise TypeError(f"an entry of {self.title} cannot be stored: {error}") from None
        return written

    def read_plain(self, entry: Entry) -> Any:
        """The value of an entry, without the classes of its records and enums."""
        if entry.stamp is None:
            return msgspec.msgpack.decode(entry.value)
        return codec.read(entry.value, self.scope, is_plain=True)


ANYTHING: Final = Contents("a container", ANY, ANY, OpenScope())


class Container:
    """Base class that tracks the values that a method has read or assigned.

    They are compared with their rows at the end of the call, so a change in place is kept, as with a `dict`.
    """

    _may_cache = False
    """Whether decoded rows may be kept, because only this container changes them and it lives for one call."""
    _cached_head: Any = None

    def __init__(self, rows: Rows | None = None, head_key: bytes = b"", contents: Contents = ANYTHING) -> None:
        self._rows: Rows = MemoryRows() if rows is None else rows
        self._head_key = head_key
        self._contents = contents
        self._live: dict[Any, Any] = {}
        """The values that this call has assigned or read, by encoded Map key or Log item number."""
        self._entries: dict[Any, Entry] = {}
        """The decoded rows of live values, so that `flush` need not read them again."""
        self._keys: dict[Any, Any] = {}
        """The Map keys that this call has added, by their canonical encoding."""
        self._current: dict[Any, tuple[Any, ...] | None] = {}
        """Change detection for the values in `_live` that were assigned, or read in this version's encoding. Holds a
        frozen record's `_snapshot`, () for an immutable value, or None if the value must be encoded and compared.
        """
        self._migrated: Migrated = {}

    @classmethod
    def _attached(cls, rows: Rows, head_key: bytes, contents: Contents) -> Self:
        """Create a container on existing rows. Every call does this for each container field."""
        made = object.__new__(cls)
        Container.__init__(made, rows, head_key, contents)
        made._may_cache = not contents.is_plain  # one in `old` outlives its migration, which changes the rows beneath
        return made

    def attach(self, rows: Rows, prefix: bytes, types: tuple[Any, ...] | Contents) -> None:
        """Bind the container to *rows*, with its head row at *prefix*. Quorate calls this per field."""
        if not isinstance(types, Contents):
            key, value = (ANY, ANY, *map(type_of, types))[-2:]
            types = Contents("a container", key, value, OpenScope(classes_of((key, value))))
        self._rows, self._head_key, self._contents = rows, prefix, types
        self._may_cache, self._cached_head, self._entries = False, None, {}

    @property
    def is_attached(self) -> bool:
        """Whether this is a field of an object in a cluster."""
        return bool(self._head_key)

    def flush(self, owners: codec.Owners | None = None, *, only_changes: bool = False) -> None:
        """Write back the values that were assigned or changed in place. Entries that were only read are not rewritten,
        even if an older version wrote them. With *only_changes*, assignments of an equal value are skipped too.
        """
        if not self._live:
            return
        contents, current = self._contents, self._current
        stamp = contents.stamp
        for place, value in self._live.items():
            snapshot = current.get(place)
            if snapshot is not None and (not snapshot or _matches(value, contents.typed.frozen_fields, snapshot)):
                continue
            entry = self._entries.get(place) or self._known(place)
            written = (typed := contents.typed.write(value, owners, contents.title)) or self._write(value, owners)
            if entry.value == (raw := msgspec.Raw(written)) and entry.stamp == stamp:
                continue
            is_forced = not only_changes and (place in current or not has_feature(features.READS_NEVER_WRITE))
            if is_forced or entry.stamp == NEW or not self._means_the_same(entry, written):
                if not typed and contents.refuses_floats:  # no typed codec takes one
                    refuse_floats(contents.value, value, f"{contents.title}[...]", contents.reader_of(entry))
                if (check := contents.check) is not None and not check.passes(value):
                    check.enforce(value, contents.reader_of(entry))
                entry.value, entry.stamp = raw, stamp
                self._put(place, entry)

    @with_equal_nesting
    def _write(self, value: Any, owners: codec.Owners | None) -> bytes:
        return self._contents.write(value, owners)

    @with_equal_nesting
    def _means_the_same(self, entry: Entry, written: bytes) -> bool:
        """Whether decoding *entry* and encoding it with this version gives *written*."""
        value = self._contents.read(entry, self._migrated)
        return written == (self._contents.typed.write(value) or self._contents.write(value))

    def _successor(self) -> Self:
        """Return an empty container that replaces this one. This one keeps its entries for the rest of the call, as the
        method may have moved it: `self.last, self.counts = self.counts, {}`."""
        successor: Any = self._attached(self._rows, self._head_key, self._contents)
        self._rows = ChangedRows(self._rows)
        self._rows.put(self._head_key, self._rows.get(self._head_key))
        successor.clear()
        return successor  # type: ignore[no-any-return]

    def _drop(self) -> None:
        """Remove all rows, as the object or the field is gone."""
        raise NotImplementedError

    def _known(self, place: Any) -> Entry:
        raise NotImplementedError

    def _put(self, place: Any, entry: Entry) -> None:
        raise NotImplementedError

    def _forget(self, place: Any) -> None:
        """Drop what this call knows of a removed entry."""
        for known in (self._live, self._entries, self._keys, self._current):
            known.pop(place, None)

    def _assign(self, place: Any, value: Any) -> None:
        self._live[place], self._current[place] = value, None

    def _value(self, place: Any, entry: Entry | None = None) -> Any:
        if place in self._live:
            return self._live[place]
        contents, entry = self._contents, entry or self._known(place)
        typed = contents.typed
        value = typed.read(entry.value) if entry.stamp == contents.stamp and not contents.is_plain else UNHANDLED
        if not (is_current := value is not UNHANDLED):
            value = contents.read(entry, self._migrated)
        is_migrated = contents.migrate is not None and (entry.stamp is None or entry.stamp[0] < contents.migrations)
        if type(value) in codec.ATOMS and value == value and not is_migrated:  # `in` finds a NaN only by identity
            return value
        self._live[place] = value
        if contents.on_load is not None:
            contents.on_load(contents, entry)
        snapshot = None
        if is_current:
            if typed.is_immutable:
                snapshot = ()
            elif typed.frozen_fields:
                snapshot = _snapshot(value, typed.frozen_fields)
            self._current[place] = snapshot
        if snapshot is None and self._may_cache:
            self._entries[place] = entry
        return value

    def _discard(self, prefix: bytes, first: bytes | int, end: int = 0) -> None:
        for known in (self._live, self._entries, self._keys, self._current):
            known.clear()
        if not self.is_attached:
            self._rows = MemoryRows()
            return
        self._rows.put(self._head_key, None)
        self._cached_head = None
        discard(self._rows, prefix, first, end)


def draft_of(fields: dict[str, Any], rows: Rows) -> dict[str, Any]:
    """Copy an object's fields as the running call has left them. Its containers get *rows*, a buffer over their own."""
    attached = [one for one in fields.values() if isinstance(one, Container) and one.is_attached]
    copies: dict[int, Any] = {id(one): one._attached(rows, one._head_key, one._contents) for one in attached}
    for one in attached:
        copies[id(one)]._live, copies[id(one)]._keys = deepcopy((one._live, one._keys), copies)
    return deepcopy(fields, copies)


def _snapshot(record: Any, fields: tuple[str, ...]) -> tuple[Any, ...]:
    """Return the class, field values and attribute names of a record."""
    return type(record), *[getattr(record, name, ...) for name in fields], *getattr(record, "__dict__", ())


def _matches(record: Any, fields: tuple[str, ...], snapshot: tuple[Any, ...]) -> bool:
    """Whether *record* is unchanged since *snapshot*. Uses `is`, as equal values like 1 and True encode differently."""
    present = _snapshot(record, fields) if type(record) is snapshot[0] else ()
    return len(present) == len(snapshot) and all(map(is_, present, snapshot))
