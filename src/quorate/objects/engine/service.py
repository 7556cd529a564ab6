"""The service that executes calls on replicated objects (`quorate.replicated`), using the active code version."""

from __future__ import annotations

import logging
import sys
from array import array
from collections.abc import Callable, Container, Mapping
from contextlib import suppress
from functools import partial
from random import Random
from traceback import format_exception_only
from typing import Any, Final, NoReturn
from zlib import crc32

import msgspec

from quorate import features, native
from quorate.config import Settings
from quorate.contract.authority import Authority
from quorate.contract.budget import new_budget
from quorate.contract.hooks import NoPositions, Positions
from quorate.contract.nesting import call_nested
from quorate.contract.tracking import Tracker, has_own_state
from quorate.core.ports import Context
from quorate.errors import ConfigurationError, IndexNotReady, KeyReused, NotReady, TooManyKeys
from quorate.messages.access import STATE_FORMAT
from quorate.messages.tree import Path
from quorate.objects.call_context import CallContext, current_call_context, is_refusal, set_call_context
from quorate.objects.code.versions import Versions
from quorate.objects.containers.index import why_not_ready
from quorate.objects.coordination import leases, lock_queues
from quorate.objects.declaration.annotated import require_pydantic
from quorate.objects.declaration.builtin_methods import OF_SERVICE
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.engine import outcomes, ticks
from quorate.objects.engine.active_version import TOKEN_FLOOR_KEY, VERSION_KEY, ActiveVersion
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.direct import Request, begin_request, is_exempt, plans_of
from quorate.objects.engine.dispatch import method_of
from quorate.objects.engine.equal_calls import canonical_form
from quorate.objects.engine.execution import ROW_WORK, Execution
from quorate.objects.engine.growth import no_space, outgrows, refuse_growth
from quorate.objects.engine.naming import targets_of
from quorate.objects.engine.output import OUTPUT
from quorate.objects.engine.samples import sample_call
from quorate.objects.outdated import is_outdated
from quorate.objects.proxy.idempotency import Keyed, read_keyed, with_key
from quorate.objects.rows import ChangedRows
from quorate.objects.schema.migrations import CATALOGUE, read_catalogue
from quorate.objects.storage import failed_timers, indexing, timers
from quorate.objects.storage.large_fields import large_fields
from quorate.objects.wire.calls import (
    WITH_TYPES,
    Call,
    RaisedWithFrames,
    RaisedWithTypes,
    Returned,
    ReturnedWithTypes,
    decode_calls,
    encode,
    encode_plain,
)
from quorate.objects.wire.exceptions import write_exception
from quorate.objects.wire.tracebacks import portable_frames
from quorate.objects.wire.untyped_errors import encode_undecodable, encode_untyped
from quorate.services.registry import Description
from quorate.services.table import TableService

DESCRIPTION: Final = Description(service="quorate.batteries")
"""The built-in service `objects`: the classes that come with Quorate, and no others."""
_DRAWS: Final = b"\0random"
"""Table key of the random draw counter. It cannot collide with an object's key."""


