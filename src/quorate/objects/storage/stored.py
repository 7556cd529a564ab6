"""Loads and stores the objects of a class, as the rows that `objects.storage.row_format` describes."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Any, Final
from zlib import crc32

import msgspec

from quorate import features
from quorate.contract.nesting import call_nested, with_equal_nesting
from quorate.errors import NotReady
from quorate.objects.call_context import has_feature, set_call_context
from quorate.objects.containers import Log, Map, SortedMap, has_index
from quorate.objects.containers.base import Contents, IndexDefinition
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.declaration.enforcement import Enforcement
from quorate.objects.declaration.methods import Method
from quorate.objects.outdated import as_one_call
from quorate.objects.rows import SHAPE, ChangedRows, Entry, Rows, encode
from quorate.objects.schema.conversions import ENTRIES, Conversions, Stage, places_of
from quorate.objects.schema.migrations import Declared, History, Migration
from quorate.objects.schema.type_schemas import like_default
from quorate.objects.storage.loaded import Loaded
from quorate.objects.storage.row_format import (
    ROW,
    Fields,
    has_types,
    read_fields,
    read_row,
    shapes_in,
)
from quorate.objects.values import codec, typed
from quorate.objects.values.floats import has_decimals, refuse_floats
from quorate.objects.values.hints import ANY, Strictly, Type, TypeMismatch, check_classes, type_of
from quorate.objects.values.instances import UnknownRecord
from quorate.objects.values.model_input import classes_kept, models_among
from quorate.objects.values.scopes import Scope

_ONE_ITEM: Final = b"\x81"
"""msgpack's header of a one-entry map."""
_FLOAT: Final = b"\xcb"
"""The byte with which msgpack begins a float."""
_NONE: Final = msgspec.Raw(b"\xc0")


def _prefix_of(key: bytes, name: str) -> bytes:
    return b"%b\0%b\0" % (key, name.encode())


def _unconverted(history: History, row: bytes) -> dict[str, Any]:
    if has_types(row):
        return dict(codec.read(read_row(row)[2], Scope()))
    fields = {name: value for name, value in msgspec.msgpack.decode(row).items() if name != SHAPE}
    return fields | dict.fromkeys(history.containers_of_format_2)


def as_stored(history: History, rows: Rows, key: bytes) -> tuple[dict[str, Any], dict[str, Map[Any, Any] | Log[Any]]]:
    """Return an existing object's plain fields and its containers, without its class."""
    fields, containers = _unconverted(history, rows.get(key)), dict[str, Map[Any, Any] | Log[Any]]()
    for name in [name for name, value in fields.items() if value is None and name in history.containers]:
        head_key = _prefix_of(key, name)
        cls = Log if not history.containers[name][0] else SortedMap if has_index(rows, head_key) else Map
        containers[name] = cls._attached(rows, head_key, Contents(name, ANY, ANY, Scope()))
        del fields[name]
    return fields, containers


