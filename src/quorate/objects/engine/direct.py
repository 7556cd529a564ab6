"""What the native extension needs for its fast path: one call of an existing object.

It gives the same answers, rows and charges as `objects.engine.execution`. If anything unusual happens, it drops what it
has done, and `objects.engine.execution` executes the operation.

User code must have the same recursion limit on both paths (GUARD-5). The typed codecs run none. Any other step that can
run some has to be a function that both paths share, and that sets the limit (`quorate.contract.nesting`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import Any, Final, NamedTuple, NoReturn

from msgspec import Raw

from quorate import features
from quorate.contract.nesting import call_nested
from quorate.core.ports import Context
from quorate.objects.call_context import LOCAL_VALUES, CallContext
from quorate.objects.containers.base import Container
from quorate.objects.coordination.lock_queues import Queued
from quorate.objects.declaration.builtin_methods import OF_SERVICE
from quorate.objects.declaration.enforcement import Enforcement
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.arguments import read_arguments
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.class_values import Baseline
from quorate.objects.engine.execution import BYTE_WORK, ROW_WORK, Service
from quorate.objects.engine.json_calls import JsonMethod
from quorate.objects.engine.outcomes import Caller
from quorate.objects.outdated import as_one_call
from quorate.objects.rows import ChangedRows, Rows
from quorate.objects.storage.stored import StoredClass
from quorate.objects.values.codec import Owners
from quorate.objects.values.hints import SIMPLE, are_simple
from quorate.objects.values.large_results import is_long
from quorate.objects.values.typed import UNHANDLED, TypedCodec
from quorate.objects.wire.calls import JSON_SUFFIX, Call


class Plan(NamedTuple):
    """How the native extension calls one method. If reading or writing its fields or arguments returns None or raises,
    the call needs `objects.engine.execution`."""

    cls: type
    prefix: str
    """Key prefix of the class's objects."""
    header: bytes
    """Expected prefix of their rows (`StoredClass.header`)."""
    simple_fields: list[tuple[str, type]] | None
    """Fields that the extension encodes itself, or None to use `read_fields` and `write_fields`."""
    read_fields: Callable[[bytes], Any]
    write_fields: Callable[[dict[str, Any], Entries | None], bytes | None]
    attach: Callable[[Rows, bytes, dict[str, Any]], Entries] | None
    """Adds the container fields, or None if the class has none."""
    simple_parameters: list[tuple[str, type, Any]] | None
    """Parameters that the extension decodes itself, with their simple defaults, or None to use `read_arguments`."""
    read_arguments: Callable[[bytes], Any]
    function: Callable[..., Any]
    """The method, called with the object and the simple arguments or the result of `read_arguments`."""
    write_result: Callable[[Any], bytes]
    only_reads: bool
    row_work: int
    rewrite_work: int
    """Work charged for writing the object's row when the method leaves it unchanged."""
    byte_work: int
    charges_net_changes: bool
    """Whether only rows that really changed are charged as work (`ChangedRows.charged`)."""
    repeats_failures: bool
    """Whether `objects.engine.execution` must rerun a call that raises, to detect changed module globals."""
    is_given_up: bool = False
    """Whether the fast path is disabled, because an earlier call of the method needed the general path."""


class Entries:
    """An object's `Map` and `Log` fields during a fast-path call. The native extension commits their changed rows."""

    __slots__ = ("containers", "rows")

    def __init__(self, stored: StoredClass, table: Rows, key: bytes, fields: dict[str, Any]) -> None:
        self.rows: Final = ChangedRows(table)
        self.containers: Final[dict[str, Container]] = {}
        for name in stored.info.containers:
            fields[name] = self.containers[name] = stored.container(self.rows, key, name)
        for name in stored.info.indexed_maps:
            if fields[name]._builds():
                raise _NeedsPython


class _NeedsPython(BaseException):
    """Aborts a native fast-path call. It is a `BaseException`, so that `except Exception` does not catch it."""


