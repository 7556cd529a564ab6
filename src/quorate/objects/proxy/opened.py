"""What `cluster.open(Account, "alice")` returns: an `Account` whose methods run at the replicas.

It has the methods of the class, so type checkers and editors know them. It has no fields: these live at the replicas.
"""

from __future__ import annotations

import builtins
import inspect
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import cache, wraps
from types import FunctionType, MethodType
from typing import Any, Final, Generic, NamedTuple, NoReturn, ParamSpec, Protocol, TypeVar, cast, get_args, get_origin

import msgspec

from quorate.contract.idempotency_key import current_key
from quorate.errors import KeyReused, MethodFailed
from quorate.objects.containers.names import NAMES_MAX
from quorate.objects.coordination.deliveries import GIVE_BACK
from quorate.objects.coordination.lock_queues import TICKET, WAIT
from quorate.objects.declaration.builtin_methods import DELETE, EVERY, FIELDS, HIDDEN, NAMES, OF_SERVICE
from quorate.objects.declaration.classes import ClassInfo, class_info, with_their_fields
from quorate.objects.declaration.methods import Method
from quorate.objects.proxy.idempotency import key_for, with_key
from quorate.objects.proxy.stubs import Stub
from quorate.objects.validation.record_checks import limits_values
from quorate.objects.values import codec
from quorate.objects.values.descriptors import Unreadable
from quorate.objects.values.hints import classes_of, type_of
from quorate.objects.values.scopes import OpenScope, Scope
from quorate.objects.values.typed import UNHANDLED
from quorate.objects.wire.calls import (
    WITH_TYPES,
    Call,
    Raised,
    RaisedWithFrames,
    RaisedWithTypes,
    decode_answer,
    encode_plain,
)
from quorate.objects.wire.exceptions import read_exception
from quorate.objects.wire.tracebacks import LocalAnswer, format_frames

_Class = TypeVar("_Class")
_Parameters = ParamSpec("_Parameters")
_Result = TypeVar("_Result")
_Function = TypeVar("_Function", bound=Callable[..., Any])

_NAMES_PER_CALL: Final = 1000
_OPENED: Final = "__quorate_opened__"
_ASK_LATER: Final = "__quorate_ask_later__"
_WATCHED_AS: Final = "__quorate_watched_as__"
IN_CLIENT: Final = "__quorate_in_client__"
"""Name of the attribute that holds a method's `InClient`."""


class Cluster(Protocol):
    """The client interface used by proxies. A client may support only one of `ask` and `ask_later`."""

    def ask(self, operation: bytes, only_reads: bool) -> bytes:
        """Execute an operation, blocking."""

    async def ask_later(self, operation: bytes, only_reads: bool) -> bytes:
        """Execute an operation asynchronously."""


class InClient(NamedTuple):
    """The blocking and async client-side versions of a method (`quorate.batteries.blocking`). Both take (proxy,
    *arguments)."""

    blocking: Callable[..., Any]
    later: Callable[..., Awaitable[Any]]


class _Opened(NamedTuple):
    """The state of a proxy."""

    cluster: Cluster
    info: ClassInfo | None
    """The object's class, or None for calls of the service itself."""
    name: str
    scope: OpenScope

    def call(self, method: Method, arguments: tuple[Any, ...], named: dict[str, Any]) -> Pending[Any]:
        """Build an unsent call."""
        return Pending(self, method, method.write_arguments(method.bind(arguments, named), self.scope))


class Pending(Generic[_Result]):
    """A call that is not sent yet. `quorate.call` makes it, for `cluster.together`."""

    def __init__(self, opened: _Opened, method: Method, arguments: bytes) -> None:
        self.cluster: Final = opened.cluster
        self.info: Final = opened.info
        self.method: Final = method
        self._opened: Final = opened
        self._arguments: Final = arguments

    def _written(self) -> Call:
        assert self.info is not None
        return Call(self.info.full_name, self._opened.name, self.method.name, msgspec.Raw(self._arguments))

    def _result(self, written: msgspec.Raw) -> Any:
        info, result = self.info, self.method.read_result(written, self._opened.scope)
        if info is None or self.method.name != FIELDS:
            return result
        hidden = result.pop(HIDDEN, [])
        hidden += [name for name in info.fields if name not in result and name.startswith("_")]
        missing = [name for name in info.fields if name not in result and name not in hidden]
        if missing and (unknown := [name for name in result if name not in info.fields]):
            raise TypeError(
                f"{info.cls.__name__} has `{unknown[0]}` at the replicas, and no `{missing[0]}`: use their version"
            )
        fields = info.new_fields(missing) | result
        return _copy_without(info.cls, frozenset(hidden), fields) if hidden else info.make(fields)

    def _error(self, told: Raised | RaisedWithTypes) -> Exception:
        if isinstance(told, RaisedWithTypes):
            return read_exception(told.error, self._opened.scope, self.method.title)
        module = None if self.info is None else sys.modules.get(self.info.cls.__module__)
        found = getattr(module, told.kind, None) or getattr(builtins, told.kind, None)
        if isinstance(found, type) and issubclass(found, Exception):
            with suppress(TypeError):  # its __init__ takes something else
                return found(*told.arguments)
        return MethodFailed(f"{self.method.title} raised {told.kind}: {', '.join(map(str, told.arguments))}")


