"""Executes one operation on replicated objects.

A method runs on objects that are made from their rows, and the rows are written when it has returned. So a method that
raises changes nothing, and what a method keeps elsewhere is no part of the state.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from functools import cache, partial
from random import Random
from typing import Any, Final, Protocol
from zlib import crc32

import msgspec

from quorate import features
from quorate.contract.authority import Authority
from quorate.contract.hooks import Positions
from quorate.core.ports import Context
from quorate.objects.call_context import AGREED_ADDRESS, KEPT_ADDRESS, LOCAL_VALUES, is_refusal
from quorate.objects.containers.base import draft_of
from quorate.objects.containers.names import Names
from quorate.objects.coordination.lock_queues import QUEUE, QueueRow, has_queue, is_disposable
from quorate.objects.declaration.builtin_methods import DELETE, EVERY, FIELDS, HIDDEN, NAMES
from quorate.objects.declaration.classes import unassigned
from quorate.objects.declaration.enforcement import unchanged_fields
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.access import refuse_unless_auditing, refuse_unless_open, why_not_allowed
from quorate.objects.engine.arguments import read_arguments
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.dispatch import method_of
from quorate.objects.engine.inspection import (
    CLASSES,
    READ_CATALOGUE,
    SCHEMAS,
    SHOW,
    describe_catalogue,
    describe_classes,
    list_classes,
    show_object,
)
from quorate.objects.engine.json_calls import JsonMethod
from quorate.objects.engine.maintenance import Maintenance
from quorate.objects.engine.outcomes import Caller
from quorate.objects.engine.permissions import BuiltIn
from quorate.objects.outdated import as_one_call, fail_call, mark_outdated
from quorate.objects.rows import ChangedRows, Rows, next_number
from quorate.objects.schema.migrations import ONLY_IN_METHODS
from quorate.objects.storage import indexing, timers
from quorate.objects.storage.loaded import Loaded
from quorate.objects.storage.row_format import Fields, shapes_in
from quorate.objects.storage.stored import StoredClass
from quorate.objects.storage.timers import Timer, arguments_of, method_named
from quorate.objects.storage.upgrade import migrate
from quorate.objects.validation.inner_calls import guarded
from quorate.objects.values import codec
from quorate.objects.values.descriptors import unreadable
from quorate.objects.values.typed import NO_CODECS, UNHANDLED
from quorate.objects.wire import calls
from quorate.objects.wire.calls import Call

_LIVES: Final = b"\0lives"
_TOKEN: Final = b"\0token\0"
"""Key prefix, followed by a class name, of the highest `Token` among that class's deleted objects."""
_NOT_BY_ITS_NAME: Final = (
    "a timer calls a method under its own name, as in `quorate.call_later(5, self._close)`: not by an alias, and not "
    "one with two leading underscores"
)
_NOT_MADE: Final = (
    "{cls} {name!r} does not exist yet, and `{field}` gets its value when it is created: first call a method "
    "without `@quorate.reads`"
)
_DUE_MAX: Final = 1 << 62
ROW_WORK: Final = 10_000
BYTE_WORK: Final = 50

_Step = Callable[[StoredClass, Rows, bytes, bytes], bytes]


class Service(Protocol):
    """The service state that outlives an operation."""

    authority: Authority
    objects_opened: int
    positions: Positions
    reply_bytes_max: int

    def next_seed(self, context: Context) -> bytes:
        """Return a distinct random seed for each operation."""

    def caller_of(self, context: Context) -> Caller:
        """Describe the sender of a keyed operation."""

    def canonical_fingerprint(self, operation: bytes, caller: Caller, context: Context) -> bytes:
        """Return the fingerprint that equal calls share."""

    def index_later(self, class_name: str, key: bytes) -> None:
        """Queue an object for `indexing`, even if the operation fails."""

    def token_floor(self) -> int:
        """Return the exclusive lower bound of new fencing tokens."""


class _Used(msgspec.Struct):
    """An object that the present call uses."""

    name: str
    loaded: Loaded
    is_new: bool
    as_it_was: bytes | None
    """The object's encoded row before the call, for detecting changes. None if it is stored in any case."""
    is_unassigned: bool = False
    """Whether the object is new, was opened by a method, and has had no field assigned."""


def _with_defaults(stored: StoredClass, rows: Rows, key: bytes, row: bytes) -> bytes:
    """Store an object with defaults for newly added fields, and return its row."""
    rows.put(key, row := stored.load(rows, key, row).stored_alone())
    return row