class DirectHost:
    """The `call_context.Host` of a native fast-path call. It supports only fencing tokens. Any other use, such as
    setting a timer, aborts the call so that Python runs it again.
    """

    def __init__(self, service: Service, context: Context, registry: ClassRegistry) -> None:
        self.has_agreed_values: Final = registry.has_agreed_values
        self.guarded_packages: Final = registry.guarded_packages
        self._service, self._context = service, context
        self.token_floor: Final = service.token_floor
        self.owner_of: Final = service.authority.owner_of
        self.was_needed = False

    @cached_property
    def caller(self) -> Caller | None:
        """The sender of the request's keyed operations, or None if the state format has no idempotency keys."""
        has_keys = self._context.state_format >= features.IDEMPOTENCY_KEYS
        return self._service.caller_of(self._context) if has_keys else None

    def canonical_fingerprint(self, operation: bytes) -> bytes:
        """Return the fingerprint that a keyed operation shares with equal ones."""
        assert self.caller is not None
        return self._service.canonical_fingerprint(operation, self.caller, self._context)

    def leave(self, *_: Any, **__: Any) -> NoReturn:
        """Abort the native fast-path call, so that `objects.engine.execution` runs it again in Python."""
        self.was_needed = True
        raise _NeedsPython

    next_seed = generator_of = is_library = open = name_of = set_timer = cancel_timer = queue_of = timer_rows = leave
    addresses = hashes = reply_bytes_max = time_offset = property(leave)


class Request(NamedTuple):
    """State shared by consecutive native fast-path calls with the same context."""

    context: Context
    call_context: CallContext
    host: DirectHost
    prefixes: tuple[bytes, ...]
    reply_bytes_max: int
    baseline: Baseline
    refuse_changes: Callable[[], None]


def begin_request(registry: ClassRegistry, context: Context, service: Service) -> Request:
    """Create the state that the native fast-path calls of one context share."""
    host, guard = DirectHost(service, context, registry), registry.class_values
    call_context = CallContext(context, host)
    registry.begin_call()
    return Request(
        context, call_context, host, context.prefixes, service.reply_bytes_max, guard.baseline(), guard.refuse_changes
    )


def plans_of(registry: ClassRegistry, state_format: int) -> dict[str, dict[str, Plan]]:
    """Return the plans of all methods that can take the fast path, by class name and method name."""
    return {
        stored.info.name: {
            name: _plan(registry, stored, method, state_format)
            for name, method in _methods(registry, stored, state_format).items()
            if method.only_reads or stored.enforcement is None or stored.enforcement.is_quick
        }
        for stored in registry.classes.values()
        if registry.is_the_only_one(stored) and _is_ordinary(stored) and stored.info.full_name not in registry.kept
    }


def _methods(registry: ClassRegistry, stored: StoredClass, state_format: int) -> dict[str, Method]:
    shortcuts = registry.shortcuts[stored.name]
    methods = {name: method for name, method in stored.info.methods.items() if name not in shortcuts}
    if state_format < features.JSON_CALLS:
        return methods
    return methods | {name + JSON_SUFFIX: JsonMethod(method, registry) for name, method in methods.items()}


def is_exempt(registry: ClassRegistry, calls: Sequence[Call], state_format: int) -> bool:
    """Whether an operation is exempt from the work budget, and from rollback when its result is too large.

    For compatibility, state formats 3 and 4 exempt what the native extension of format 3 could execute: a single call
    on a class with only `int`, `str` and `bytes` fields.
    """
    if state_format >= features.UNIFORM_LIMITS or len(calls) != 1 or calls[0].method in OF_SERVICE:
        return False
    try:
        return registry.named(calls[0].kind).info.has_simple_fields
    except LookupError:
        return False


def _is_ordinary(stored: StoredClass) -> bool:
    info = stored.info
    is_special = issubclass(info.cls, Queued) or hasattr(info.cls, LOCAL_VALUES)
    return not (is_special or info.cached_methods or info.problem or info.unsorted_loop)