class _OfService(Pending[Any]):
    """A call of the service itself. Its values are plain, and it has the same encoding in every state format."""

    def _written(self) -> Call:
        arguments = codec.read(self._arguments, self._opened.scope)
        return Call("", "", self.method.name, msgspec.Raw(encode_plain(list(arguments.values()))))

    def _result(self, written: msgspec.Raw) -> Any:
        return msgspec.msgpack.decode(written)


class _WatchedAs(Pending[Any]):
    """A watched call that is sent as the method *other* (see `watched_as`)."""

    def __init__(self, call: Pending[Any], other: Method) -> None:
        super().__init__(call._opened, call.method, call._arguments)
        self._other: Final[Pending[Any]] = Pending(call._opened, other, call._arguments)

    def _written(self) -> Call:
        return self._other._written()

    def _result(self, written: msgspec.Raw) -> Any:
        return self._other._result(written)[0]


class AsStored(Pending[tuple[Any, Any]]):
    """A call that returns a pair: its result decoded without the client's classes, and with them."""

    def __init__(self, call: Pending[Any]) -> None:
        super().__init__(call._opened, call.method, call._arguments)

    def _result(self, written: msgspec.Raw) -> Any:
        return codec.read(written, Scope()), super()._result(written)


class WithTicket(Pending[Any]):
    """A call carrying a lock waiter's ticket (`objects.coordination.lock_queues`)."""

    def __init__(self, call: Pending[Any], ticket: int) -> None:
        scope = call._opened.scope
        arguments = codec.write_arguments(codec.read(call._arguments, scope) | {TICKET: ticket}, scope)
        super().__init__(call._opened, call.method, arguments)


def wait_call(opened: object, ticket: int, *, is_waiting: bool) -> Pending[bool]:
    """Build the call that joins or stays in a lock's wait queue, or leaves it if *is_waiting* is false."""
    return WithTicket(vars(opened)[_OPENED].call(WAIT, (is_waiting,), {}), ticket)


def give_back_call(opened: object, number: int) -> Pending[None]:
    """Build the call that puts the taken item with delivery *number* back into its queue."""
    return vars(opened)[_OPENED].call(GIVE_BACK, (number,), {})  # type: ignore[no-any-return]


def watched_as(name: str) -> Callable[[_Function], _Function]:
    """Decorator that redirects watches of a method to the method *name*.

    That method must return a tuple that starts with the decorated method's result. The watch yields only this first
    item, but does so whenever any item changes.
    """

    def mark(function: _Function) -> _Function:
        setattr(function, _WATCHED_AS, name)
        return function

    return mark


def cluster_of(opened: object) -> Cluster | None:
    """Return the client that opened an object, or None for a local instance."""
    inside = getattr(opened, "__dict__", {}).get(_OPENED)
    return inside.cluster if isinstance(inside, _Opened) else None


def method_of(method: Callable[..., Any]) -> Method:
    """Return the `Method` behind a proxy's method."""
    return method.__quorate_method__  # type: ignore[attr-defined,no-any-return]


def open_object(cls: type[_Class], name: str, cluster: Cluster) -> _Class:
    """Return a proxy for an object. The object need not exist: it starts with its defaults."""
    if not isinstance(name, str) or not name or "\0" in name:
        raise TypeError(
            f'the name of an object is text, not empty and without NUL: cluster.open({cls.__name__}, "alice")'
        )
    plain: type[Any] = get_origin(cls) or cls  # quorate.Queue[str] is a quorate.Queue
    remote, info, scope = _class_of(plain, get_args(cls))  # type: ignore[arg-type]
    opened: Any = object.__new__(remote)
    opened.__dict__[_OPENED] = _Opened(cluster, info, name, scope)
    return cast(_Class, opened)


