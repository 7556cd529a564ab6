"""Wraps a service to log its exceptions and slow calls.

Exceptions still reach the core. Any other `BaseException` is converted to an `Exception` (`runtime.service_exits`),
including `KeyboardInterrupt`, since the event loop handles SIGINT itself. A separate thread logs slow calls while they
run.
"""

from __future__ import annotations

import logging
import time
import traceback
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from threading import Event, Thread
from typing import Final, NamedTuple, ParamSpec, TypeVar, cast

from quorate import native
from quorate.contract.call_log import OPERATION, RESULT, CallLog
from quorate.core.ports import Context, Service
from quorate.objects.call_context import current_call_context
from quorate.objects.engine.naming import Target
from quorate.runtime.disk.attempts import note_operation, note_reader, show_operation
from quorate.runtime.divergence.reports import title_of
from quorate.runtime.divergence.slow_call import WAIT_FOR_INSTALL, SlowCall
from quorate.runtime.service_exits import Interrupted, WithoutExits, raise_as_exception
from quorate.runtime.telemetry import Telemetry

P = ParamSpec("P")
R = TypeVar("R")

_KINDS_MAX: Final = 256
_OTHERS: Final = ("others", "others", "0")
SLOW_SECONDS: Final = 5.0
"""Duration after which a running call is logged. It is logged again at doubling intervals, up to a minute."""
_REPEAT_SECONDS: Final = 60.0
LOOK_SECONDS: Final = 1.0
_ENDLESS: Final = "the replica does nothing else until the call ends; if it never does, `quorate status` has the remedy"


class Call(NamedTuple):
    """A call of the service."""

    method: str
    arguments: tuple[object, ...]

    @property
    def operation(self) -> bytes | None:
        """The operation, if the method takes one."""
        return next((one for one in self.arguments if isinstance(one, bytes)), None)

    @property
    def context(self) -> Context | None:
        """The context, if the method takes one."""
        return next((one for one in self.arguments if isinstance(one, Context)), None)

    def fields(self) -> dict[str, object]:
        """The call as fields of a log line."""
        fields: dict[str, object] = {}
        if self.context is not None:
            fields["sequence_number"] = self.context.sequence_number
        if self.operation is not None:
            fields["operation_bytes"] = len(self.operation)
        if self.context is not None and self.context.client:
            fields["client"] = self.context.client.hex()[:8]
        return fields


Present = tuple[bytes, Context]
OnTrouble = Callable[[object, bytes, Context], None]