def _plan(registry: ClassRegistry, stored: StoredClass, method: Method, state_format: int) -> Plan:
    info, enforcement = stored.info, stored.enforcement
    parameters = None if enforcement and enforcement.parameters_of(method) else _simple_parameters(method)
    checks_fields = enforcement is not None and bool(enforcement.fields) and not method.only_reads
    simple_fields = [(name, one.hint) for name, one in info.types.items()]
    is_free = info.has_simple_fields and state_format < features.UNIFORM_LIMITS  # see `is_exempt`
    arguments, result = stored.codecs_of(method)
    function: Callable[..., Any] = method.run if parameters is None else partial(call_nested, method.function)
    if enforcement is not None and enforcement.checks_calls:
        function = partial(enforcement.run_alone, function)
    return Plan(
        cls=info.cls,
        prefix=f"{stored.name}/",
        header=stored.header,
        simple_fields=simple_fields if info.has_simple_fields and not checks_fields else None,
        read_fields=partial(_read_fields, stored, method.only_reads),
        write_fields=partial(
            _write_fields, registry, stored, method.only_reads, enforcement if checks_fields else None
        ),
        attach=partial(Entries, stored) if info.containers else None,
        simple_parameters=parameters,
        read_arguments=partial(_read_arguments, stored, method, arguments, state_format),
        function=partial(as_one_call, function) if info.containers else function,  # an entry may be outdated
        write_result=partial(method.write_result, write=registry.write_for_any_client)
        if stored.is_neutral
        else partial(_write_result, method, result, registry.without_lost_fields(result.write_any)),
        only_reads=method.only_reads,
        row_work=0 if is_free else ROW_WORK,
        rewrite_work=0 if is_free or method.only_reads or state_format >= features.NET_CHANGES else ROW_WORK,
        byte_work=0 if is_free else BYTE_WORK,
        charges_net_changes=state_format >= features.NET_CHANGES,
        repeats_failures=not is_free and bool(info.module_values),
    )


def _simple_parameters(method: Method) -> list[tuple[str, type, Any]] | None:
    needs_run = method.is_async or method.is_decorated or method.keywords or method.name == "__iter__"
    if needs_run or isinstance(method, JsonMethod) or not are_simple(method.types.values()):
        return None
    defaults = {name: value for name, value in method.defaults.items() if type(value) in SIMPLE}
    return [(name, one.hint, defaults.get(name)) for name, one in method.types.items()]


def _read_arguments(stored: StoredClass, method: Method, typed: TypedCodec, state_format: int, written: bytes) -> Any:
    if (bound := typed.read(written)) is not UNHANDLED:
        return bound
    return None if stored.is_lenient else read_arguments(stored, method, Raw(written), state_format)[0]


def _write_result(method: Method, typed: TypedCodec, write: Callable[[Any], bytes], result: Any) -> bytes:
    return (b"" if is_long(result) else typed.write(result)) or method.write_result(result, write)


def _read_fields(stored: StoredClass, only_reads: bool, written: bytes) -> Any:
    if (values := stored.typed_fields.read(written)) is not UNHANDLED:
        return values
    if stored.is_lenient:
        return None
    values = stored.read(row := stored.header + written).values
    if tuple(values) != stored.info.fields or any(values[name] is not None for name in stored.info.containers):
        return None
    # The extension compares with the row to see whether a read has changed the object.
    return None if only_reads and stored.write(values, {}, None) != row else values


def _write_fields(
    registry: ClassRegistry,
    stored: StoredClass,
    only_reads: bool,
    enforcement: Enforcement | None,
    fields: dict[str, Any],
    entries: Entries | None,
) -> bytes | None:
    owners = Owners()
    if entries is not None:
        by_id = {}
        for name, container in entries.containers.items():
            if fields[name] is not container:
                return None
            by_id[id(container)] = container
        owners.try_claim(by_id, stored.title_of_fields)
        for container in entries.containers.values():
            container.flush(None if only_reads else owners, only_changes=only_reads)
        if (only_reads and entries.rows.changes) or registry.trouble is not None:
            return None
        fields = fields | dict.fromkeys(entries.containers)
    written = stored.typed_fields.write(fields, owners)
    if written is None and tuple(fields) == stored.info.fields:
        written = stored.write(dict(fields), {}, owners).removeprefix(stored.header)
        stored.refuse_floats(written, fields)
    if enforcement is not None and written is not None:
        enforcement.check_fields(fields)
    if stored.info.module_values:
        stored.info.module_values.refuse_changes(owners)
    return written
