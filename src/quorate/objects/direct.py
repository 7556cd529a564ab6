"""The fast path: one call of one existing object that has no container, without `objects.execution`.

`DirectPath` takes all values that have a typed codec. In front of it, the native extension takes `int`, `str` and
`bytes`. If anything unusual happens, both drop what they have done, and `objects.execution` executes the operation.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, NoReturn, Protocol
from zlib import crc32

import msgspec

from quorate.budget import Budget
from quorate.core.ports import Context
from quorate.headroom import Headroom
from quorate.nesting import call_nested
from quorate.objects.calls import WITH_TYPES, Call, ReturnedWithTypes, encode_plain
from quorate.objects.checks.class_values import ClassValues
from quorate.objects.execution import BYTE_WORK, ROW_WORK
from quorate.objects.format_2.classes import OF_SERVICE
from quorate.objects.lock_queues import Queued
from quorate.objects.methods import Method
from quorate.objects.rows import Rows
from quorate.objects.served import Served
from quorate.objects.stored import StoredClass
from quorate.objects.surroundings import Surroundings, current_surroundings, surround
from quorate.objects.values.codec import Owners
from quorate.objects.values.hints import SIMPLE, are_simple
from quorate.objects.values.typed import NO_CODEC, UNHANDLED, TypedCodec

_ONE_CALL: Final = encode_plain([WITH_TYPES, None])[:-1]
_RETURNED: Final = encode_plain(ReturnedWithTypes([msgspec.Raw(b"\xc0")]))[:-1]
_decode_call: Final = msgspec.msgpack.Decoder(Call).decode


class Service(Protocol):
    """What a direct call uses of `services.objects.ObjectsService`."""

    stored_checksums: array[int]
    request_budget: Budget
    disk_headroom: Headroom
    reply_bytes_max: int

    @property
    def table(self) -> Rows:
        """The state."""

    def token_floor(self) -> int:
        """The number that all new fencing tokens lie above."""


class Plan(NamedTuple):
    """How the native extension calls one method."""

    cls: type
    prefix: str
    """What the keys of its objects begin with."""
    header: bytes
    """What their rows begin with."""
    fields: list[tuple[str, type]]
    function: Callable[..., Any]
    parameters: list[tuple[str, type, Any]]
    """With their defaults; None: it has none that is simple."""
    write_result: Callable[[Any], bytes]
    only_reads: bool
    is_given_up: bool = False
    """Whether the method has needed what only Python has, so that it probably will again."""


class _NeedsPython(BaseException):
    """It is no `Exception`, so that a method which catches those does not go on."""


class DirectHost:
    """The `surroundings.Host` of a direct call. It abandons a method that needs more than a token."""

    def __init__(self, token_floor: Callable[[], int]) -> None:
        self.token_floor: Final = token_floor
        self.was_needed = False

    def leave(self, *_: Any, **__: Any) -> NoReturn:
        """Abandon the direct call, so that `objects.execution` executes it."""
        self.was_needed = True
        raise _NeedsPython

    next_seed = open = name_of = set_timer = cancel_timer = queue_of = leave
    hashes = reply_bytes_max = time_offset = property(leave)


class _Target(msgspec.Struct, frozen=True):
    stored: StoredClass
    method: Method
    arguments: TypedCodec
    write_result: Callable[[Any], bytes]


class DirectPath:
    """Gives the same answers, rows and charges as `objects.execution`. *raised* makes the answer to an exception."""

    def __init__(self, served: Served, service: Service, raised: Callable[[Exception, Context], bytes]) -> None:
        self._service, self._raised, self._guard = service, raised, served.class_values
        self._host: Final = DirectHost(service.token_floor)
        self._targets: Final[dict[tuple[str, str], _Target]] = {}
        for stored in (one for one in served.classes.values() if served.is_the_only_one(one) and _is_ordinary(one)):
            for method, (arguments, result) in stored.typed_methods.items():
                write = served.write_for_any_client if stored.is_neutral else result.write_any
                self._targets[stored.kind.name, method.name] = _Target(stored, method, arguments, write)

    def execute(self, operation: bytes, context: Context) -> bytes | None:
        """The answer to an operation. None: nothing has happened."""
        if not operation.startswith(_ONE_CALL) or context.is_disk_full:
            return None
        try:
            call = _decode_call(operation[len(_ONE_CALL) :])
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            return None
        target = self._targets.get(name := (call.kind.rpartition(":")[2], call.method))
        if target is None or "\0" in call.name:
            return None
        key, budget = target.stored.key_of(call.name), self._service.request_budget
        if context.prefixes and not key.startswith(context.prefixes):
            return None
        answer, left, before = None, budget[0], surround(Surroundings(context, self._host))
        try:
            answer = self._call(target, key, call.arguments, context)
        except BaseException:
            if not self._host.was_needed:
                raise
        finally:
            surround(before)
            if target.stored.kind.has_simple_fields:  # see `may_be_direct`
                budget[0] = left
        if self._host.was_needed:  # the method will probably need it again
            self._host.was_needed, answer = False, None
            del self._targets[name]
        if answer is None:
            budget[0] = left
        return answer

    def _call(self, target: _Target, key: bytes, arguments: msgspec.Raw, context: Context) -> bytes | None:
        service, stored, method, header = self._service, target.stored, target.method, target.stored.header
        if (row := service.table.get(key)) is None or not row.startswith(header):
            return None
        self._guard.begin_call(context)
        bound, fields = target.arguments.read(arguments), stored.typed_fields.read(row[len(header) :])
        if bound is UNHANDLED or fields is UNHANDLED:
            return None
        service.request_budget[0] -= ROW_WORK + BYTE_WORK * len(row)
        instance = stored.kind.make(fields)
        written: bytes | None = b""
        try:
            try:
                answer = _RETURNED + method.write_result(method.run(instance, bound), target.write_result)
                written = stored.typed_fields.write(instance.__dict__, Owners())
                service.request_budget[0] -= 0 if method.only_reads else ROW_WORK
            finally:
                self._guard.refuse_changes()
        except Exception as error:  # noqa: BLE001 - it goes on to the caller
            return None if written is None else call_nested(self._raised, error, context)
        if written is None or self._host.was_needed or len(answer) > service.reply_bytes_max:
            return None
        if (after := header + written) != row:
            if method.only_reads or len(key) + len(after) > service.disk_headroom[0]:
                return None
            service.table.put(key, after)
            service.stored_checksums[0] = (service.stored_checksums[0] + crc32(after, crc32(key))) & 0xFFFF_FFFF
        return answer


def _is_ordinary(stored: StoredClass) -> bool:
    """A module's mutable value rules a class out, as an abandoned call might leave it half changed."""
    kind = stored.kind
    has_more_rows = kind.containers or issubclass(kind.cls, Queued)
    needs_checks = kind.module_values or kind.cached_methods or kind.problem or kind.unsorted_loop
    return not (has_more_rows or needs_checks) and stored.typed_fields is not NO_CODEC