@dataclass(frozen=True)
class StoredClass:
    """Loads and stores a class's objects for one code version."""

    info: ClassInfo
    name: str
    """Key prefix of the class's objects."""
    history: History
    level: int
    """Number of the class's migrations up to this version."""
    scope: Scope
    in_version: Callable[[StoredClass, Migration | Declared | Stage, Callable[[StoredClass], Any]], Any]
    """Calls a function with this class as of a given code version, with that version's modules active."""
    is_lenient: bool = False
    is_migrating: bool = False
    is_neutral: bool = False
    """Whether the class treats values as opaque, as batteries do."""
    version: str = ""
    step: int = 0
    """Number of annotation changes up to this code version."""
    enforcement: Enforcement | None = None

    @property
    def is_strict(self) -> bool:
        """Whether a stored value is rejected if it no longer fits its class's definition, whatever the annotation."""
        return not (self.is_lenient or self.is_migrating or self.is_neutral)

    def key_of(self, name: str) -> bytes:
        """The key of an object's row."""
        return f"{self.name}/{name}".encode()

    @cached_property
    def conversions(self) -> Conversions:
        """The class's annotation history."""
        return Conversions(self.history.annotations, self.step, self.version)

    @cached_property
    def _stamps(self) -> dict[str, int]:
        return {name: self.conversions.stamp_of(name, self.info.types[name]) for name in self.info.fields}

    @cached_property
    def header(self) -> bytes:
        """Prefix of a row that has exactly this version's fields."""
        return ROW + encode(self.level) + encode(list(self._stamps.values()))

    @cached_property
    def title_of_fields(self) -> str:
        """The name of an object's row in error messages."""
        return f"the fields of {self.info.cls.__name__}"

    @property
    def _may_convert(self) -> bool:
        """Whether values may be converted to their annotations, which no typed codec does."""
        return self.is_lenient or self.is_migrating

    @cached_property
    def _compiler(self) -> typed.Compiler:
        return typed.Compiler(self.scope)

    @cached_property
    def typed_fields(self) -> typed.TypedCodec:
        """The compiled codec of the object's fields, which follow `header` in its row."""
        info = self.info
        types = {name: type_of(None) if name in info.containers else info.types[name] for name in info.fields}
        return typed.NO_CODEC if self._may_convert else self._compiler.fields(types)

    def codecs_of(self, method: Method) -> tuple[typed.TypedCodec, typed.TypedCodec]:
        """The codecs of a method's arguments and result."""
        return self._method_codecs.get(method, typed.NO_CODECS)

    @cached_property
    def _method_codecs(self) -> dict[Method, tuple[typed.TypedCodec, typed.TypedCodec]]:
        compiler, methods = self._compiler, () if self._may_convert else self.info.methods.values()
        tests = {one: self.enforcement.quick_test_of(one) for one in methods if self.enforcement}
        return {m: (compiler.arguments(m.types, m.defaults, tests.get(m)), compiler.value(m.returns)) for m in methods}

    @cached_property
    def _contents(self) -> dict[str, Contents]:
        return {name: self._contents_of(name) for name in self.info.containers}

    def _contents_of(self, name: str) -> Contents:
        key, value = (ANY, ANY, *(self.info.types[name].parts if name in self.info.containers else ()))[-2:]
        has_migrations = any(one.target == name for one in self.history.migrations)
        migrate = partial(self._migrated_entry, name) if has_migrations else None
        title, is_migrating = f"{self.info.cls.__name__}.{name}", self.is_migrating
        converts = self.is_lenient or (is_migrating and bool(self.history.containers_of_format_2))
        contents = Contents(title, key, value, self.scope, self.level, migrate, self.is_lenient, converts, is_migrating)
        stamp, convert = self.conversions.stamp_of(ENTRIES + name, value), partial(self._converted_entry, name, value)
        contents = replace(contents, is_strict=self.is_strict, own_stamp=stamp, convert=convert)
        if not self._may_convert:
            contents = replace(contents, typed=self._compiler.value(value), typed_key=self._compiler.value(key))
        if name in self.info.indexes:
            contents = replace(contents, indexes=self._indexes_of(name))
        return contents if self.enforcement is None else self.enforcement.with_checks(contents, name)

    def _indexes_of(self, name: str) -> tuple[IndexDefinition, ...]:
        """A migration's `version` changes when its code is corrected, and so may the keys that it gives."""
        migrations = encode([(after, one.version) for after, one in self._missed(0, [name])])
        return tuple(one._replace(signature=crc32(migrations, one.signature)) for one in self.info.indexes[name])

    def container(
        self, rows: Rows, key: bytes, name: str, contents: Contents | None = None
    ) -> Map[Any, Any] | Log[Any]:
        """Return an object's Map or Log, even if the field was removed."""
        head_key, cls = _prefix_of(key, name), Map if self.history.containers[name][0] else Log
        if cls is Map and (name in self.info.sorted_maps if contents is None else has_index(rows, head_key)):
            cls = SortedMap
        return cls._attached(rows, head_key, contents or self._contents.get(name) or self._contents_of(name))

    def load(self, rows: Rows, key: bytes, row: bytes | None) -> Loaded:
        """Load a migrated row, or a new object if *row* is None. Raises TypeError if a field has the wrong type."""
        if row is not None and row.startswith(self.header):
            values = self.typed_fields.read(row[len(self.header) :])
            if values is not typed.UNHANDLED:
                return self.assemble(rows, key, Fields(values, {}, {}), row)
        fields = Fields({}, {}, {}) if row is None else self.read(row)
        for name, mismatch in fields.mismatches.items():
            raise TypeError(
                f"an object was stored by an older version of {self.info.cls.__name__}: "
                f"{mismatch.at(f'{self.info.cls.__name__}.{name}')}; give the class a method "
                "`def upgrade(self, old: dict)` that sets the fields from the old ones"
            )
        return self.assemble(rows, key, fields)

    def assemble(self, rows: Rows, key: bytes, fields: Fields, source: bytes | None = None) -> Loaded:
        """Build an object from *fields*, using defaults for missing ones."""
        info, values, attached = self.info, fields.values, {}
        if info.problem and not self.is_lenient:
            raise TypeError(info.problem)
        if info.unsorted_loop and not self.is_lenient and not has_feature(features.GUESSES_ONLY_WARN):
            raise TypeError(info.unsorted_loop)
        if len(values) < len(info.fields):
            values = values | self._new_fields(name for name in info.fields if name not in values)
        for name, cls in info.containers.items():
            self.refuse_other_behaviour(name, values[name])
            attached[name] = self.container(rows, key, name)
            values[name] = cls(values[name]) if values[name] else attached[name]
        if lost := fields.lost:
            values = values | {name: value for name, (_, value) in fields.unannotated(info).items()}
            lost = {name: one for name, one in lost.items() if name not in values}
        return Loaded(self, key, info.make(values), dict(attached), lost, source)

    def refuse_other_behaviour(self, name: str, value: Any) -> None:
        """Raise TypeError if a Map or Log field is given a value that it cannot imitate, such as a `defaultdict`."""
        if self._behaves_otherwise(value):
            raise TypeError(
                f"{self.info.cls.__name__}.{name} would not behave like a {type(value).__name__}: assign a plain "
                "`dict` or `list`"
            )

    def _behaves_otherwise(self, value: Any) -> bool:
        has_own_ways = hasattr(value, "__missing__") or getattr(value, "maxlen", None) is not None
        return has_own_ways and not (self.is_lenient or self.is_migrating)

    def _new_fields(self, names: Iterable[str]) -> dict[str, Any]:
        return {name: self._converted(name, value) for name, value in self.info.new_fields(names).items()}

    def _converted(self, name: str, value: Any) -> Any:
        declared = self.info.types[name]
        if not self.is_lenient and declared.fits(value):
            return value
        return declared.adapt(value, strictly=Strictly.unless(self.is_lenient))

    @with_equal_nesting
    def read(self, row: bytes, mutables: list[Any] | None = None) -> Fields:
        """Decode a row's fields, converting those whose annotation has changed. Only migrations pass *mutables*, which
        collects the mutable values; their row has already been through the conversions of earlier versions.
        """
        info, fields, problem = self.info, Fields({}, {}, {}), ""
        if has_types(row):
            written: bytes | msgspec.Raw
            _, shapes, written = read_row(row)
            if mutables is None and not row.startswith(self.header):
                written, stamps = self.through_earlier_versions(bytes(written), shapes_in(row), info.types)
                shapes = list(stamps.values())
            values, problem = codec.read_and_judge(written, self.scope, mutables)
            found = zip(values.items(), shapes, strict=True)
        else:
            raws = {name: raw for name, raw in read_fields(row).items() if name != SHAPE}
            values = {name: info.types.get(name, ANY).read_format_2(raw) for name, raw in raws.items()}
            values |= dict.fromkeys(self.history.containers_of_format_2)
            found = zip(values.items(), (self._stamps.get(name, ANY.shape) for name in values), strict=True)
        for (name, value), shape in found:
            declared = info.types.get(name)
            if declared is None:
                fields.lost[name] = shape, value
                continue
            try:
                if value is not None or name not in info.containers:
                    value = value if shape == self._stamps[name] else self.adapted(value, shape, name, declared)
                    declared.check(value)
                    if name in info.containers and self._behaves_otherwise(value):
                        raise TypeMismatch(
                            f"A {info.containers[name].__name__} would not behave like a {type(value).__name__}"
                        )
                    if problem and self.is_strict:
                        check_classes(value, self.scope)
                fields.values[name] = value
            except TypeMismatch as mismatch:
                fields.mismatches[name] = mismatch
        return fields

    def read_unconverted(self, row: bytes) -> dict[str, Any]:
        """Decode a row's fields unconverted, with placeholders for classes and None for containers."""
        return _unconverted(self.history, row)

    def read_plain(
        self, rows: Rows, key: bytes, row: bytes, mutables: list[Any], replaced: Declared | None
    ) -> dict[str, Any]:
        """Decode a row as plain data, for `upgrade`'s `old` argument. Container entries appear as the *replaced*
        version would have written them."""
        if has_types(row):
            old: dict[str, Any] = codec.read(read_row(row)[2], self.scope, mutables, is_plain=True)
        else:
            old = self.read_unconverted(row)
        containers = (name for name in self.history.containers if old.get(name, ...) is None)
        for name in list(containers):
            migrate = partial(self._entry_before, name, replaced)
            old[name] = self.container(
                rows, key, name, replace(self._contents_of(name), is_plain=True, migrate=migrate)
            )
        return old

    @with_equal_nesting
    def write(self, values: dict[str, Any], lost: dict[str, tuple[int, Any]], owners: codec.Owners | None) -> bytes:
        """Encode an object's row. Raises TypeError if a field cannot be stored or does not fit its annotation."""
        title, types, header = self.info.cls.__name__, self.info.types, self.header
        try:
            if self._may_convert:
                values = codec.read(codec.write(values, self.scope), self.scope)
                values = {name: self._converted(name, value) for name, value in values.items()}
            everything = values | {name: value for name, (_, value) in lost.items()} if lost else values
            written = codec.write(everything, self.scope, owners, self.title_of_fields)
        except TypeError as error:
            raise TypeError(f"a field of {title} cannot be stored: {error}") from None
        for name, value in values.items():
            try:
                if type(value) not in types[name].exact and name not in self.info.containers:
                    types[name].check(value)
            except TypeMismatch as mismatch:
                raise TypeError(f"a field of {title} cannot be stored: {mismatch.at(f'{title}.{name}')}") from None
        if lost or list(values) != list(self.info.fields):
            shapes = [*(self._stamps[name] for name in values), *(shape for shape, _ in lost.values())]
            header = ROW + encode(self.level) + encode(shapes)
        return header + written

    def refuse_floats(self, row: bytes, values: dict[str, Any], before: Callable[[], dict[str, Any]] = dict) -> None:
        """Raise TypeError if the *values* of a *row* have a `float` for a `Decimal` that they did not have *before*."""
        if self._with_decimals and _FLOAT in row and has_feature(features.PLAIN_RECORDS):
            for name in self._with_decimals:
                old = partial(self._field_in, before, name)
                refuse_floats(self.info.types[name], values.get(name), f"{self.info.cls.__name__}.{name}", old)

    def _field_in(self, fields: Callable[[], dict[str, Any]], name: str) -> Any:
        """The value of a field among those that *fields* returns, or else its default."""
        return values[name] if name in (values := fields()) else self.info.defaults[name]()

    @cached_property
    def _with_decimals(self) -> list[str]:
        types = () if self.enforcement is None else self.info.types.items()
        return [name for name, declared in types if name not in self.info.containers and has_decimals(declared)]

    # Conversions

    def adapted(self, value: Any, stamp: int, place: str, declared: Type) -> Any:
        """Convert a value that was stored under another annotation. Raises TypeMismatch."""
        changes = self.conversions.changes_since(stamp, place, declared)
        adapted = changes.adapt(value, strictly=Strictly.unless(self.is_lenient))
        return like_default(changes, value, adapted, self.info.defaults.get(place))

    def through_earlier_versions(
        self, written: bytes, stamps: dict[str, int], types: Mapping[str, Type], prefix: str = ""
    ) -> tuple[bytes, dict[str, int]]:
        """Apply the type conversions of earlier code versions that the encoded fields have missed. Return the new
        encoding and annotation ids. Each field's history is looked up under *prefix* plus its name.
        """
        missed: dict[Stage, list[str]] = {}
        stages_since = partial(self.conversions.stages_since, has_names=codec.may_differ_in_one_shape(written))
        for name in (name for name in stamps if name in types):
            for stage in dict.fromkeys(stages_since(stamps[name], prefix + name, types[name])):
                missed.setdefault(stage, []).append(name)
        for stage in sorted(missed, key=self.conversions.order_of):
            convert = partial(StoredClass._convert, written=written, stamps=stamps, names=missed[stage], prefix=prefix)
            written, stamps = self.in_version(self, stage, convert)
        return written, stamps

    def converted_row(self, row: bytes) -> bytes:
        """Convert a row's fields to this version's annotations where possible."""
        level, _, written = read_row(row)
        missed = self.through_earlier_versions(bytes(written), shapes_in(row), self.info.types)
        converted, stamps = self._convert(*missed, list(missed[1]), "")
        return ROW + encode(level) + encode(list(stamps.values())) + converted

    @cached_property
    def _places(self) -> dict[str, Type]:
        return places_of(self.info)

    def _convert(
        self, written: bytes, stamps: dict[str, int], names: list[str], prefix: str
    ) -> tuple[bytes, dict[str, int]]:
        """Convert the values in *names* to this version's annotations, skipping any that do not fit."""
        values, new = codec.read(written, self.scope), dict(stamps)
        for name in names:
            place = prefix + name
            if (declared := self._places.get(place)) is None:
                continue
            try:
                new[name] = self.conversions.stamp_of(place, declared)
                if new[name] != stamps[name] and not (values[name] is None and place in self.info.containers):
                    declared.check(adapted := self.adapted(values[name], stamps[name], place, declared))
                    values[name] = adapted
            except TypeMismatch:  # parts of it may have been converted in place, so all is read again
                return self._convert(written, stamps, [other for other in names if other != name], prefix)
        with suppress(TypeError):
            return codec.write(values, self.scope), new
        return written, stamps

    def _converted_entry(self, name: str, declared: Type, written: bytes, stamp: int) -> tuple[Any, str]:
        start = _ONE_ITEM + encode(name)
        written, stamps = self.through_earlier_versions(start + written, {name: stamp}, {name: declared}, ENTRIES)
        value, problem = codec.read_and_judge(written.removeprefix(start), self.scope)
        is_converted = stamps[name] == self.conversions.stamp_of(ENTRIES + name, declared)
        return value if is_converted else self.adapted(value, stamps[name], ENTRIES + name, declared), problem

    # Migrations

    def _missed(self, level: int, targets: Collection[str]) -> list[tuple[int, Migration]]:
        """Return (new migration count, migration) for each migration of *targets* after the first *level*."""
        migrations = self.history.migrations
        if any(one.target in targets for one in migrations[self.level : level]):
            raise TypeError(
                f"an object was migrated by a later version of {self.info.cls.__name__}: put that into force again, or "
                "write a new migration back to these fields"
            )
        later = enumerate(migrations[level : self.level], start=level + 1)
        return [(after, one) for after, one in later if one.target in targets and not one.is_abandoned]

    def run_migration(self, migration: Migration, run: Callable[[StoredClass], Any]) -> Any:
        """Call *run* with the class from the version that introduced the migration. If it raises, retry with the last
        version that had the migration. A *run* that raises must change nothing."""
        try:
            return as_one_call(self.in_version, self, migration, run)
        except (NotReady, MemoryError):  # local to this replica
            raise
        except Exception:
            if migration.kept_by is None:
                raise
        return self.in_version(self, migration.kept_by, run)

    def classes_kept(self) -> AbstractContextManager[None]:
        """Return a context for migrations that stops pydantic from changing the class of values in `old`."""
        return classes_kept(self._models, self.scope)

    @cached_property
    def _models(self) -> list[type]:
        return models_among(self.info.classes)

    def missed_by(self, row: bytes) -> list[tuple[int, Migration]]:
        """Return an object's pending migrations. Entry migrations count while the entries are still in the object's own
        row, as after a `dict` has become a `Map`."""
        if not self.history.migrations or row.startswith(self.header):
            return []
        level, _, written = read_row(row) if has_types(row) else (self._level_in_format_2(row), [], row)
        in_the_row = (name for name, value in read_fields(written).items() if value != _NONE)
        return self._missed(level, {"", *in_the_row})

    def _level_in_format_2(self, row: bytes) -> int:
        found = read_fields(row)
        for number, one in enumerate(self.history.migrations):
            if one.of_format_2 is not None and SHAPE in found:
                shape, names = one.of_format_2
                has_the_names = names is not None and {*found, *self.history.containers_of_format_2} == {*names, SHAPE}
                return number + 1 if has_the_names or bytes(found[SHAPE]) == encode(shape) else 0
        return 0

    def move_out(self, rows: Rows, key: bytes, row: bytes, name: str, level: int) -> bytes:
        """Move a former `dict` or `list` field's entries into its container at migration *level*, where later
        migrations find them. Return the row without them."""
        own_level, shapes, written = read_row(row)
        values = codec.read(written, Scope())
        found, values[name] = values.get(name), None
        container: Any = self.container(rows, key, name)
        if not isinstance(found, Mapping if isinstance(container, Map) else list | tuple | deque | AbstractSet):
            return row
        contents = replace(self._contents[name], value=ANY, migrations=level, migrate=None, converts=False)
        contents = replace(contents, own_stamp=None, convert=None, check=None, key_check=None, refuses_floats=False)
        contents = replace(contents, indexes=())
        changed = ChangedRows(rows)
        container.attach(changed, _prefix_of(key, name), replace(contents, is_migrating=False))
        if isinstance(found, Mapping):
            container.update((contents.key.adapt(one), value) for one, value in found.items())
        else:
            container.extend(type_of(list).adapt(found))
        if len(container) < len(found):
            raise TypeError(f"two keys of {contents.title} would become one: set it in `upgrade`")
        container.flush()
        changed.pass_on()
        return ROW + encode(own_level) + encode(shapes) + codec.write(values)

    def _migrated_entry(self, name: str, entry: Entry) -> Entry:
        for _, migration in self._missed(0 if entry.stamp is None else entry.stamp[0], [name]):
            entry = self._entry_in(migration.replaced, name, entry)
            entry = self.run_migration(migration, partial(StoredClass._upgrade_entry, name=name, entry=entry))
        return entry

    def _entry_before(self, name: str, replaced: Declared | None, entry: Entry) -> Entry:
        """Return an entry as the version *replaced* would have stored it, for a migration's `old[name]`."""
        return self._entry_in(replaced, name, self._migrated_entry(name, entry))

    def _entry_in(self, version: Declared | None, name: str, entry: Entry) -> Entry:
        if version is None:
            return entry
        stamps = [
            one.stamp for one in self.history.annotations.get(ENTRIES + name, ()) if one.first.step <= version.step
        ]
        if entry.stamp and [entry.stamp[1]] == stamps[-1:] and not codec.may_differ_in_one_shape(bytes(entry.value)):
            return entry
        return self.in_version(self, version, partial(StoredClass._completed_entry, name=name, entry=entry))  # type: ignore[no-any-return]

    def _completed_entry(self, name: str, entry: Entry) -> Entry:
        """Re-encode an entry as this version would write it, which migrations expect."""
        with suppress(KeyError, TypeError):  # this version could not read it either
            contents = replace(self._contents[name], migrate=None)
            written = contents.write(contents.try_to_read(entry))
            return Entry(msgspec.Raw(written), stamp=contents.stamp)
        return entry

    def _upgrade_entry(self, name: str, entry: Entry) -> Entry:
        """Run this version's `upgrade_FIELD`. It reruns on every read until the entry is stored, so it gets no call
        context and must depend only on the old value."""
        old = (contents := self._contents[name]).read_plain(entry)  # by the rules of the state format
        before = set_call_context(None)
        try:
            with self.classes_kept():
                value = call_nested(self.info.upgrades[name], old)
        finally:
            set_call_context(before)
        if value is None and name in self.info.upgrades_without_result:
            raise TypeError(f"`upgrade_{name}` has no `return`: let it return the new entry")
        written = contents.write(value)
        if type(value) is dict and isinstance(old, UnknownRecord):
            self._refuse_lost_subclass(name, old, codec.read(written, self.scope))
        return Entry(msgspec.Raw(written), stamp=contents.stamp)

    def _refuse_lost_subclass(self, name: str, old: UnknownRecord, made: Any) -> None:
        """Raise TypeError if a migration turns a subclass into its annotated base, as `old | {"n": 1}` does."""
        was = self.scope.find(old.parts.name, old.parts.module)
        if was is not None and type(made) in was.cls.__mro__[1:]:
            raise TypeError(
                f"`upgrade_{name}` would make a {type(made).__name__} of a {was.name}: change `old` and return it, or "
                "call a constructor"
            )
