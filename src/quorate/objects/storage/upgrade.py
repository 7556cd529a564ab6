"""Runs the `upgrade(self, old)` migrations that an object has missed."""

from __future__ import annotations

import inspect
from collections import deque
from collections.abc import Callable, Collection, Set
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from typing import Any, Final

from quorate.contract.nesting import call_nested
from quorate.objects.containers.base import Container
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.declaration.methods import finish
from quorate.objects.rows import ChangedRows, Rows
from quorate.objects.schema.migrations import Migration
from quorate.objects.storage.row_format import Fields, has_types, shapes_in, with_level
from quorate.objects.storage.stored import StoredClass
from quorate.objects.values import codec
from quorate.objects.values.codec import may_differ_in_one_shape
from quorate.objects.values.descriptors import unreadable
from quorate.objects.values.hints import TypeMismatch
from quorate.objects.values.instances import UnknownRecord


def migrate(stored: StoredClass, rows: Rows, key: bytes, row: bytes) -> bytes:
    """Apply an object's pending migrations, store it, and return its new row."""
    seen: dict[str, Any] = {}
    dropped: Set[str] = set()
    for level, migration in stored.missed_by(row):
        before = migration.replaced
        if before is not None and (shapes_in(row) != before.fields or may_differ_in_one_shape(row)):
            complete = partial(_completed, rows=rows, key=key, row=row, dropped=dropped)
            row, dropped = stored.in_version(stored, before, complete)
        if migration.target and has_types(row):
            _empty(stored, rows, key, dropped & {migration.target})
            move = partial(StoredClass.move_out, rows=rows, key=key, row=row, name=migration.target, level=level - 1)
            row, dropped = stored.run_migration(migration, move), dropped - {migration.target}
        elif not migration.target:
            run = partial(_upgrade, rows=rows, key=key, row=row, seen=seen, dropped=dropped, migration=migration)
            written, containers = stored.run_migration(migration, run)
            row, dropped = with_level(written, level), stored.history.containers.keys() - containers
    _empty(stored, rows, key, dropped)
    rows.put(key, row)
    return row


def _empty(stored: StoredClass, rows: Rows, key: bytes, names: Set[str]) -> None:
    """Clear the containers *names*, which a migration has dropped. The next migration may still read them from `old`,
    so this is called only after the last migration, or when a version reuses the name.
    """
    for name in sorted(names):
        stored.container(rows, key, name)._drop()


def _completed(stored: StoredClass, rows: Rows, key: bytes, row: bytes, dropped: Set[str]) -> tuple[bytes, Set[str]]:
    """Rewrite a row as the version *stored* would have written it, which the next migration expects. Return the new
    row, and the names in *dropped* that this version does not use for a container.
    """
    _empty(stored, rows, key, dropped & stored.info.containers.keys())
    fields = stored.read(row)
    if not fields.mismatches:
        row = stored.assemble(rows, key, fields).stored_alone()
    elif has_types(row):
        row = stored.converted_row(row)
    return row, dropped - stored.info.containers.keys()


def _upgrade(
    stored: StoredClass,
    rows: Rows,
    key: bytes,
    row: bytes,
    seen: dict[str, Any],
    dropped: Set[str],
    migration: Migration,
) -> tuple[bytes, Collection[str]]:
    """Run this version's `upgrade`. Returns the row, and the names of the containers that the version has."""
    before = stored if migration.replaced is None else replace(stored, level=migration.replaced.level)
    shared_records = _SharedRecords()
    fields = stored.read(row, shared_records.typed)
    unstored = ChangedRows(rows)  # discards writes to `old`
    old = _Old(before.read_plain(unstored, key, row, shared_records.plain, migration.replaced), dict(seen))
    shared_records.pair()
    seen |= old

    info, is_of_format_2 = stored.info, migration.of_format_2 is not None
    _note_former_containers(info, fields, old)
    # Under state format 2 a migration began with the defaults, and it may rely on that.
    given = {name: one for name, one in fields.values.items() if name in info.containers or not is_of_format_2}
    writer = stored if has_types(row) else replace(stored, is_lenient=True)  # `old` has lists for sets then
    changed = ChangedRows(rows)  # the containers of `old` stay as they were meanwhile
    _empty(stored, changed, key, dropped & info.containers.keys())
    loaded = writer.assemble(changed, key, Fields(given, fields.unannotated(info), {}))
    defaults = [name for name in info.fields if name not in given and name not in info.containers]
    run = partial(_call_upgrade, stored, loaded.instance, old, may_return=is_of_format_2)

    for name in _left_alone_by(run, loaded.instance, defaults, () if is_of_format_2 else fields.mismatches, old):
        if name in fields.values:
            setattr(loaded.instance, name, fields.values[name])
        elif name in fields.mismatches and (old[name] or getattr(loaded.instance, name)) and not is_of_format_2:
            title = f"{info.cls.__name__}.{name}"
            raise TypeError(f"`upgrade` has to set {title}: {fields.mismatches[name].at(title)}")
    shared_records.rejoin(loaded.instance.__dict__)
    row = loaded.stored_alone()
    changed.pass_on()
    return row, info.containers


