"""`LocalCluster`: a cluster inside the process of a test, with a clock that the test moves.

    def test_a_lease_expires(quorate_cluster):
        lock = quorate_cluster.open(quorate.Lock, "report")
        lock.acquire(30)
        quorate_cluster.advance(30)
        assert lock.acquire(30) is not None

Calls go through the codec and the service that replicas run. There is one copy of the state, and no thread, socket or
file. So it shows what a class does, and not what happens when replicas fail.
"""

from __future__ import annotations

import asyncio
import math
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from copy import copy
from datetime import UTC, datetime, timedelta
from functools import cache, lru_cache
from hashlib import sha256
from pathlib import Path
from types import ModuleType
from typing import Any, Final, Generic, Self, TypeVar, get_origin, overload
from warnings import warn

from quorate import batteries
from quorate.auth.fingerprint import fingerprint
from quorate.auth.keys import SEED_BYTES, KeyPair
from quorate.client import receipted
from quorate.client.aio import INSPECT_SECONDS
from quorate.client.request_sizes import check_operation
from quorate.client.sync import Client
from quorate.client.timeouts import INVOKE_SECONDS, checked, seconds_left
from quorate.config import ClusterConfiguration, Settings
from quorate.contract.authority import Authority
from quorate.core.execution import limit_result
from quorate.core.ports import Context
from quorate.errors import ConfigurationError, OperationFailed, RequestFailed, RequestRefused, WatchTimeout
from quorate.messages.access import STATE_FORMAT, Grant
from quorate.messages.codec import encode
from quorate.messages.members import Member
from quorate.messages.protocol import Request
from quorate.objects.code.sources import named_files_of
from quorate.objects.declaration.classes import CLASSES_KEPT, ClassInfo, class_info, class_infos_in
from quorate.objects.declaration.methods import finish
from quorate.objects.determinism.agreed_values import PATCHES
from quorate.objects.determinism.environment import environment
from quorate.objects.determinism.static_analysis import Finding, mistakes_in
from quorate.objects.engine.declarations import unenforceable, unsupported_annotations
from quorate.objects.engine.inspection import PAGE_DEFAULT, SHOW
from quorate.objects.engine.service import ObjectsService, service_of
from quorate.objects.proxy.opened import (
    Pending,
    call_on,
    results_of,
    watched_call,
    written,
)
from quorate.objects.values.forms import FORMS
from quorate.objects.wire.tracebacks import LocalAnswer
from quorate.proofs.receipt import Claim, Receipt, Signed, digests_of, statement
from quorate.services.double_execution import Step, find_differences
from quorate.services.loading import with_settings

__all__ = ["LocalCluster", "TimerFailed"]

_Class = TypeVar("_Class")
_Result = TypeVar("_Result")