def _values_in(stored: StoredClass, row: bytes | None) -> dict[str, Any]:
    return stored.read(row).values if row else {}


def _during_call(stored: StoredClass, arguments: dict[str, Any] | msgspec.Raw) -> AbstractContextManager[None]:
    return nullcontext() if stored.enforcement is None else stored.enforcement.during_call(arguments)


class Execution:
    """Runs the calls of one operation, whose changes go into *rows*. It is a `call_context.Host`."""

    def __init__(self, registry: ClassRegistry, service: Service, context: Context, rows: ChangedRows) -> None:
        self._registry, self._service, self._context, self._rows = registry, service, context, rows
        self._used: dict[bytes, _Used] = {}
        self._set_aside: dict[bytes, _Used] = {}
        self.hashes: dict[int, int] = {}
        """Hashes of the loaded objects, by id (`call_context.hash_of`)."""
        self._changes = 0
        """Number of row writes not made by the running method. If `rows.changes` is higher, the method has written."""
        self._is_migrating = False
        self._timer_arguments: list[dict[str, Any]] = []
        self._only_reads = False
        self._hidden: ExitStack | None = None
        """During a read-only method, hides a new object's fields with call-dependent defaults like `quorate.now`."""
        self._tickets: dict[bytes, int | None] = {}
        """The current call's lock queue ticket, if any, by object key."""
        self.next_seed, self.token_floor = service.next_seed, service.token_floor
        self.reply_bytes_max: Final = service.reply_bytes_max
        self.owner_of = service.authority.owner_of
        self._load_work = 0
        self.addresses: dict[str, tuple[int, object]] = {}
        """By address, the number that a default `repr` shows instead, and the object, so that none reuses it."""
        self._generators: dict[str, Random] = {}
        self._called: type | None = None
        """The class that the client or the timer has called."""
        self._begun: Call | None = None
        """The last call whose method has begun."""

    @property
    def has_agreed_values(self) -> bool:
        """Whether clocks and `random` give the agreed values in the current call."""
        return self._registry.has_agreed_values and not hasattr(self._called, LOCAL_VALUES)

    @property
    def guarded_packages(self) -> frozenset[str]:
        """The packages whose code cannot use the machine."""
        return self._registry.guarded_packages

    def generator_of(self, package: str) -> Random | None:
        """Return the operation's generator for a package's calls of `random`, or None if that is `quorate.random()`.
        It leaves no trace in the state, as a tracer may draw at one replica only."""
        if not self._registry.has_separate_draws:
            return None
        if package not in self._generators:
            position = self._service.positions.position
            self._generators[package] = Random(b"%b %d %b" % (self._context.seed, position, package.encode()))
        return self._generators[package]

    def is_library(self, package: str) -> bool:
        """Whether a top-level package has a generator of its own, and is not the user's."""
        return self._registry.has_separate_draws and package not in self._registry.own_packages

    @property
    def work(self) -> int:
        """The work units that this operation has used. Container reads are free, as logging may cause them at one
        replica only.
        """
        return self._load_work + ROW_WORK * self._rows.charged(self._context.state_format)

    def call(self, call: Call, *, has_types: bool) -> bytes:
        """Execute one call and return its encoded result."""
        self._registry.begin_call()
        try:
            return self._call(call, has_types)
        finally:  # checks of arguments and migrations run the user's code too
            guarded.checks.clear()
            self._registry.class_values.refuse_changes()

    def has_refused(self, call: object, error: Exception) -> bool:
        """Whether the error of a call is Quorate's rather than the method's, so that it uses up no idempotency key."""
        return self._context.state_format >= features.EQUAL_CALLS and (call is not self._begun or is_refusal(error))

    def _call(self, call: Call, has_types: bool) -> bytes:
        stored, method = method_of(self._registry, call, self._context.state_format)
        self._called = stored.info.cls
        if method is CLASSES:
            return codec.write(list_classes(self._registry, self._rows, self._context))
        if method is SCHEMAS:
            return codec.write(describe_classes(self._registry, self._context.state_format))
        if method is READ_CATALOGUE:
            return describe_catalogue(self._registry, self._context.state_format)
        if method.owner is Maintenance:
            bound, _ = read_arguments(stored, method, call.arguments, self._context.state_format, has_types=has_types)
            maintenance = Maintenance(self._registry, self._rows, self._service.authority, self._context)
            return codec.write(method.run(maintenance, bound))
        refuse_unless_open(self._registry, stored, method, call, self._service.authority, self._context)
        self._tickets = {}
        arguments, result = stored.codecs_of(method) if has_types else NO_CODECS
        if (bound := arguments.read(call.arguments)) is UNHANDLED:
            state_format = self._context.state_format
            bound, ticket = read_arguments(stored, method, call.arguments, state_format, has_types=has_types)
            self._tickets[stored.key_of(call.name)] = ticket
        write: Callable[[Any], bytes] = result.write_any if has_types else calls.encode
        if has_types and method is not SHOW:
            write = self._registry.without_lost_fields(write)
        if call.method in EVERY or method is SHOW:
            with _during_call(stored, {}):
                return write(self._call_of_every_class(stored, call, bound, has_types))
        if stored.is_neutral and has_types:
            write = self._registry.write_for_any_client
        with _during_call(stored, call.arguments if has_types and type(method) is not JsonMethod else bound):
            return as_one_call(self._run, stored, call.name, method, bound, write, call)

    def _refuse_unless_allowed(self, stored: StoredClass, name: str, operation: BuiltIn) -> None:
        checks = self._registry.checks_of(stored.info.cls, operation)
        refusal = f"this client may not {operation} {stored.info.name} {name!r}"
        if not checks:
            why = why_not_allowed(self._registry, stored.info, operation, self._service.authority, self._context)
            if why is not None:
                raise PermissionError(f"{refusal}: {why}")
        for check in checks:
            if as_one_call(self._run, stored, name, check, {}, codec.write) != codec.write(True):
                raise PermissionError(
                    f"{refusal}: {check.title} does not allow it. Only a class upgrade changes that rule"
                )

    def _call_of_every_class(self, stored: StoredClass, call: Call, bound: dict[str, Any], has_types: bool) -> Any:
        if call.method == NAMES:
            return Names(self._rows, stored.name).after(bound["after"], bound["count"])
        if call.method == DELETE:
            if self._rows.get(stored.key_of(call.name)) is not None:
                self._refuse_unless_allowed(stored, call.name, "delete")
            return self._delete(stored, call.name)
        if call.method == FIELDS:
            self._refuse_unless_allowed(stored, call.name, "read")
            return as_one_call(self._fields, stored, call.name, has_types)
        refuse_unless_auditing(self._service.authority, self._context)
        return show_object(stored, self._rows, call.name, bound["field"], bound["cursor"], bound["limit"])

    def fire(self, timer: Timer) -> None:
        """Run a timer's method, unless its object was deleted."""
        if timers.has_its_object(self._rows, timer):
            self._registry.begin_call()
            try:
                self._fire(timer)
            finally:
                guarded.checks.clear()
                self._registry.class_values.refuse_changes()

    def _fire(self, timer: Timer) -> None:
        try:
            stored = self._registry.classes.get(timer.kind)
            if timers.is_suspended(self._rows, timer):
                raise RuntimeError(
                    "its method was due in a batch that was skipped: it waits for the next `quorate upgrade`"
                )
            if stored is None or not inspect.isfunction(getattr(stored.info.cls, timer.method, None)):
                raise LookupError("the version in force has no such method")
            self._called, method = stored.info.cls, method_named(stored.info.cls, timer.method)
            arguments = arguments_of(timer, method, stored, is_strict=stored.is_strict)
        except Exception as error:
            mark_outdated(error)
            raise
        with _during_call(stored, arguments):
            as_one_call(self._run, stored, timer.name, method, arguments, lambda _: b"")

    def _run(
        self,
        stored: StoredClass,
        name: str,
        method: Method,
        bound: dict[str, Any],
        write: Any,
        call: Call | None = None,
    ) -> bytes:
        self._used, self.hashes, self._changes, self._timer_arguments = {}, {}, self._rows.changes, []
        self._only_reads = method.only_reads
        try:
            target = self._use(stored, name, is_stored=not method.only_reads)
            self._begun = call
            result = method.write_result(method.run(target, bound), write)
        except Exception:
            self._refuse_changed_module_values(stored, None)
            raise
        finally:
            if self._hidden is not None:
                self._hidden.close()
            if len(self._used) > 1:
                self._note_assignments()
            self._clear_caches()
        if method.only_reads:
            if self._has_changed():
                self._refuse_changed_module_values(stored, None)
                method.refuse_change()
        elif stored.is_lenient:
            self._store(None)
        else:
            try:
                self._store(owners := codec.Owners())
            finally:
                self._refuse_changed_module_values(stored, owners)
        if self.addresses and AGREED_ADDRESS in repr((result, self._rows.changed)):
            raise RuntimeError(KEPT_ADDRESS)
        return result

    def _refuse_changed_module_values(self, stored: StoredClass, owners: codec.Owners | None) -> None:
        """Raise TypeError if the call has stored and changed a module-level value. *owners* holds the stored values. It
        is None for a failed call, for which they are computed here."""
        for used in self._used.values():
            if (values := used.loaded.stored.info.module_values) and not stored.is_lenient:
                if owners is None:
                    with suppress(TypeError, ValueError, OverflowError):
                        self._store(owners := codec.Owners())
                values.refuse_changes(owners or ())

    def _clear_caches(self) -> None:
        """Clear method caches. Instances are never reused, so they would pile up there, all with the same hash."""
        for used in self._used.values():
            for method in used.loaded.stored.info.cached_methods:
                method.cache_clear()

    def _note_assignments(self) -> None:
        for used in self._used.values():
            used.is_unassigned &= id(used.loaded.instance) in unassigned
            unassigned.discard(id(used.loaded.instance))

    def _use(self, stored: StoredClass, name: str, *, is_stored: bool = False) -> Any:
        key, rows = stored.key_of(name), self._rows
        if key not in self._used:
            row = rows.get(key)
            self._load_work += ROW_WORK + BYTE_WORK * len(row or b"")
            loaded = self._new(stored, name) if row is None else self._up_to_date(stored, key, row)
            for field in stored.info.tokens if row is None else ():
                loaded.instance.__dict__[field] = rows.get(_TOKEN + stored.name.encode()) or 0
            self.hashes[id(loaded.instance)] = 1 + crc32(key)
            as_it_was = None if is_stored else loaded.source or loaded.row(is_stored=False)
            if stored.enforcement is not None:
                stored.enforcement.watch(
                    loaded.instance, partial(_values_in, stored, row and rows.get(key)), is_opened=bool(self._used)
                )
            self._used[key] = _Used(name, loaded, row is None, as_it_was)
            if key in self._set_aside:  # only now, as copying may run a hook that opens this object
                vars(loaded.instance).update(draft_of(vars(self._set_aside[key].loaded.instance), rows))
        return self._used[key].loaded.instance

    def _new(self, stored: StoredClass, name: str) -> Loaded:
        """Build a new object from its defaults. A read-only call does not store it, as the client may lack write
        access. Such a call therefore cannot read fields with call-dependent defaults, like `quorate.now`.
        """
        key, varying = stored.key_of(name), stored.info.varying
        if not self._only_reads or not varying:
            return stored.load(self._rows, key, None)
        loaded = stored.assemble(self._rows, key, Fields(dict.fromkeys(varying), {}, {}))
        self._hidden = self._hidden or ExitStack()
        for field in varying:
            del loaded.instance.__dict__[field]
            reason = _NOT_MADE.format(cls=stored.info.cls.__name__, name=name, field=field)
            self._hidden.enter_context(unreadable(stored.info.cls, field, reason))
        return loaded

    def _up_to_date(self, stored: StoredClass, key: bytes, row: bytes) -> Loaded:
        has_small = self._queue_large_builds(stored, key)
        try:
            if stored.missed_by(row):
                changes = self._changes
                row = self._migrate(migrate, stored, key, row)
                if stored.info.indexes:  # a map that it has filled is indexed at once, or a query would undo both
                    self._migrate(partial(indexing.index_small_maps, most=self._changes - changes), stored, key, row)
            if stored.info.varying and not shapes_in(row).keys() >= set(stored.info.varying):
                row = self._migrate(_with_defaults, stored, key, row)
            if has_small:
                self._migrate(indexing.index_small_maps, stored, key, row)
            return stored.load(self._rows, key, row)
        except Exception as error:
            fail_call(error)
            raise

    def _queue_large_builds(self, stored: StoredClass, key: bytes) -> bool:
        """Return whether there are small ones, which this call completes."""
        builds = indexing.unindexed(stored, self._rows, key) if stored.info.indexed_maps else []
        small = [one for one in builds if one._is_small()]
        if len(small) < len(builds) and (stored.name, key) not in indexing.queued(self._rows):
            _ = self._context.sequence_number  # a query has none, and is ordered instead
            self._service.index_later(stored.name, key)
        return bool(small)

    def _migrate(self, step: _Step, stored: StoredClass, key: bytes, row: bytes) -> bytes:
        _ = self._context.sequence_number  # a query has none, and is ordered instead: a migration runs once
        rows, self._is_migrating = ChangedRows(self._rows), True
        try:
            row = step(stored, rows, key, row)
        finally:
            self._is_migrating = False
        rows.pass_on()
        self._changes += len(rows.changed)
        return row

    def _has_changed(self) -> bool:
        for used in self._used.values():
            for container in used.loaded.attached.values():
                container.flush(only_changes=True)
            if (row := used.loaded.row(is_stored=False)) != used.as_it_was and row != self._rewritten(used):
                return True
        return self._rows.changes != self._changes

    def _rewritten(self, used: _Used) -> bytes | None:
        """Re-encode the object's original state with this version. The result may differ from the stored row."""
        loaded = used.loaded
        if loaded.source is None or used.as_it_was is None:
            return used.as_it_was
        return loaded.stored.load(self._rows, loaded.key, loaded.source).row(is_stored=False)

    def _store(self, owners: codec.Owners | None) -> None:
        """Store the objects that the call has used. A new object that it has only opened and read is not created."""
        rows, all_used = self._rows, list(self._used.values())
        replacements = [(used.loaded, used.loaded.take_replacements()) for used in all_used if used.loaded.attached]
        for loaded, entries in replacements:
            if owners is not None:
                loaded.claim_containers(owners)
            loaded.fill(entries)
        for used in all_used:
            row, containers = used.loaded.row(owners), used.loaded.attached.values()
            for container in containers:
                container.flush(owners)
            if not used.is_unassigned or row != used.as_it_was or any(containers):
                self._check_fields(used.loaded, row)
                rows.put(used.loaded.key, row)
                if used.is_new:
                    Names(rows, used.loaded.stored.name).add(used.name)
                if self._has_queue(stored := used.loaded.stored) and is_disposable(used.loaded, rows):
                    Names(rows, stored.name).forget(used.name)
                    self._remove_rows(stored, used.loaded.key)
        if self._timer_arguments:
            codec.write(self._timer_arguments, None, owners, "the arguments of a timer")

    def _check_fields(self, loaded: Loaded, row: bytes) -> None:
        enforcement = loaded.stored.enforcement
        if enforcement is None or (old := self._rows.get(loaded.key)) == row:
            return
        before = partial(_values_in, loaded.stored, old)
        loaded.stored.refuse_floats(row, vars(loaded.instance), before)
        if enforcement.fields:
            unchanged = unchanged_fields(loaded.stored.header, old, row) if old else ()
            enforcement.check_fields(vars(loaded.instance), cache(before), unchanged)

    def _fields(self, stored: StoredClass, name: str, has_types: bool) -> Any:
        self._used, self.hashes, self._only_reads = {}, {}, False
        varying = [field for field in stored.info.varying if field not in stored.info.containers]
        if varying and self._rows.get(stored.key_of(name)) is None:
            raise TypeError(_NOT_MADE.format(cls=stored.info.cls.__name__, name=name, field=varying[0]))
        own = self._use(stored, name).__dict__
        fields = {name: own[name] for name in stored.info.fields if name not in stored.info.containers}
        fields |= {name: own[name] for name in own if has_types and name in stored.info.unannotated}
        hidden = [name for name in fields if self._registry.hides(name)]
        fields = {name: value for name, value in fields.items() if name not in hidden}
        if not has_types:
            from quorate.legacy.format_2.classes import in_format_2

            return in_format_2(stored.info).write(fields)
        return fields | {HIDDEN: hidden} if hidden else fields

    def _delete(self, stored: StoredClass, name: str) -> bool:
        exists = Names(self._rows, stored.name).remove(name)
        if exists:
            self._remove_rows(stored, stored.key_of(name))
        return exists

    def _remove_rows(self, stored: StoredClass, key: bytes) -> None:
        rows = self._rows
        if stored.info.tokens and (row := rows.get(key)) is not None:
            values, floor = stored.read(row).values, _TOKEN + stored.name.encode()
            rows.put(floor, max(rows.get(floor) or 0, *(values.get(field, 0) for field in stored.info.tokens)))
        for field in stored.history.containers:
            stored.container(rows, key, field)._drop()
        rows.put(key, None)
        timers.remove_object(rows, key)
        rows.put(key + QUEUE, None)

    def _has_queue(self, stored: StoredClass) -> bool:
        return has_queue(stored.info, self._context.state_format)

    # For `objects.call_context`

    @contextmanager
    def dry_run(self) -> Iterator[None]:
        """Let code open copies of the objects, and discard its changes, its timers and its draws."""
        kept, checks = vars(self).copy(), guarded.checks
        self._rows, self._set_aside, self._used = ChangedRows(self._rows), self._set_aside | self._used, {}
        self.hashes, self._timer_arguments, self._generators, guarded.checks = {}, [], {}, {}
        self.next_seed, self._only_reads = lambda context: context.seed, False
        try:
            yield
        finally:
            self._note_assignments()
            self._clear_caches()
            vars(self).update(kept, _load_work=self._load_work)
            guarded.checks = checks

    def open(self, cls: type, name: str) -> Any:
        """Load an object for `quorate.open_object`."""
        self._refuse_in_migration()
        self._service.objects_opened += 1
        stored = self._registry.of_class(cls)
        is_first_use = stored.key_of(name) not in self._used
        instance, used = self._use(stored, name), self._used[stored.key_of(name)]
        if is_first_use and used.is_new and not stored.info.varying:
            used.is_unassigned = True
            unassigned.add(id(instance))
        return instance

    def name_of(self, instance: object) -> str:
        """The name of an object."""
        return self._used_as(instance).name

    def queue_of(self, instance: object) -> QueueRow | None:
        """Return a loaded object's lock queue, if supported."""
        for key, used in self._used.items():
            if used.loaded.instance is instance and self._has_queue(used.loaded.stored):
                return QueueRow(self._rows, key + QUEUE, self._tickets.get(key))
        return None

    def timer_rows(self) -> Rows:
        """The rows that hold the timers, for `objects.coordination.leases`."""
        return self._rows

    @property
    def time_offset(self) -> int:
        """The total number of microseconds by which the agreed time was set back."""
        return timers.time_offset(self._rows)

    def set_timer(self, due: int, period: int, method: Any, arguments: tuple[Any, ...], named: dict[str, Any]) -> int:
        """Schedule a method call for the agreed time *due* and each *period* after it. Return the timer's number."""
        used, rows = self._used_as(getattr(method, "__self__", None)), self._rows
        stored = used.loaded.stored
        if getattr(stored.info.cls, method.__name__, None) is not method.__func__:
            raise TypeError(_NOT_BY_ITS_NAME)
        found = method_named(stored.info.cls, method.__name__)
        bound = found.bind(arguments, named)
        written = found.write_arguments(bound, stored.scope)
        if stored.enforcement is not None:
            stored.enforcement.check_timer(found, bound)
        self._timer_arguments.append(bound)
        due = min(max(due, self._context.time + 1), _DUE_MAX)  # not in the past, where it would overtake all others
        life = rows.get(used.loaded.key + timers.LIFE) or next_number(rows, _LIVES)
        rows.put(used.loaded.key + timers.LIFE, life)
        used.as_it_was = None
        own = timers.stamps_of(found, stored)
        stamps = {name: own[name] for name in bound if name in own}
        timer = Timer(stored.name, used.name, found.name, written, self._context.client, life, stamps)
        if period:
            timer.period, timer.start = min(period, _DUE_MAX), due + self.time_offset
        if self._context.state_format >= features.TIMERS_BY_OBJECT:
            timers.start_lists(rows)
        return timers.add(rows, due, timer)

    def cancel_timer(self, number: int) -> bool:
        """Cancel a timer, and return whether it was pending."""
        self._refuse_in_migration()
        timer = timers.remove(self._rows, number) if type(number) is int else None
        return timer is not None and timers.has_its_object(self._rows, timer)

    def _used_as(self, instance: object) -> _Used:
        self._refuse_in_migration()
        for used in self._used.values():
            if used.loaded.instance is instance:
                return used
        raise TypeError("this is neither `self` nor from `quorate.open_object`, or no method of such an object")

    def _refuse_in_migration(self) -> None:
        if self._is_migrating:
            raise RuntimeError(ONLY_IN_METHODS)