def _note_former_containers(info: ClassInfo, fields: Fields, old: _Old) -> None:
    """Mark plain fields that used to be a non-empty `Map` or `Log` as mismatched, so that `upgrade` must set them."""
    for name in (name for name in info.fields if name not in info.containers):
        if isinstance(old.get(name), Container) and old[name].is_attached and old[name]:
            fields.values.pop(name, None)
            fields.mismatches[name] = TypeMismatch(f"it was a {type(old[name]).__name__}")


def _call_upgrade(stored: StoredClass, instance: Any, old: _Old, *, may_return: bool) -> None:
    upgrade = stored.info.upgrades[""]
    with stored.classes_kept():
        result = call_nested(upgrade, instance, old)
        if inspect.iscoroutine(result) and not may_return:
            result = call_nested(finish, result, upgrade.__qualname__)
    if (inspect.isgenerator(result) or inspect.isasyncgen(result)) and not may_return:
        raise TypeError("`upgrade` has a `yield`, so it would never run: take that out")
    if isinstance(result, dict) and not may_return:
        raise TypeError("what `upgrade` returns would be lost: let it set the fields of `self`")


def _left_alone_by(
    run: Callable[[], object], instance: Any, names: list[str], mismatches: Collection[str], old: _Old
) -> list[str]:
    """Call the migration *run*, and return the fields among *names* that it left at their defaults.

    *mismatches* are the fields whose stored value no longer fits. They also count if the migration modified them in
    place without reading *old*, as it then mistook the default for the stored value.
    """
    own = instance.__dict__
    mutable = {name: own[name] for name in names if own[name] is not getattr(type(instance), name)}
    written = {name: codec.write(value) for name, value in mutable.items()}
    # Immutable defaults stay readable through the class. Removing them here reveals even an assignment of the default.
    immutable = {name: own.pop(name) for name in names if name not in mutable}
    with ExitStack() as each:
        for name in immutable.keys() & mismatches:
            # A migration would take the default for the stored value.
            reason = f'the stored value of `{name}` does not fit its annotation: read `old["{name}"]`'
            each.enter_context(unreadable(type(instance), name, reason))
        old.looked_at.clear()
        run()
    alone = [name for name in immutable if name not in own]
    own |= {name: immutable[name] for name in alone}
    unseen = set(mismatches) - old.looked_at
    kept = (name for name, one in mutable.items() if own.get(name) is one)
    return alone + [name for name in kept if name in unseen or codec.write(own[name]) == written[name]]


class _SharedRecords:
    """Preserves the identity of a record shared by two fields. A migration sees each record twice: as an instance in
    `self`, and as a dictionary in `old`. If it stores that dictionary unchanged, the instance is stored instead."""

    def __init__(self) -> None:
        self.typed: Final[list[Any]] = []
        self.plain: Final[list[Any]] = []
        self._pairs: dict[int, tuple[Any, bytes]] = {}
        self._seen: set[int] = set()

    def pair(self) -> None:
        """Match each record's dictionary in `plain` with its instance in `typed`. Call this before the migration."""
        pairs = zip(self.plain, self.typed, strict=True)
        self._pairs = {id(one): (typed, codec.write(one)) for one, typed in pairs if isinstance(one, UnknownRecord)}

    def rejoin(self, value: Any) -> Any:
        """Replace each unchanged record dictionary in *value* with its paired instance, and return the result. Lists
        and dictionaries are changed in place.
        """
        if (pair := self._pairs.get(id(value))) is not None and codec.write(value) == pair[1]:
            return pair[0]
        if isinstance(value, list | deque | dict) and id(value) not in self._seen:
            self._seen.add(id(value))
            for place, part in list(value.items() if isinstance(value, dict) else enumerate(value)):
                value[place] = self.rejoin(part)
        return value


class _Old(dict[str, Any]):
    """A migration's `old` argument: the previous fields. Lookups also find fields dropped by preceding migrations."""

    __module__ = "quorate.objects.upgrade"  # replies contain it, so it must not follow the file

    def __init__(self, fields: dict[str, Any], earlier: dict[str, Any]) -> None:
        super().__init__(fields)
        self.earlier: Final = earlier
        self.looked_at: Final[set[str]] = set()

    def __getitem__(self, name: str) -> Any:
        self.looked_at.add(name)
        return super().__getitem__(name)

    def get(self, name: str, default: Any = None) -> Any:
        self.looked_at.add(name)
        return super().get(name, default)

    def pop(self, name: str, *default: Any) -> Any:
        self.looked_at.add(name)
        return super().pop(name, *default)

    def __missing__(self, name: str) -> Any:
        return self.earlier[name]