class ObjectsService(TableService):
    """A service that hosts replicated objects of the given classes."""

    has_fast_path = True
    _hashed_at_once = 64  # one call changes several keys, so the default would delay replies by milliseconds

    def __init__(self, infos: dict[str, ClassInfo], versions: Versions | None = None) -> None:
        self.active = ActiveVersion(self.table, infos, versions, self._learn_classes)
        self._read_methods: Container[tuple[str, str]] = ()
        """The active classes' `ClassRegistry.read_methods`, the fast path of `only_reads_in`."""
        self.stored_checksums = array("I", [0])
        """Running checksum of all writes. A replay must reproduce it (DISK-7)."""
        self.reply_bytes_max = Settings().reply_bytes_max
        self.once_bytes_per_client_max = Settings().once_bytes_per_client_max
        self.can_drop_calls = False
        self.positions: Positions = NoPositions()
        self.authority = Authority()
        self.request_budget = new_budget()
        self.objects_opened = 0
        """How often a method has opened another object."""
        self.on_timer_failure: Callable[[str, Exception], None] = _log_timer_failure
        self._may_succeed_later = False
        """Whether the current keyed operation has failed for a reason that is not its method's."""
        self.repeats: tuple[int, set[int]] = 0, set()
        """The last batch in which a stored outcome was returned, and the positions of those operations."""
        self._native = None
        if native.is_used and self.has_fast_path:
            from quorate_native import DirectCalls

            callbacks = self._begin_direct_calls, self.execute, self._raised_directly
            self._native = DirectCalls(self.table, self.stored_checksums, self.request_budget, *callbacks)
            self.execute = self._native.execute  # type: ignore[method-assign]

    @property
    def versions(self) -> Versions | None:
        """The versions of the classes; None if they come with Quorate."""
        return self.active.versions

    @property
    def version_trouble(self) -> str | None:
        """Why the active version failed to load, or None."""
        return self.active.trouble

    @property
    def first_version(self) -> str | None:
        """The version to use while the state names none."""
        return self.active.first_version

    @first_version.setter
    def first_version(self, version: str | None) -> None:
        self.active.first_version = version

    def class_sources(self) -> Mapping[str, bytes]:
        """The archived files of the versions, by name."""
        return {} if self.active.versions is None else self.active.versions.archive.held

    def follow_positions(self, positions: Positions) -> None:
        """Take the positions in a batch from this core."""
        self.positions = positions

    def load_version(self) -> None:
        """Load the version in force before a call needs it, or set `version_trouble`."""
        with suppress(NotReady):
            self.active.follow()

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Run the calls of an operation in their order. If one raises, none of them has changed anything."""
        return self.slow_path(operation, context)

    def slow_path(self, operation: bytes, context: Context) -> bytes:
        """Execute an operation without the native fast path. Encoding and decoding also recurse, so all of it starts at
        a fixed stack depth (GUARD-5)."""
        if context.state_format >= features.IDEMPOTENCY_KEYS and (keyed := read_keyed(operation)):
            return self._execute_once(keyed, context)
        return call_nested(self._execute, operation, context)

    def _execute_once(self, keyed: Keyed, context: Context) -> bytes:
        """Return the stored answer, or execute the operation and store its answer."""
        caller = self.caller_of(context)
        attempt = outcomes.Attempt(keyed, caller, partial(self.canonical_fingerprint, keyed.operation, caller, context))
        self.request_budget[0] -= ROW_WORK
        try:
            if (answer := attempt.first_answer(self.table, context.state_format)) is not None:
                if self.repeats[0] != context.sequence_number:
                    self.repeats = context.sequence_number, set()
                self.repeats[1].add(self.positions.position)
                return answer
            attempt.make_room(rows := ChangedRows(self.table))
            self.write(rows)
            attempt.check_limit(self.table)
            if context.is_disk_full or self.disk_headroom[0] < outcomes.OVERHEAD_BYTES:
                raise no_space(context)
        except (KeyReused, TooManyKeys, OSError) as error:
            return self._raised(error, 0, True, context.state_format)
        self._may_succeed_later = False
        answer = self.execute(keyed.operation, context)
        if not self._may_succeed_later and len(answer) <= self.reply_bytes_max:
            attempt.record(rows := ChangedRows(self.table), answer)
            self.write(rows)
        return answer

    def caller_of(self, context: Context) -> outcomes.Caller:
        """Describe the sender of a keyed operation."""
        return outcomes.Caller.of(self.table, context, self.authority, self.once_bytes_per_client_max)

    def canonical_fingerprint(
        self, operation: bytes, caller: outcomes.Caller, context: Context, known: bytes | None = None
    ) -> bytes:
        """Return the fingerprint that equal calls share, or nothing if only the same bytes count as a repeat."""
        if context.state_format < features.EQUAL_CALLS or (registry := self.active.prepare(context)) is None:
            return b""
        before = set_call_context(CallContext(context, self))  # the state format decides how a URL is read
        try:
            form = canonical_form(registry, operation, context.state_format, known)
        finally:
            set_call_context(before)
        return b"" if form is None else caller.fingerprint_of(*form)

    def _execute(self, operation: bytes, context: Context) -> bytes:
        registry = self.active.prepare(context)
        try:
            calls = decode_calls(operation)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            return self._undecodable(error, context)
        rows, opened = ChangedRows(self.table), self.objects_opened
        execution = None if registry is None else Execution(registry, self, context, rows)
        has_types = execution is not None and calls[:1] == [WITH_TYPES]
        is_free = registry is not None and is_exempt(registry, calls[has_types:], context.state_format)
        values: list[msgspec.Raw] = []
        before = set_call_context(call_context := CallContext(context, self if execution is None else execution))
        try:
            for call in calls[has_types:]:
                call_context.call = call
                if call.method in OF_SERVICE:
                    value = encode(self.active.call(call, context, rows, self.authority))
                elif execution is None:
                    value = self._run_in_format_2(call, context, rows)
                else:
                    value = execution.call(call, has_types=has_types)
                values.append(msgspec.Raw(value))
            if registry is not None and rows.changed:
                self._refuse_growth(registry, calls[has_types:], rows, context)
        except Exception as error:  # noqa: BLE001 - it goes on to the caller
            self._may_succeed_later |= execution is not None and execution.has_refused(call_context.call, error)
            index = min(len(values), len(calls) - has_types - 1)  # growth is the error of the last call
            return call_nested(self._raised, error, index, has_types, context.state_format)
        finally:
            set_call_context(before)
            if call_context.has_output:
                OUTPUT.flush(call_context, is_abandoned=not isinstance(sys.exception(), Exception | None))
            if execution is not None and (not is_free or opened != self.objects_opened):
                self.request_budget[0] -= execution.work
        answer = encode_plain(ReturnedWithTypes(values) if has_types else Returned(values))
        if registry is not None and not self.table.is_asked and not is_free and len(answer) > self.reply_bytes_max:
            self.raise_local_failure(None)  # the protocol drops the answer, so the call must change nothing
        else:
            self.write(rows)
        return answer

    def _undecodable(self, error: Exception, context: Context) -> bytes:
        self._may_succeed_later |= context.state_format >= features.EQUAL_CALLS
        return encode_undecodable(error, context)

    def _refuse_growth(self, registry: ClassRegistry, calls: list[Call], rows: ChangedRows, context: Context) -> None:
        try:
            refuse_growth(registry, calls, self.table, rows, self.disk_headroom[0], context)
        except OSError:
            self._may_succeed_later = True
            raise

    def write(self, rows: ChangedRows) -> None:
        """Apply changes to the table, and add them to the order-independent checksum."""
        self.raise_local_failure(None)
        checksums = self.stored_checksums[0]
        for key, row in rows.net().items():
            written = row or b"" if row is None or type(row) is bytes else str(row).encode()
            checksums += crc32(written, crc32(key))
            if row is None:
                self.table.delete(key)
            else:
                self.table.put(key, row)
        self.stored_checksums[0] = checksums & 0xFFFF_FFFF

    def raise_local_failure(self, error: Exception | None) -> None:
        """Re-raise a failure local to this replica, which must not become a result.

        Unless the replicas can drop calls, a MemoryError in a query is not re-raised: that answer is not stored, a
        client accepts it only from a quorum, and ordering the operation would stop all those replicas (GUARD-2).
        """
        if (registry := self.active.registry) is not None and registry.trouble is not None:
            error, registry.trouble = registry.trouble, None
        is_answer = self.table.is_asked and not self.can_drop_calls
        if isinstance(error, NotReady) or (isinstance(error, MemoryError) and not is_answer):
            raise error
        if isinstance(error, MemoryError):
            self.positions.ask_for_restart("a read ran out of memory")

    def _begin_direct_calls(self, context: Context) -> Request | None:
        registry = self.active.registry
        if registry is None or self.active.confirmed_format != context.state_format or context.is_disk_full:
            return None
        return begin_request(registry, context, self)

    def _raised_directly(self, error: Exception, context: Context) -> bytes | None:
        """Encode an exception raised on the native fast path. Return None to rerun the call in `Execution` if the
        method may have caught the error, since its later work must be charged, or if it uses up no idempotency key."""
        if is_outdated(error) or is_refusal(error):
            return None
        return call_nested(self._raised, error, 0, True, context.state_format)

    def _raised(self, error: Exception, index: int, has_types: bool, state_format: int) -> bytes:
        """Encode the result of an operation whose call at *index* raised *error*."""
        self.raise_local_failure(error)
        self._may_succeed_later |= is_outdated(error)
        if is_outdated(error) and (call_context := current_call_context()) is not None:
            OUTPUT.write_traceback(call_context, error)
        if not has_types:
            return encode_untyped(error, index, state_format)
        if state_format < features.TRACEBACKS or self.active.versions is None or self.active.version is None:
            return encode_plain(RaisedWithTypes(index, self._encode_error(error, state_format)))
        return self._with_frames(error, index, state_format)

    def _encode_error(self, error: Exception, state_format: int) -> msgspec.Raw:
        has_own_words = state_format >= features.PLAIN_RECORDS
        return msgspec.Raw(write_exception(error, self._field_names if has_own_words else None))

    def _with_frames(self, error: Exception, index: int, state_format: int) -> bytes:
        versions, version, written = self.active.versions, self.active.version, self._encode_error(error, state_format)
        frames = portable_frames(error, versions.sources(version) if versions and version else {})
        return encode_plain(RaisedWithFrames(index, written, frames))

    def _field_names(self) -> Mapping[str, bool]:
        return {} if self.active.registry is None else self.active.registry.field_names

    def next_deadline(self) -> int | None:
        """When the next tick is due."""
        return ticks.next_deadline(self.table)

    def tick(self, context: Context) -> None:
        """Collect some garbage and fire some due timers."""
        ticks.tick(self, context)

    def skip_tick(self, context: Context) -> None:
        """GUARD-4: postpone the timers of a skipped tick."""
        ticks.skip_tick(self, context)

    def fire(self, registry: ClassRegistry, number: int, timer: timers.Timer, context: Context) -> None:
        """Run the call of a timer, atomically."""
        rows = ChangedRows(self.table)
        execution = Execution(registry, self, context, rows)
        before = set_call_context(call_context := CallContext(context, execution, call=timer))
        try:
            execution.fire(timer)
        except Exception as error:  # noqa: BLE001 - there is no caller
            self.raise_local_failure(error)
            if context.state_format >= features.KEPT_TIMERS and not isinstance(error, IndexNotReady):
                answer, rows = self._with_frames(error, 0, context.state_format), ChangedRows(self.table)
                failed_timers.note_exception(rows, context.time, number, timer, error, answer)
                self.write(rows)
            elif is_outdated(error):
                ticks.put_off(self, number, timer, context)
            OUTPUT.write_traceback(call_context, error)
            self.on_timer_failure(f"{timer.kind}.{timer.method} of {timer.name!r}", error)
        else:
            if outgrows(self.table, rows, self.disk_headroom[0]) and not registry.classes[timer.kind].info.is_battery:
                ticks.put_off(self, number, timer, context)
            else:
                self.write(rows)
        finally:
            set_call_context(before)
            OUTPUT.flush(call_context)

    def index_later(self, class_name: str, key: bytes) -> None:
        """Queue an object for `indexing`, even if the operation fails."""
        indexing.set_queue(rows := ChangedRows(self.table), [*indexing.queued(rows), (class_name, key)])
        self.write(rows)

    def time_set_back(self, microseconds: int) -> None:
        """Adjust for a clock reset, so that timers and leases keep their remaining time."""
        rows = ChangedRows(self.table)
        timers.time_set_back(rows, microseconds)
        self.write(rows)

    def methods_of(self, operation: bytes) -> list[str]:
        """Name the methods that an operation calls, with JSON or not."""
        return [f"{one.kind.rpartition(':')[2]}.{one.method}" for one in targets_of(operation)]

    @property
    def read_tracker(self) -> Tracker | None:
        """Tracks the keys that watches read (`quorate.contract.tracking`). None if a subclass keeps state outside the
        table."""
        return None if has_own_state(self, ObjectsService) else self.table.tracker

    def revert(self) -> None:
        """Roll back to the newest checkpoint, and to the classes that were in force there."""
        self.active.forget()
        OUTPUT.rewind()
        super().revert()

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Replace the contents with those of another replica's checkpoint, whose classes are in force from now on."""
        self.active.forget()
        super().install(sequence_number, leaves)
        if self.version_in_force is not None:
            self.load_version()

    def _learn_classes(self, registry: ClassRegistry | None, state_format: int) -> None:
        """Only classes that are confirmed as active may be called on the fast paths."""
        self._read_methods = () if registry is None else registry.read_methods
        if self._native is not None:
            self._native.learn({} if registry is None else plans_of(registry, state_format))

    def query(self, operation: bytes, context: Context) -> bytes | None:
        """Answer a read-only operation, or return None if it must be ordered."""
        return self._asked(operation, context) if self.only_reads_in(operation, context.state_format) else None

    def runs_on_full_disk(self, operation: bytes) -> bool:
        """Return True: an operation that turns out to grow the state is rolled back."""
        return True

    def only_reads(self, operation: bytes) -> bool:
        """Whether all methods that are called are marked with `@quorate.reads`."""
        return self.only_reads_in(operation, STATE_FORMAT)

    def only_reads_in(self, operation: bytes, state_format: int) -> bool:
        """Whether the operation is read-only under *state_format*."""
        if not self.active.confirmed_format:
            self.active.follow()
        try:
            calls = decode_calls(operation)
            # Most reads are one typed call. Looking it up takes a third of the time of resolving its class and method.
            is_single = state_format == self.active.confirmed_format and len(calls) == 2 and calls[0] == WITH_TYPES
            if is_single and (calls[1].kind, calls[1].method) in self._read_methods:
                return True
            if state_format < features.TYPED_CLASSES:
                find: Any = self._method_in_format_2
            else:
                known = self.active.registry if self.active.confirmed_format >= features.TYPED_CLASSES else None
                registry = known or self.active.serve(ChangedRows(self.table), state_format)
                find = partial(method_of, registry, state_format=state_format)
                calls = calls[calls[:1] == [WITH_TYPES] :]
            return all((OF_SERVICE.get(call.method) or find(call)[1]).only_reads for call in calls)
        except (msgspec.DecodeError, LookupError, TypeError, UnicodeDecodeError, RecursionError):
            # Unless it has an idempotency key, the answer is an error, whatever the state is.
            return state_format < features.IDEMPOTENCY_KEYS or read_keyed(operation) is None

    def sample_operation(self, random: Random) -> bytes:
        """Generate a random call from the methods' type hints, for the simulator."""
        operation = sample_call({name: self.active.class_infos[name] for name in self.sampled_classes}, random)[0]
        checksum = crc32(operation)  # equal calls get equal keys, and some others collide
        return operation if checksum % 4 else with_key(operation, str(checksum % 256), 1)

    @property
    def sampled_classes(self) -> list[str]:
        """Names of the classes to sample: the user's, or else the batteries."""
        return [name for name, info in self.active.class_infos.items() if not info.is_battery] or list(
            self.active.class_infos
        )

    def next_seed(self, context: Context) -> bytes:
        """Return a distinct random seed per operation. The context's seed is shared by the whole batch."""
        seed, draws = context.seed, self.table.get(_DRAWS) or 0
        self.table.put(_DRAWS, draws + 1)
        return seed + b"%d" % draws

    def token_floor(self) -> int:
        """Return the exclusive lower bound for new fencing tokens."""
        return self.table.get(TOKEN_FLOOR_KEY) or 0

    # Used by a restore, before any replica has the state

    def raise_token_floor(self, floor: int) -> None:
        """Raise the lower bound for fencing tokens to the timestamp *floor*. It is converted to monotonic time, because
        the agreed time may have been set back since an earlier restore."""
        self.table.put(TOKEN_FLOOR_KEY, max(floor + timers.time_offset(self.table), self.token_floor()))

    def forget_clients(self) -> None:
        """Drop the waiters for locks, and let no lease below the token floor keep anybody out. The fields stay, to
        show who held what."""
        for key in self.table.select(lock_queues.is_queue_key):
            self.table.delete(key)
        self.table.put(leases.ABANDONED, self.token_floor())

    @property
    def version_in_force(self) -> str | None:
        """The active code version recorded in the state, if any."""
        version: str | None = self.table.get(VERSION_KEY)
        return version

    def suspended_timers(self) -> list[str]:
        """The methods whose timers wait for another version, as `Class.method`."""
        return [f"{info}.{method}" for info, method in timers.suspended(ChangedRows(self.table))]

    def failed_timers(self) -> list[tuple[str, str, int]]:
        """The failed timers by method, as `Class.method`, each with the name of its exception and their number."""
        failures = timers.failures(self.table).items()
        return sorted((f"{kind}.{method}", exception, count) for (kind, method, exception), count in failures)

    def unfinished_indexes(self) -> list[tuple[str, str]]:
        """The title of each `Index` that is known to answer no query in some object, and why."""
        classes = {} if self.active.registry is None else self.active.registry.classes
        found = indexing.unfinished(classes, ChangedRows(self.table))
        return list({tree.definition.title: why_not_ready(tree) for _, tree in found}.items())

    def large_fields(self) -> list[tuple[str, str]]:
        """The title of each plain field that is known to slow calls down, and the container to use instead."""
        classes = {} if self.active.registry is None else self.active.registry.classes
        return [found for stored in classes.values() for found in large_fields(stored, ChangedRows(self.table))]

    def version_format(self) -> int | None:
        """The state format in which the version in force was activated, if that is known."""
        registry = self.active.registry
        return registry.catalogue.version_format if registry is not None and registry.catalogue.version else None

    def needed_versions(self) -> set[str]:
        """The version in force, and those that a later call may need for a migration or a conversion."""
        row = self.table.get(CATALOGUE)
        histories = () if row is None else read_catalogue(row).classes.values()
        in_force = set(filter(None, [self.version_in_force]))
        return in_force.union(*(history.needed_versions() for history in histories))

    def try_version(self, version: str) -> None:
        """Check that a version loads, without activating it. Raises NotReady if this machine cannot use it."""
        self.active.try_version(version)

    def adopt(self, version: str) -> None:
        """Record *version* in the state as the active one."""
        self.table.put(VERSION_KEY, version)
        self.active.forget()

    def _run_in_format_2(self, call: Call, context: Context, rows: ChangedRows) -> bytes:
        from quorate.legacy.format_2.execution import run

        return run(self.active.class_infos, call, context, rows)

    def _method_in_format_2(self, call: Call) -> tuple[Any, Any]:
        from quorate.legacy.format_2.execution import method_of

        return method_of(self.active.class_infos, call)

    def _refuse_in_format_2(self, *_: Any, **__: Any) -> NoReturn:
        raise NotImplementedError(
            "other objects and timers need format 3 of the replicated state: run `quorate upgrade`"
        )

    # In format 2 the service is the `call_context.Host` of a method.
    open = name_of = set_timer = cancel_timer = _refuse_in_format_2


def _log_timer_failure(title: str, error: Exception) -> None:
    fields = {"timer": title, "problem": format_exception_only(error)[0].strip()}
    logging.getLogger("quorate").warning("timer-failed", extra={"fields": fields})


def service_of(
    module: str, infos: dict[str, ClassInfo], versions: Versions | None = None
) -> Callable[[], ObjectsService]:
    """Return a service factory for a module's replicated classes. They are validated now, not at the first call."""
    if not infos:
        raise ConfigurationError(f"{module} has no replicated class: write `@quorate.replicated` above one")
    for info in infos.values():
        try:
            require_pydantic(info)
            info.check()
        except (TypeError, NameError) as error:
            raise ConfigurationError(f"service {module!r}: {error}") from error
    return lambda: ObjectsService(infos, versions)
