"""The API available inside a replicated method: agreed time, random numbers, the caller, other objects and timers."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from datetime import UTC, datetime, timedelta
from random import Random
from threading import get_ident
from typing import Any, Final, ParamSpec, Protocol, TypeVar, cast, get_origin
from uuid import UUID

import msgspec

from quorate import features
from quorate.core.ports import Context

_Class = TypeVar("_Class")
_Parameters = ParamSpec("_Parameters")

REFUSAL: Final = "__quorate_refusal__"
"""The attribute that marks an exception for `is_refusal`. It is never stored or sent."""
LOCAL_VALUES: Final = "__quorate_local_values__"
AGREED_ADDRESS: Final = " at 0x000000"
"""How the address in a default `repr` begins in a method. Six digits follow, which number the objects of the call."""
KEPT_ADDRESS: Final = (
    "a call cannot store or return the address in a default `repr`, as of a generator or a function: add the missing "
    "`()` or `list(...)`, or give the class a `__repr__`"
)
_BEGINNING: Final = datetime(1970, 1, 1, tzinfo=UTC)


class Host(Protocol):
    """The services that an executor provides to a running method."""

    def next_seed(self, context: Context) -> bytes:
        """Return a distinct random seed for each operation."""

    def token_floor(self) -> int:
        """Return the exclusive lower bound for new fencing tokens."""

    def open(self, cls: type, name: str) -> Any:
        """Open another object within the current operation."""

    def name_of(self, instance: object) -> str:
        """The name of an object."""

    def set_timer(self, due: int, period: int, method: Any, arguments: tuple[Any, ...], named: dict[str, Any]) -> int:
        """Schedule a method call for the agreed time *due* and each *period* after it. Return the timer's number."""

    def cancel_timer(self, number: int) -> bool:
        """Cancel a timer, and return whether it was pending."""


class _PretendedHost:
    def __init__(self, owner: str) -> None:
        self.owner_of = lambda client: owner
        self._objects: dict[tuple[type, str], Any] = {}
        self._timers: list[bool] = []

    def open(self, cls: type, name: str) -> Any:
        return self._objects.setdefault((cls, name), cls())

    def name_of(self, instance: object) -> str:
        return next((name for (_, name), one in self._objects.items() if one is instance), "")

    def set_timer(self, due: int, period: int, method: Any, arguments: tuple[Any, ...], named: dict[str, Any]) -> int:
        self._timers.append(True)
        return len(self._timers)

    def cancel_timer(self, number: int) -> bool:
        was_set = 0 < number <= len(self._timers) and self._timers[number - 1]
        if was_set:
            self._timers[number - 1] = False
        return was_set

    def next_seed(self, context: Context) -> bytes:
        return context.seed

    def token_floor(self) -> int:
        return 0


class Called(Protocol):
    """The running call, from a client or a timer."""

    @property
    def kind(self) -> str:
        """The name of the class."""

    @property
    def name(self) -> str:
        """The name of the object."""

    @property
    def method(self) -> str:
        """The name of the method."""


class CallContext(msgspec.Struct):
    """The execution environment of one operation."""

    context: Context
    host: Host
    generator: Random | None = None
    """The random generator, shared by the whole operation so that its sequence continues."""
    call: Called | None = None
    """The running call, for `objects.engine.output`."""
    has_output: bool = False
    thread: int = msgspec.field(default_factory=get_ident)

    def now(self) -> datetime:
        """The agreed time."""
        return _BEGINNING + timedelta(microseconds=self.context.time)

    def random(self) -> Random:
        """Return the operation's deterministic random generator."""
        if self.generator is None:
            self.generator = Random(self.host.next_seed(self.context))
        return self.generator

    def caller(self) -> str:
        """The public key of the client."""
        return self.context.client.hex()


_present: CallContext | None = None
_refusals: Final = [0]
"""Number of uses of this API outside a method. It is counted because the caller may catch the error."""


def set_call_context(call_context: CallContext | None) -> CallContext | None:
    """Install the current execution environment, and return the previous one for restoring."""
    global _present
    before, _present = _present, call_context
    return before


def current_call_context() -> CallContext | None:
    """Return the running method's execution environment, or None."""
    return _present