class OperationRunner:
    """Runs operations of a service.

    Each operation is first recorded in *words*, in case it crashes the process. *on_trouble* is called with any
    exception or non-bytes result, and may raise a different exception.
    """

    def __init__(
        self,
        execute: Callable[[bytes, Context], bytes],
        words: memoryview | None,
        on_trouble: OnTrouble,
        calls: CallLog | None = None,
    ) -> None:
        self._execute = execute
        self._words = words
        self._calls = calls
        self._on_trouble = on_trouble
        self.present: Present | None = None
        """The operation that is being executed, and its context. Another thread reads it."""

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Record and execute one operation. Exceptions propagate."""
        if self._words is not None:
            note_operation(self._words, context.client, operation)
        if self._calls is not None:
            self._calls.add(OPERATION, b"", operation)
        self.present = operation, context
        try:
            result = self._execute(operation, context)
        except BaseException as error:
            self._on_trouble(error, operation, context)
            raise
        finally:
            self.present = None
        if type(result) is not bytes:
            self._on_trouble(result, operation, context)
        elif self._calls is not None:
            self._calls.add(RESULT, b"", result)
        return result


if native.is_used:
    from quorate_native import OperationRunner as OperationRunner  # type: ignore[assignment]


class LoggedService(WithoutExits):
    """A service wrapper that logs exceptions and re-raises them.

    Exceptions from `fetch` and `release` are swallowed: `fetch` returns None, and a later `release` frees the rest.
    """

    def __init__(
        self, service: Service, telemetry: Telemetry, words: memoryview | None = None, calls: CallLog | None = None
    ) -> None:
        super().__init__(service)
        self.execution: Final = OperationRunner(service.execute, words, self._judge, calls)
        self._telemetry = telemetry
        self._counts: Counter[tuple[str, str, str]] = Counter()
        self._present: Call | None = None
        self.interrupted: Call | None = None
        """The last query that was interrupted. Its result is void, even if it has caught the exception."""
        self._words = words
        self.execute = self.execution.execute
        self.fetch = _ignoring_errors(self.fetch)  # a peer that asks must not end this replica
        self.release = _ignoring_errors(self.release)  # a failure costs only memory
        self.hooks = replace(self.hooks, execution=self.execution)

    @property
    def present(self) -> Call | Present | None:
        """The call that is in progress. Another thread reads it."""
        return self._present or self.execution.present

    def _guard(self, name: str, method: Callable[P, R]) -> Callable[P, R]:
        def watched(*arguments: P.args, **named: P.kwargs) -> R:
            self._present = call = Call(name, arguments)
            if name == "query" and self._words is not None:
                note_reader(self._words, cast(Context, arguments[1]).client)
            try:
                result = method(*arguments, **named)
                if self.interrupted is call:
                    raise Interrupted("the query was interrupted")
                return result
            except BaseException as error:
                self._tell(error, call)
                raise_as_exception(error)
                raise
            finally:
                self._present = None

        return watched

    def _judge(self, result: object, operation: bytes, context: Context) -> None:
        """Log what `execute` has raised, or has returned in place of bytes."""
        call = Call("execute", (operation, context))
        if isinstance(result, BaseException):
            self._tell(result, call)
            raise_as_exception(result)
        elif not isinstance(result, bytearray | memoryview):
            name = type(result).__name__
            self._say((name, "execute", "0"), f"execute returned a {name}, not bytes", call, None)

    def _tell(self, error: BaseException, call: Call) -> None:
        """Log an exception, rate-limited by type and location. The first occurrence includes the traceback."""
        if isinstance(error, MemoryError | Interrupted):
            traceback.clear_frames(error.__traceback__)  # they may hold the memory that the rest of the turn needs
        places = traceback.extract_tb(error.__traceback__)  # a service that is compiled itself has none
        place = (places[-1].filename, str(places[-1].lineno)) if places else ("", "0")
        kind = (type(error).__name__, *place)
        self._say(kind, f"{type(error).__name__}: {error}", call, error)

    def _say(self, kind: tuple[str, str, str], problem: str, call: Call, error: BaseException | None) -> None:
        if kind not in self._counts and len(self._counts) >= _KINDS_MAX:
            kind = _OTHERS
        self._counts[kind] += 1
        fields = {"call": call.method, "error": problem, **call.fields()}
        fields["total"] = self._counts[kind]
        if call.operation is not None:
            fields["operation"] = show_operation(call.operation)
        self._telemetry.service_failed(kind, fields, error if self._counts[kind] == 1 else None)


def _ignoring_errors(method: Callable[P, R]) -> Callable[P, R | None]:
    def call(*arguments: P.args, **named: P.kwargs) -> R | None:
        with suppress(Exception):
            return method(*arguments, **named)
        return None

    return call


class SlowCalls:
    """A watchdog thread that logs long-running service calls, which block the event loop.

    *publish* is called with such a call before it is logged, and with None once it returns.
    """

    def __init__(
        self, service: LoggedService, telemetry: Telemetry, publish: Callable[[SlowCall | None], None] = lambda _: None
    ) -> None:
        self._publish = publish
        self._published: SlowCall | None = None
        self._service = service
        self._telemetry = telemetry
        self._end = Event()
        self._seen: Call | Present | None = None
        self._since = 0.0
        self._due = SLOW_SECONDS
        """Duration of the current call at which to log next, in seconds."""

    def start(self, interval: float = LOOK_SECONDS, interrupt: Callable[[], None] = lambda: None) -> None:
        """Start the watchdog thread, which also calls *interrupt* every *interval* seconds."""
        self._publish(None)  # in a container, a killed process had the same pid
        Thread(target=self._run, args=(interval, interrupt), name="slow-calls", daemon=True).start()

    def stop(self) -> None:
        """Stop the watchdog thread."""
        self._end.set()

    def _run(self, interval: float, interrupt: Callable[[], None]) -> None:
        while not self._end.wait(interval):
            interrupt()
            self.look(time.monotonic())

    def look(self, now: float) -> None:
        """Check whether the call seen at the last check is still running."""
        present = self._service.present
        slow = None
        if present is None or present is not self._seen:
            self._seen, self._since, self._due = present, now, SLOW_SECONDS
        elif now - self._since >= LOOK_SECONDS:
            call = present if isinstance(present, Call) else Call("execute", present)
            slow = _describe_running(call)
            if (lasted := now - self._since) >= self._due:
                self._due = lasted + min(lasted, _REPEAT_SECONDS)
                self._tell(call, slow, lasted)
        if slow != self._published:
            self._published = slow
            self._publish(slow)

    def _tell(self, call: Call, slow: SlowCall, seconds: float) -> None:
        fields: dict[str, object] = {"call": call.method, "seconds": round(seconds), **call.fields()}
        if call.operation is not None:
            fields["operation"] = show_operation(call.operation)
        fields |= {"what": slow.title, "remedy": WAIT_FOR_INSTALL if slow.is_state_transfer else _ENDLESS}
        self._telemetry.say(logging.WARNING, "service-is-slow", fields)


def _describe_running(call: Call) -> SlowCall:
    call_context = current_call_context()
    if call_context is not None and (method := call_context.call) is not None:
        title = Target(method.kind, method.name, method.method).title(shows_data=True)
        title = f"the timer {title}" if call.method == "tick" else title
    elif call.operation is not None:
        title = title_of(call.operation, has_classes=call_context is not None)
    else:
        title = f"the service's `{call.method}`"
    number = 0 if call.context is None or call.method == "query" else call.context.sequence_number
    return SlowCall(title, number, is_state_transfer=call.method == "install")