def without_types(opened: _Class) -> _Class:
    """Reopen a proxy without type arguments, so that it accepts any values: `Dict[str, Job]` becomes `Dict`."""
    inside = vars(opened)[_OPENED]
    return cast(_Class, open_object(inside.info.cls, inside.name, inside.cluster))


def call_of_all(cls: type[Any], cluster: Cluster, name: str, call: str, arguments: tuple[Any, ...]) -> Pending[Any]:
    """Build a built-in call common to all classes (`objects.declaration.classes.EVERY`)."""
    info = class_info(get_origin(cls) or cls)
    return _Opened(cluster, info, name, info.scope).call(EVERY[call], arguments, {})


def calls_for_names(
    cls: type[Any], cluster: Cluster, names: list[str], after: str | None, count: int | None
) -> Iterator[Pending[list[str]]]:
    """Yield a call for each page of a listing of objects. The caller appends each call's result to *names*."""
    expected = 0
    while len(names) == expected and (count is None or expected < count):  # a short page is the last
        size = _NAMES_PER_CALL if count is None else min(count - expected, NAMES_MAX)
        yield call_of_all(cls, cluster, "", NAMES, (names[-1] if names else after, size))
        expected += size


def call_of_service(cluster: Cluster, name: str, arguments: tuple[Any, ...]) -> Pending[Any]:
    """Build a service-level call (`objects.declaration.classes.OF_SERVICE`)."""
    call = _Opened(cluster, None, "", OpenScope()).call(OF_SERVICE[name], arguments, {})
    return _OfService(call._opened, call.method, call._arguments)


def deletion(opened: Any) -> Pending[bool]:
    """The call that deletes an object that `cluster.open` returned."""
    inside = getattr(opened, "__dict__", {}).get(_OPENED)
    if not isinstance(inside, _Opened):
        raise TypeError("only an object that `cluster.open` returned can be deleted")
    return inside.call(EVERY[DELETE], (), {})


def call_on(opened: Any, method: Method, *arguments: Any) -> Pending[Any]:
    """Build an unsent call of a built-in *method* on an object that `cluster.open` returned."""
    inside = getattr(opened, "__dict__", {}).get(_OPENED)
    if not isinstance(inside, _Opened):
        raise TypeError("pass an object that `cluster.open` returned")
    return inside.call(method, arguments, {})


def watched_call(watched: Any) -> Pending[Any]:
    """Return the call that a watch repeats, given a call or an object from `cluster.open`."""
    if isinstance(watched, Pending):
        if not watched.method.only_reads:
            raise TypeError(f"{watched.method.title} may change something: watch a method with `@quorate.reads`")
        other = getattr(watched.method.function, _WATCHED_AS, None)
        return watched if other is None or watched.info is None else _WatchedAs(watched, watched.info.methods[other])
    inside = getattr(watched, "__dict__", {}).get(_OPENED)
    if not isinstance(inside, _Opened):
        raise TypeError("watch an object that `cluster.open` returned, or a call: `quorate.call(alice.total)`")
    if inside.info is not None and inside.info.containers:
        name = inside.info.cls.__name__
        raise TypeError(f"a {name} stores its entries one by one: watch one of its methods, as `quorate.call(it.size)`")
    return inside.call(EVERY[FIELDS], (), {})


def written(calls: tuple[Pending[Any], ...]) -> tuple[bytes, bool]:
    """Encode calls as one operation. Return it and whether it is read-only."""
    has_types = bool(calls) and calls[0].info is not None
    operation = encode_plain([WITH_TYPES] * has_types + [call._written() for call in calls])
    key = current_key.get() and key_for(call.method for call in calls)
    return with_key(operation, *key) if key else operation, all(call.method.only_reads for call in calls)


def results_of(calls: tuple[Pending[Any], ...], answer: bytes) -> list[Any]:
    """Decode the results of calls sent together. Raises the first failed call's exception."""
    told = decode_answer(answer)
    if isinstance(told, Raised | RaisedWithTypes):
        call = calls[min(told.index, len(calls) - 1)]
        error = call._error(told)
        if not isinstance(error, KeyReused):  # the earlier call may have changed something
            error.add_note(f"{call.method.title} raised it at the replicas. Nothing was changed.")
        if isinstance(answer, LocalAnswer):
            for name in ("__traceback__", "__cause__", "__context__", "__suppress_context__"):
                object.__setattr__(error, name, getattr(answer.error, name))
        elif isinstance(told, RaisedWithFrames) and told.frames:
            error.add_note(format_frames(told.frames))
        raise error
    return [call._result(value) for call, value in zip(calls, told.values, strict=True)]