@contextmanager
def dry_run() -> Iterator[None]:
    """Discard what the block does to objects, timers and random numbers. The fast path aborts at any of that."""
    if (present := _present) is None:
        yield
        return
    generator, present.generator = present.generator, None
    try:
        with getattr(present.host, "dry_run", nullcontext)():
            yield
    finally:
        present.generator = generator


def hash_of(instance: object) -> int:
    """Return a deterministic hash of a replicated object. Python's default depends on the address, so sets of objects
    would be ordered differently at each replica."""
    hashes: dict[int, int] = {} if _present is None else getattr(_present.host, "hashes", {})
    return hashes.get(id(instance)) or object.__hash__(instance)


def reply_bytes_max() -> int | None:
    """Return the maximum result size, or None outside a cluster."""
    return None if _present is None else getattr(_present.host, "reply_bytes_max", None)


def time_offset() -> timedelta:
    """How far the agreed time was set back in total. `now() + time_offset()` is monotonic."""
    return timedelta(microseconds=0 if _present is None else getattr(_present.host, "time_offset", 0))


def has_feature(feature: int) -> bool:
    """Whether the current state format has a feature of `quorate.features`. Always true outside a cluster."""
    return _present is None or _present.context.state_format >= feature


def require_feature(feature: int, what: str) -> None:
    """Raise NotImplementedError unless the current state format has a feature."""
    if not has_feature(feature):
        raise NotImplementedError(f"{what} need format {feature} of the replicated state: run `quorate upgrade`")


def needs_call_context(make: Callable[[], object]) -> bool:
    """Call *make*, and return whether it used `now()`, `random()` or the like."""
    before, refusals = set_call_context(None), _refusals[0]
    try:
        make()
    except Exception:
        if _refusals[0] == refusals:
            raise
    finally:
        set_call_context(before)
    return _refusals[0] != refusals


def _ask(name: str) -> CallContext:
    if _present is None:
        _refusals[0] += 1
        raise RuntimeError(
            f"quorate.{name}() works inside a replicated method only; in a test, call the method inside "
            "`with quorate.pretend():`"
        )
    return _present


def now() -> datetime:
    """Return the current time as agreed by the replicas, in UTC. Raises RuntimeError outside a replicated method.

    Example: `self.ends = quorate.now() + timedelta(minutes=5)`
    """
    return _ask("now").now()


def random() -> Random:
    """Return a random generator that yields the same numbers at all replicas. Raises RuntimeError outside a replicated
    method.

    A client can predict and influence them. So use them to shuffle or to choose, and never for a secret or a lottery.

    Example: `winner = quorate.random().choice(self.names)`
    """
    return _ask("random").random()


def uuid() -> UUID:
    """Return a new version 4 UUID, which is the same at all replicas. Raises RuntimeError outside a replicated method.

    It comes from `quorate.random()`, so a client can predict it. Never use it as a secret.

    Example: `self.orders[quorate.uuid()] = order`
    """
    return UUID(int=_ask("uuid").random().getrandbits(128), version=4)


def local_values(cls: type[_Class]) -> type[_Class]:
    """Class decorator that lets calls of a replicated class use the machine: its clocks, entropy, files and process.

    They differ between replicas. If one of them reaches a field or a result, the cluster halts.
    """
    setattr(cls, LOCAL_VALUES, True)
    return cls


def caller() -> str:
    """Return the calling client's public key, in hex. `quorate client list` shows its name. Raises RuntimeError outside
    a replicated method."""
    return _ask("caller").caller()


def caller_owner() -> str:
    """Return the name of the calling client's organisation, which stays the same when keys are replaced. In a timer it
    is that of the client that set it.

    Raises PermissionError if the key has no organisation, and RuntimeError outside a replicated method.

    Example: `if quorate.caller_owner() != self.owner: raise PermissionError("not your account")`
    """
    call_context = _ask("caller_owner")
    owner_of = getattr(call_context.host, "owner_of", None)
    if owner_of is None or not (owner := owner_of(call_context.context.client)):
        error = PermissionError(
            "this key has no organisation: the administrators give it one with `quorate client assign`"
        )
        vars(error)[REFUSAL] = True
        raise error
    return str(owner)


def is_refusal(error: Exception) -> bool:
    """Whether Quorate has raised this inside a method, for a reason that an operator can remove."""
    return REFUSAL in vars(error)