_BEGINNING: Final = datetime(1970, 1, 1, tzinfo=UTC)
_START: Final = datetime(2030, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_STOPS_MAX: Final = 1_000_000
"""Maximum number of timer deadlines processed per clock advance, since timers that set timers could run for ever."""
_ADMINISTRATOR: Final = sha256(b"").digest()
"""The key of a `LocalCluster` itself. Those of its named clients are ordinary ones."""
_REPLAYED_MAX: Final = 2000
"""Maximum number of operations and ticks that `find_nondeterminism` replays."""
_SECOND: Final = 1_000_000
_POLLED_MAX: Final = 100 * 366 * 86_400 * _SECOND
"""Simulated time (100 years) after which an unchanged, time-dependent result is no longer polled."""
_KEYS: Final = [KeyPair(bytes([number]) * SEED_BYTES) for number in range(4)]
_TURNS: Final = 100
"""Event loop iterations given to other tasks before a waiting task advances the clock."""


class TimerFailed(BaseException):
    """A timer's method raised in a `LocalCluster`. The original exception is `__cause__`.

    It derives from `BaseException`, so that `except Exception` in the code under test cannot hide it.
    """


@cache  # or each test would parse the files again
def _mistakes_in(file: Path) -> list[Finding]:
    return mistakes_in(named_files_of(file))


@lru_cache(CLASSES_KEPT)
def _validate(module: str, *found: ClassInfo) -> list[str]:
    """Raise ConfigurationError if replicas would refuse these classes. Return their warnings."""
    service_of(module, infos := {info.full_name: info for info in found})
    if problems := unenforceable(infos):
        raise ConfigurationError("; ".join(problems))
    return unsupported_annotations(infos)


class _Service(ObjectsService):
    """An objects service to which classes are added as the test opens them."""

    has_fast_path = False  # it may start a call twice, and mocks count

    def __init__(self) -> None:
        self._classes: dict[type, None] = {}
        self._files: list[Path] = []
        super().__init__({})
        self.learn(batteries)

    def learn(self, source: type | ModuleType) -> None:
        """Register the replicated classes of a module, or one class together with the others in its module."""
        if source in self._classes:
            return
        module = source if isinstance(source, ModuleType) else sys.modules.get(source.__module__)
        own = [] if isinstance(source, ModuleType) else [class_info(source)]
        found = [*class_infos_in(getattr(module, "__dict__", {})).values(), *own]
        classes = self._classes | dict.fromkeys(info.cls for info in found)
        warnings = _validate(getattr(module, "__name__", ""), *found)
        self._classes = classes
        for problem in warnings:
            warn(problem, stacklevel=1)
        infos = class_infos_in({str(number): cls for number, cls in enumerate(classes)})
        files = {info.names.get("__file__") or "" for info in infos.values() if not info.is_battery}
        self._files = sorted(Path(file) for file in files if Path(file).is_file())
        self.active.replace_classes(infos, [file.read_bytes() for file in self._files])

    def find_mistakes(self) -> list[str]:
        """Return what `quorate check` is sure is wrong in the files of the classes."""
        return list(dict.fromkeys(one.located() for file in self._files for one in _mistakes_in(file)))

    def _raised(self, error: Exception, index: int, has_types: bool, state_format: int) -> bytes:
        answer = LocalAnswer(super()._raised(error, index, has_types, state_format))
        answer.error = error
        return answer

    def find_differences(self, steps: list[Step]) -> list[str]:
        """Replay steps to find non-determinism, unless all classes are batteries."""
        return (
            []
            if all(info.is_battery for info in self.active.class_infos.values())
            else find_differences(self.active.class_infos, steps, self.authority)
        )

    def allow_patches(self) -> None:
        """Accept changes made to classes since the last call, such as a test's monkeypatches."""
        if self.active.registry is not None:
            self.active.registry.class_values.accept_changes()


@contextmanager
def _like_a_replica() -> Iterator[None]:
    """Let a call change the process as at a replica, and undo that for the test."""
    try:
        with environment(is_portable=True):
            yield
    finally:
        PATCHES.remove()


def _accept_frozen_times() -> None:
    """Store freezegun's subclasses of `date` and `datetime` like the real ones. It gives them to the whole program."""
    if (api := sys.modules.get("freezegun.api")) is not None:
        FORMS[api.FakeDate], FORMS[api.FakeDatetime] = FORMS[api.real_date], FORMS[api.real_datetime]


class _Replica:
    """The state and clock shared by all clients of a `LocalCluster`."""

    def __init__(self, time: int, seed: int, settings: Settings) -> None:
        members = tuple(Member("localhost", port, key.public_key.hex()) for port, key in enumerate(_KEYS, 1))
        self.configuration: Final = ClusterConfiguration("0" * 32, "0" * 32, "objects", members, (), settings)
        self.service: Final = _Service()
        self.grants: Final[dict[bytes, Grant]] = {}
        self.service.authority = Authority(settings.multi_party, self.grants.get)
        with_settings(settings, self.service)
        self.service.on_timer_failure = lambda title, error: self._failures.append((title, error))
        self.time = time
        self.state_format = STATE_FORMAT
        self.waiting: Final[set[asyncio.Event]] = set()
        """Events of waiting tasks, set whenever the state may have changed."""
        self._seed: Final = seed
        self.sequence_number = 0
        self.steps: Final[list[Step]] = []
        self._failures: Final[list[tuple[str, Exception]]] = []
        self._repeated: Final[dict[Callable[[], object], tuple[int, int]]] = {}
        """The clients' periodic background actions, each with its next time and its period."""

    def ask(self, client: bytes, operation: bytes, only_reads: bool) -> bytes:
        """Execute an operation as *client*, and return the encoded answer."""
        check_operation(self.configuration, operation)
        self.service.allow_patches()
        context = Context(client, 0, b"", 0, state_format=self.state_format, is_administrator=True)
        with _like_a_replica():
            answer = self.service.query(operation, context) if only_reads else None
            if answer is None:
                answer = self.service.execute(operation, context := self._next_context(client))
        self._record(operation, context)
        if limit_result(answer, limit := self.service.reply_bytes_max) is None:
            raise OperationFailed(f"the result is above reply_bytes_max of {limit}: return less")
        return answer

    def receipt_for(self, client: bytes, operation: bytes, answer: bytes) -> Receipt:
        """Sign the operation that was ordered last."""
        number, request = self.sequence_number, encode(Request(client, 1, self.sequence_number, (operation,)))
        asked, replied = digests_of(request, answer)
        said = statement(self.configuration.voting_domain(), asked, number, self.time, replied)
        signatures = tuple(Signed(replica, key.sign(said)) for replica, key in enumerate(_KEYS))
        return Receipt(self.configuration, Claim(request, answer, number, self.time, signatures))

    def _record(self, operation: bytes | None, context: Context) -> None:
        if len(self.steps) < _REPLAYED_MAX:
            self.steps.append(Step(operation, context))

    def _next_context(self, client: bytes) -> Context:
        for event in self.waiting:
            event.set()
        self.sequence_number += 1
        seed = sha256(b"%d %d" % (self._seed, self.sequence_number)).digest()
        context = Context(client, self.time, seed, self.sequence_number, state_format=self.state_format)
        return context._replace(is_administrator=client == _ADMINISTRATOR)

    def monotonic(self) -> float:
        """The clock in seconds."""
        return self.time / 1e6

    def repeat(self, seconds: float, action: Callable[[], object]) -> Callable[[], object]:
        """Call *action* whenever the clock has moved by *seconds*, until the returned function is called."""
        period = max(1, round(seconds * 1e6))
        self._repeated[action] = self.time + period, period
        return lambda: self._repeated.pop(action, None)

    def after(self, seconds: float | None) -> float:
        """Return the clock's value *seconds* from now, or infinity for None."""
        return math.inf if seconds is None else self.time + round(seconds * 1e6)

    def step(self, end: float) -> bool:
        """Advance to the next timer or periodic action, and run it.

        Returns False if none is due by *end*. The clock is then at *end*, if that is finite.
        """
        timer = self.service.next_deadline()
        due = min([math.inf if timer is None else timer, *(due for due, _ in self._repeated.values())])
        if min(due, end) < math.inf:
            self.time = max(self.time, int(min(due, end)))
        if due > end or due == math.inf:
            return False
        if due == timer:
            self._tick()
        else:
            action = next(action for action, (time, _) in self._repeated.items() if time == due)
            period = self._repeated[action][1]
            self._repeated[action] = self.time + period, period
            action()
        return True

    def _tick(self) -> None:
        self.service.allow_patches()
        with _like_a_replica():
            self.service.tick(context := self._next_context(b""))
        self._record(None, context)
        failures, self._failures[:] = self._failures[:], []
        for title, error in failures:
            failure = TimerFailed(f"the timer {title} raised {type(error).__name__}: {error}")
            raise failure.with_traceback(error.__traceback__) from error  # so that a debugger stops in the method


def _endless() -> RuntimeError:
    return RuntimeError(f"the clock has stopped for timers {_STOPS_MAX:,} times: move it less far, or wait less long")


class LocalCluster(Client):
    """An in-process cluster for tests. It is a `Client`, so application code and type checkers take it for one, and
    its objects work with `quorate.aio`. The pytest fixture `quorate_cluster` provides a new one for each test.

    Opening a class serves it and the other replicated classes of its module. *served* adds more classes or modules. The
    clock starts at *now*, which needs a time zone, and moves with `advance`. A watch or a blocking call advances it
    instead of sleeping. *seed* seeds `quorate.random()`. Use the cluster from one thread.

    Calls and results have the size limits of a cluster of four replicas. *settings* changes them, with the names of
    `cluster.toml`: `settings={"reply_bytes_max": 32 << 20}`.

    Example: `alice = LocalCluster().open(Account, "alice")`
    """

    def __init__(
        self,
        *served: type | ModuleType,
        now: datetime = _START,
        seed: int = 0,
        settings: Mapping[str, Any] | None = None,
    ) -> None:
        if not isinstance(now, datetime) or now.utcoffset() is None:
            raise ValueError("the time needs a time zone: datetime(2030, 1, 1, tzinfo=UTC)")
        self.clock: Final = _Replica((now - _BEGINNING) // _MICROSECOND, seed, Settings(**settings or {}))
        """The simulated clock for blocking calls."""
        _accept_frozen_times()
        self._key = _ADMINISTRATOR
        self._is_closed = False
        for source in served:
            self.clock.service.learn(source)

    @property
    def now(self) -> datetime:
        """The agreed time, as `quorate.now()` gives it."""
        return _BEGINNING + self.clock.time * _MICROSECOND

    def advance(self, span: float | timedelta) -> None:
        """Advance the clock by *span*, in seconds or as a `timedelta`. Due timers run in order, each at its own time.

        Raises `TimerFailed` if a timer raises, and ValueError if *span* is negative or leads beyond the year 9999.

        Example: `cluster.advance(timedelta(days=1))`
        """
        seconds = span.total_seconds() if isinstance(span, timedelta) else span
        if not 0 <= seconds < (datetime.max.replace(tzinfo=UTC) - self.now).total_seconds():
            raise ValueError(f"the clock moves forward, and not beyond the year 9999: it cannot advance by {span!r}")
        end = self.clock.after(seconds)
        if all(self.clock.step(end) for _ in range(_STOPS_MAX)):
            raise _endless()

    @property
    def caller(self) -> str:
        """The value of `quorate.caller()` in this client's calls."""
        return self._key.hex()

    def client(self, name: str, *, owner: str | None = None) -> Self:
        """Return another client of the same cluster, with a `caller` derived from *name*. *owner* assigns its key to an
        organisation, for `quorate.caller_owner()`.

        Example: `cluster.client("bob").open(Auction, "vase").bid(5)`
        """
        other = copy(self)
        other._key, other._is_closed = sha256(name.encode()).digest(), False
        if owner is not None:
            self.clock.grants[other._key] = Grant(other._key, name, owner=owner)
        return other

    def open(self, cls: type[_Class], name: str, *, timeout: float | None = INVOKE_SECONDS) -> _Class:
        """Return a proxy for the object *name*, like `Client.open`. Raises ConfigurationError if replicas would refuse
        the class."""
        self.clock.service.learn(get_origin(cls) or cls)
        return super().open(cls, name, timeout=timeout)

    def names(
        self,
        cls: type[Any],
        after: str | None = None,
        count: int | None = None,
        *,
        timeout: float | None = INVOKE_SECONDS,
    ) -> list[str]:
        """List the stored objects of a class, like `Client.names`."""
        self.clock.service.learn(get_origin(cls) or cls)
        return super().names(cls, after, count, timeout=timeout)

    def show(
        self, opened: object, *, field: str | None = None, cursor: str | None = None, limit: int = PAGE_DEFAULT
    ) -> dict[str, Any]:
        """Return an object's stored state, with the keys `fields`, `containers`, `timers` and `has_all_timers`.

        The arguments and result are those of `quorate objects show --json`, but values keep their Python types. Raises
        LookupError if the object is not stored.

        Example: `assert cluster.show(alice)["fields"] == {"balance": 5}`
        """
        return dict(self.together(call_on(opened, SHOW, field, cursor, limit))[0])

    def find_nondeterminism(self) -> list[str]:
        """Replay the first 2,000 calls on a separate state, execute each call and timer twice, and describe the methods
        whose results or stored values differ. The pytest fixture does this after each test that passes.

        Example: `assert cluster.find_nondeterminism() == []`"""
        return self.clock.service.find_differences(self.clock.steps)

    @property
    def fingerprint(self) -> str:
        """What `quorate.verify_receipt` needs for this cluster's receipts. Its keys are public, so they prove nothing.

        Example: `quorate.verify_receipt(receipt.to_bytes(), fingerprint=cluster.fingerprint)`
        """
        return fingerprint(self.clock.configuration)

    def with_receipt(self, call: Any, *, timeout: float | None = INVOKE_SECONDS) -> tuple[Any, Receipt]:
        """Execute *call*, and return its result and a signed receipt, like `Client.with_receipt`."""

        async def invoke(operation: bytes, timeout: float | None) -> tuple[bytes, Receipt]:
            answer = self.ask(operation, False)
            return answer, self.clock.receipt_for(self._key, operation, bytes(answer))

        return finish(receipted.perform(invoke, call, timeout), "with_receipt")  # type: ignore[no-any-return]

    @overload  # type: ignore[override]
    def watch(self, watched: Pending[_Result], *, timeout: float | None = None) -> LocalWatch[_Result]: ...
    @overload
    def watch(self, watched: _Class, *, timeout: float | None = None) -> LocalWatch[_Class]: ...
    def watch(self, watched: Any, *, timeout: float | None = None) -> LocalWatch[Any]:
        """Like `Client.watch`, for both `for` and `async for`.

        Waiting advances the clock until the result changes or *timeout* expires. A wait that could never end raises
        RuntimeError; under asyncio it waits for other tasks instead.
        """
        return LocalWatch(self, watched_call(watched), timeout)

    async def next_answer(self, operation: bytes, known: bytes | None) -> bytes:
        """Return the answer to an encoded read once it differs from *known*."""
        changed = asyncio.Event()
        self.clock.waiting.add(changed)
        try:
            while (answer := self.ask(operation, True)) == known:
                changed.clear()
                await changed.wait()
        finally:
            self.clock.waiting.remove(changed)
        return answer

    def inspect(self, replica_id: int, timeout: float = INSPECT_SECONDS) -> dict[str, object]:
        """Raise RequestRefused, as there are no replicas to ask."""
        raise RequestRefused("a LocalCluster has no replicas to inspect: start real ones with `quorate up`")

    def _submit(self, operation: bytes, only_reads: bool, timeout: float | None) -> bytes:
        if self._is_closed:
            raise RequestFailed("the client is closed")
        return self.clock.ask(self._key, operation, only_reads)

    async def ask_later(self, operation: bytes, only_reads: bool, timeout: float | None = INVOKE_SECONDS) -> bytes:
        """Like `ask`, but yield to other tasks first, as a real cluster's client would."""
        await asyncio.sleep(0)
        return self.ask(operation, only_reads)

    def close(self) -> None:
        """Close this client, so that its later calls raise RequestFailed. Other clients are unaffected."""
        self._is_closed = True

    def __del__(self) -> None:
        """There is no thread to stop."""


class LocalWatch(Generic[_Result]):
    """A sync and async iterator over a watched result, returned by `LocalCluster.watch`."""

    def __init__(self, cluster: LocalCluster, call: Pending[_Result], timeout: float | None) -> None:
        checked(timeout)
        self.timeout = timeout
        self._cluster, self._clock, self._calls = cluster, cluster.clock, (call,)
        self._operation, _ = written(self._calls)
        self._known: bytes | None = None
        self._changed_at = 0
        self._reads_the_clock = False
        """Whether the result depends on the time. If so it is polled, less often the longer it stays unchanged."""
        self._is_closed = False

    def __iter__(self) -> Self:
        return self

    def __aiter__(self) -> Self:
        return self

    def __next__(self) -> _Result:
        if self._is_closed:
            raise StopIteration
        end = self._clock.after(seconds_left(self.timeout))
        for _ in range(_STOPS_MAX):
            if self._has_changed():
                return self._result()
            if not self._step(end):
                raise RuntimeError("this would wait for ever: no timer is set, and no other client runs meanwhile")
        raise _endless()

    async def __anext__(self) -> _Result:
        end = self._clock.after(seconds_left(self.timeout))
        for _ in range(_STOPS_MAX):
            if self._is_closed:
                raise StopAsyncIteration
            if self._has_changed():
                return self._result()
            await self._let_something_happen(end)
        raise _endless()

    async def _let_something_happen(self, end: float) -> None:
        changed = asyncio.Event()
        self._clock.waiting.add(changed)
        try:
            for _ in range(_TURNS):
                await asyncio.sleep(0)
                if changed.is_set():
                    return
            if not self._step(end):
                await changed.wait()
        finally:
            self._clock.waiting.remove(changed)

    def _step(self, end: float) -> bool:
        now = self._clock.time
        if self._reads_the_clock and now < min(end, self._changed_at + _POLLED_MAX):
            self._clock.step(min(end, now + max(_SECOND, (now - self._changed_at) // 100)))
            return True
        if self._clock.step(end):
            return True
        if end < math.inf:
            raise WatchTimeout("no change was seen within the timeout; the watch goes on")
        return False

    def _has_changed(self) -> bool:
        before, answer = self._clock.sequence_number, self._cluster.ask(self._operation, True)
        self._reads_the_clock = self._clock.sequence_number != before  # such a read has to be ordered
        known, self._known = self._known, answer
        if answer != known:
            self._changed_at = self._clock.time
        return answer != known

    def _result(self) -> _Result:
        assert self._known is not None
        return results_of(self._calls, self._known)[0]  # type: ignore[no-any-return]

    def close(self) -> None:
        """End the watch."""
        self._is_closed = True

    async def aclose(self) -> None:
        """End the watch."""
        self.close()