def perform(calls: tuple[Pending[Any], ...], ask: Callable[[bytes, bool], bytes]) -> list[Any]:
    """Send calls as one operation, and return their results."""
    return results_of(calls, ask(*written(calls)))


async def perform_later(calls: tuple[Pending[Any], ...], ask: Callable[[bytes, bool], Awaitable[bytes]]) -> list[Any]:
    """Asynchronous version of `perform`."""
    return results_of(calls, await ask(*written(calls)))


def call(
    method: Callable[_Parameters, _Result], *arguments: _Parameters.args, **named: _Parameters.kwargs
) -> Pending[_Result]:
    """A call that is not sent yet, for `cluster.together`.

    Example: `cluster.together(quorate.call(alice.withdraw, 5), quorate.call(bob.deposit, 5))`"""
    opened = getattr(getattr(method, "__self__", None), "__dict__", {}).get(_OPENED)
    if not isinstance(opened, _Opened):
        raise TypeError("quorate.call and quorate.aio take a method of an object that `cluster.open` returned")
    if not hasattr(method, "__quorate_method__"):
        raise TypeError(f"{method.__name__} is no method that a client can send: call a public one")
    return opened.call(method_of(method), arguments, named)


def aio(method: Callable[_Parameters, _Result]) -> Callable[_Parameters, Awaitable[_Result]]:
    """Make a `def` method awaitable.

    Example: `balance = await quorate.aio(alice.deposit)(5)`"""
    in_client, opened = getattr(method, IN_CLIENT, None), getattr(method, "__self__", None)
    later = getattr(method, _ASK_LATER, None) if in_client is None else in_client.later
    if later is not None and cluster_of(opened) is not None:
        return MethodType(later, opened)

    async def refuse(*arguments: _Parameters.args, **named: _Parameters.kwargs) -> Any:
        call(method, *arguments, **named)  # raises the TypeError that says why

    return refuse


@cache
def _class_of(cls: type[Any], types: tuple[Any, ...]) -> tuple[type[Any], ClassInfo, OpenScope]:
    """Build the proxy class of *cls*. Return it with the class metadata and the scope for decoding results.

    Its methods and properties call the cluster, and its fields raise AttributeError. *types* are the type arguments,
    such as `str` in `quorate.Queue[str]`.
    """
    if any(map(limits_values, types)):
        raise TypeError(f"the limits in the type argument of {cls.__name__} cannot be enforced: give the plain type")
    info = class_info(cls)
    given = dict(zip(getattr(cls, "__parameters__", ()), map(type_of, types), strict=False))
    scope = OpenScope([*with_their_fields(classes_of(given.values())), *info.classes]) if given else info.scope
    methods = info.methods_with(given) if given else info.methods
    remote = {name: _remote(Stub(info.full_name, one, scope, is_generic=bool(given))) for name, one in methods.items()}
    names: dict[str, Any] = {
        name: property(function) if isinstance(getattr(cls, name), property) else function
        for name, function in remote.items()
        if not name.endswith("=")
    }
    names |= {name: property(_refuse_to_read(cls, name)) for name in info.fields}
    names |= {name: _refuse_class_value(cls, name) for name in info.unannotated}
    names |= {name: property(_refuse_to_run(cls, name)) for name in _other_descriptors(cls) if name not in names}
    if "__iter__" in remote:
        names["__iter__"] = wraps(remote["__iter__"])(lambda self: iter(remote["__iter__"](self)))
    names |= {"__repr__": _describe, "__str__": _describe, "__eq__": _is_the_same, "__hash__": _hash}
    names["__setattr__"] = _setter_of(cls, remote)
    return type(cls.__name__, (_Unannounced, cls), names), info, scope


def _copy_without(cls: type, hidden: frozenset[str], fields: dict[str, Any]) -> Any:
    """Build a watched copy on which the *hidden* fields raise AttributeError."""
    copy: Any = object.__new__(_class_without(cls, hidden))
    vars(copy).update(fields)
    return copy