def next_token(last: int) -> int:
    """Return the fencing token after *last*, inside a replicated method. It is `last + 1`, except after a restore from
    a backup: then it leaps beyond all tokens that the lost history can have given out.

    Example: `self.token = quorate.next_token(self.token)`
    """
    return max(last, 0 if _present is None else _present.host.token_floor()) + 1


def open_object(cls: type[_Class], name: str) -> _Class:
    """Open another object from inside a replicated method. Its methods and fields are used as in plain Python. All
    objects that one call changes are stored together, or none is.

    Example: `quorate.open_object(Account, "bob").deposit(amount)`
    """
    if not isinstance(name, str) or not name or "\0" in name:
        raise TypeError(
            f'the name of an object is text, not empty and without NUL: quorate.open_object({cls.__name__}, "alice")'
        )
    return cast(_Class, _ask("open_object").host.open(get_origin(cls) or cls, name))


def name_of(instance: object) -> str:
    """Return the name of a replicated object. Raises RuntimeError outside a replicated method.

    Example: `quorate.open_object(Ledger, "all").note(quorate.name_of(self), amount)`
    """
    return _ask("name_of").host.name_of(instance)


def call_at(
    when: datetime, method: Callable[_Parameters, Any], /, *arguments: _Parameters.args, **named: _Parameters.kwargs
) -> int:
    """Set a timer, inside a replicated method: the replicas call *method* exactly once, when the agreed time has
    reached *when*. It is a method of this object or of another one, and may be private. Returns the number of the
    timer, for `cancel_call`.

    Example: `quorate.call_at(self.ends, self._close)`"""
    if not isinstance(when, datetime) or when.utcoffset() is None:
        raise TypeError("the time of a timer is a datetime with a time zone, as `quorate.now()` gives it")
    due = (when - _BEGINNING) // timedelta(microseconds=1)
    return _ask("call_at").host.set_timer(due, 0, method, arguments, named)


def call_later(
    delay: float | timedelta,
    method: Callable[_Parameters, Any],
    /,
    *arguments: _Parameters.args,
    **named: _Parameters.kwargs,
) -> int:
    """Set a timer like `call_at`, but after *delay*, in seconds or as a `timedelta`. Returns the timer's number.

    Example: `self.timer = quorate.call_later(60, self._expire, order)`
    """
    span = delay if isinstance(delay, timedelta) else timedelta(seconds=delay)
    return call_at(_ask("call_later").now() + span, method, *arguments, **named)


def call_every(
    interval: float | timedelta,
    method: Callable[_Parameters, Any],
    /,
    *arguments: _Parameters.args,
    **named: _Parameters.kwargs,
) -> int:
    """Set a timer like `call_later` that repeats at each *interval* from now, until `cancel_call`. It does not drift,
    runs once after an outage, and goes on if *method* raises. Returns the timer's number.

    Example: `self.timer = quorate.call_every(timedelta(hours=1), self._settle)`
    """
    present = _ask("call_every")
    period = (interval if isinstance(interval, timedelta) else timedelta(seconds=interval)) // timedelta(microseconds=1)
    if period <= 0:
        raise ValueError("the interval of a repeating timer must be positive")
    require_feature(features.KEPT_TIMERS, "repeating timers")
    return present.host.set_timer(present.context.time + period, period, method, arguments, named)


def cancel_call(timer: int) -> bool:
    """Cancel a timer, inside a replicated method. Returns False if it has ended or was cancelled before.

    Example: `quorate.cancel_call(self.timer)`"""
    return _ask("cancel_call").host.cancel_timer(timer)


@contextmanager
def pretend(time: datetime | None = None, seed: int = 0, caller: str = "", owner: str = "") -> Iterator[None]:
    """For unit tests: let `now`, `random` and `caller` answer as they would at a replica. Other objects live as long as
    the block, and timers never run. *owner* is the result of `caller_owner`.

    Example: `with quorate.pretend(time=datetime(2030, 1, 1, tzinfo=UTC)): assert Account().is_closed()`"""
    present = datetime.now(UTC) if time is None else time
    if present.tzinfo is None:
        raise ValueError("the time needs a time zone: datetime(2030, 1, 1, tzinfo=UTC)")
    microseconds = (present - _BEGINNING) // timedelta(microseconds=1)
    context = Context(bytes.fromhex(caller), microseconds, b"%d" % seed, 0)
    before = set_call_context(CallContext(context, _PretendedHost(owner)))
    try:
        yield
    finally:
        set_call_context(before)