def plans_of(served: Served) -> dict[str, dict[str, Plan]]:
    """By the names of their classes and their own, the methods that can be called directly."""
    simple = (one for one in served.classes.values() if one.kind.has_simple_fields)
    return {one.kind.name: _plans(one, served.class_values) for one in simple if served.is_the_only_one(one)}


def may_be_direct(served: Served, calls: Sequence[Call]) -> bool:
    """Whether the native extension may execute these calls. It follows from the classes, so all replicas agree."""
    is_one_method = len(calls) == 1 and calls[0].method not in OF_SERVICE
    try:
        return is_one_method and served.named(calls[0].kind).kind.has_simple_fields
    except LookupError:
        return False


def _plans(stored: StoredClass, watched: ClassValues) -> dict[str, Plan]:
    fields, plans = [(name, one.hint) for name, one in stored.kind.types.items()], {}
    for name, method in stored.kind.methods.items():
        if are_simple(method.types.values()) and not (
            method.is_async or method.is_decorated or method.keywords or name == "__iter__"
        ):
            defaults = {name: value for name, value in method.defaults.items() if type(value) in SIMPLE}
            parameters = [(name, one.hint, defaults.get(name)) for name, one in method.types.items()]
            row = stored.kind.cls, f"{stored.name}/", stored.header, fields
            is_watched = not stored.kind.is_built_in
            function = partial(partial(_call_watched, watched) if is_watched else call_nested, method.function)
            plans[name] = Plan(*row, function, parameters, method.write_result, method.only_reads)
    return plans


def _call_watched(watched: ClassValues, function: Callable[..., Any], *arguments: Any) -> Any:
    watched.begin_call(current_surroundings())  # the extension makes one for each request
    try:
        return call_nested(function, *arguments)
    finally:
        watched.refuse_changes()