@cache
def _class_without(cls: type, hidden: frozenset[str]) -> type:
    """Build a subclass, since an instance of *cls* would give the class's default for a field that it lacks."""
    remedy = "is hidden from watches: write a method that returns it"
    names: dict[str, Any] = {
        name: Unreadable(AttributeError, f"{cls.__name__}.{name} {remedy}", getattr(cls, name, None)) for name in hidden
    }
    names["__setattr__"] = object.__setattr__
    names["__reduce__"] = lambda self: (_copy_without, (cls, hidden, vars(self)))
    names["__repr__"] = lambda self: f"{cls.__name__}({', '.join(f'{key}={one!r}' for key, one in vars(self).items())})"
    if class_info(cls).is_dataclass:  # its own `==` would read the hidden fields
        names["__eq__"] = lambda self, other: type(other) is type(self) and vars(other) == vars(self)
    return type(cls.__name__, (_Unannounced, cls), names)


class _Unannounced:
    """Suppresses the user's `__init_subclass__` for Quorate's subclasses."""

    __slots__ = ()

    def __init_subclass__(cls) -> None:
        pass


def _remote(stub: Stub) -> Callable[..., Any]:
    method = stub.method

    async def ask_later(self: Any, /, *arguments: Any, **named: Any) -> Any:
        opened, encoded = self.__dict__[_OPENED], stub.write_arguments(arguments, named)
        answer = await opened.cluster.ask_later(stub.operation(opened.name, encoded), method.only_reads)
        result = stub.read_result(answer)
        return results_of((Pending(opened, method, encoded),), answer)[0] if result is UNHANDLED else result

    def ask(self: Any, /, *arguments: Any, **named: Any) -> Any:
        opened, encoded = self.__dict__[_OPENED], stub.write_arguments(arguments, named)
        answer = opened.cluster.ask(stub.operation(opened.name, encoded), method.only_reads)
        result = stub.read_result(answer)
        return results_of((Pending(opened, method, encoded),), answer)[0] if result is UNHANDLED else result

    remote: Any = ask_later if method.is_async else ask
    if (in_client := getattr(method.function, IN_CLIENT, None)) is not None:
        remote = lambda self, /, *arguments, **named: in_client.blocking(self, *arguments, **named)  # noqa: E731
        setattr(remote, IN_CLIENT, in_client)
    setattr(remote, _ASK_LATER, ask_later)
    remote.__name__, remote.__doc__ = method.name, method.function.__doc__
    remote.__wrapped__ = method.function  # for `help()` and `inspect.signature`
    remote.__quorate_method__ = method
    return cast(Callable[..., Any], remote)


def _refuse_to_read(cls: type, name: str) -> Callable[[Any], NoReturn]:
    def refuse(self: Any) -> NoReturn:
        raise AttributeError(f"{cls.__name__}.{name} lives at the replicas: write a method that returns it")

    return refuse


def _refuse_class_value(cls: type, name: str) -> Unreadable:
    """Only the replicas know whether a method has assigned an attribute that has no annotation."""
    remedy = f"write a method that returns it. For a constant, read `{cls.__name__}.{name}` from the class"
    return Unreadable(AttributeError, f"{cls.__name__}.{name} lives at the replicas: {remedy}", getattr(cls, name))


def _other_descriptors(cls: type) -> Iterator[str]:
    """The public methods that a decorator has turned into something that Quorate cannot call by name."""
    for name in dir(cls):
        made = type(inspect.getattr_static(cls, name, None))
        is_known = made in (FunctionType, property, staticmethod, classmethod) or made.__module__.startswith("quorate.")
        if name[0] != "_" and hasattr(made, "__get__") and not is_known:
            yield name


def _refuse_to_run(cls: type, name: str) -> Callable[[Any], NoReturn]:
    def refuse(self: Any) -> NoReturn:
        raise AttributeError(
            f"{cls.__name__}.{name} is no plain method or property, so it would run in the client, and not atomically: "
            "write a plain method that uses it"
        )

    return refuse


def _setter_of(cls: type, remote: dict[str, Callable[..., Any]]) -> Callable[[Any, str, Any], None]:
    def set_property(self: Any, name: str, value: Any) -> None:
        if f"{name}=" not in remote:
            raise AttributeError(f"{cls.__name__}.{name} lives at the replicas: write a method that changes it")
        remote[f"{name}="](self, value)

    return set_property


def _describe(self: Any) -> str:
    return f"<{type(self).__name__} {self.__dict__[_OPENED].name!r} in a cluster>"


def _is_the_same(self: Any, other: object) -> bool:
    """Whether two proxies have the same client, class and name."""
    found = getattr(other, "__dict__", {}).get(_OPENED)
    return isinstance(found, _Opened) and found[:3] == self.__dict__[_OPENED][:3]


def _hash(self: Any) -> int:
    return hash(self.__dict__[_OPENED][1:3])
