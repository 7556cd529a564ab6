"""Methods of replicated classes: binding, checking and encoding arguments, and calling."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine, Iterable, Iterator, MappingView, Sequence
from copy import deepcopy
from functools import cached_property, partial
from itertools import takewhile
from typing import Any, Final, NoReturn, cast, get_type_hints

import msgspec

from quorate import features
from quorate.contract.nesting import call_nested
from quorate.objects.call_context import has_feature
from quorate.objects.values import codec
from quorate.objects.values.annotations import with_default
from quorate.objects.values.hints import ANY, Given, Strictly, Type, TypeMismatch, bounds_in, type_of
from quorate.objects.values.large_results import filler_for, is_long
from quorate.objects.values.records import as_declared
from quorate.objects.values.scopes import Scope

READS: Final = "__quorate_reads__"
"""The attribute with which `@quorate.reads` marks a function."""
CLIENT_PARAMETER: Final = "__quorate_client_parameter__"
"""The function attribute that names a parameter that only clients handle, such as `wait`."""

BY_POSITION: Final = "*"
"""Pseudo-argument with the number of positional arguments, which a method's decorator can observe."""
_TEXT: Final = frozenset({str})
_read_list: Final = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


def served_parameters(function: Callable[..., Any]) -> list[inspect.Parameter]:
    """Return the parameters of a method that replicas accept: all but `self` and its `CLIENT_PARAMETER`."""
    marked = inspect.unwrap(function, stop=lambda one: hasattr(one, CLIENT_PARAMETER))
    hidden = getattr(marked, CLIENT_PARAMETER, None)
    return [one for one in inspect.signature(function).parameters.values() if one.name != hidden][1:]


class Method:
    """A replicated class's method that clients or timers can call. *given* binds the class's type variables."""

    def __init__(
        self,
        owner: type,
        name: str,
        function: Callable[..., Any],
        given: Given | None = None,
        *,
        only_reads: bool = False,
    ) -> None:
        self.owner: Final = owner
        self.name: Final = name
        self.title: Final = f"{owner.__name__}.{name}"
        function = as_declared(function)
        self.function: Final = function
        self.only_reads: Final[bool] = getattr(function, READS, only_reads)
        self.is_async: Final = inspect.iscoroutinefunction(function)
        parameters = served_parameters(function)
        if any(one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD) for one in parameters):
            raise TypeError(f"{self.title} takes any number of arguments; give it one list or dict instead")
        hints = get_type_hints(function, include_extras=True)
        self.hints: Final = hints
        self.types: Final[dict[str, Type]] = {one.name: type_of(hints.get(one.name, Any), given) for one in parameters}
        """The parameter types by name, in order."""
        self._names: Final = tuple(self.types)
        self.returns: Final = type_of(hints.get("return", Any), given)
        self.defaults: Final = {one.name: one.default for one in parameters if one.default is not one.empty}
        self.annotations: Final = {
            name: with_default(hints.get(name, Any), self.defaults.get(name)) for name in self.types
        }
        """The whole annotation of each parameter, with its constraints."""
        self.keywords: Final = tuple(one.name for one in parameters if one.kind is one.KEYWORD_ONLY)
        self.is_decorated: Final = hasattr(function, "__wrapped__") and function.__module__ != "quorate.batteries"
        self._given: Final = given or {}
        self._mutable_defaults: Final = [name for name, value in self.defaults.items() if codec.may_change(value)]
        """Parameters whose default is copied for each call, as changes to it would not be stored. Sentinels keep their
        identity."""

    @cached_property
    def bounded_types(self) -> dict[str, Type]:
        """Like `types`, with each type variable's bound in its place, as state format 7 has it."""
        if not (bounds := bounds_in(self.hints.values())):
            return self.types
        return {name: type_of(self.hints.get(name, Any), {**bounds, **self._given}) for name in self.types}

    def bind(self, arguments: Sequence[Any], named: dict[str, Any]) -> dict[str, Any]:
        """Map a call's arguments to parameter names. Raises TypeError if the method does not take them."""
        if len(arguments) > len(self.types):
            raise TypeError(f"{self.title}: Extra positional arguments provided")
        bound = dict(zip(self.types, arguments, strict=False))
        if named:
            for name in (name for name in named if name in bound):
                raise TypeError(f"{self.title}: Argument {name!r} given by name and position")
            bound |= named
        return bound | {BY_POSITION: len(arguments)} if self.is_decorated else bound

    def check(self, bound: Any) -> None:
        """Raise TypeError if the method does not take these arguments."""
        if type(bound) is not dict or not _TEXT.issuperset(map(type, bound)):
            raise TypeError(f"{self.title}: its arguments have no names")
        if type(bound.get(BY_POSITION)) is int:
            bound = {name: value for name, value in bound.items() if name != BY_POSITION}
        for name, value in bound.items():
            declared = self.types.get(name)
            if declared is None:
                raise TypeError(f"{self.title}: Unexpected keyword argument {name!r}")
            if type(value) not in declared.exact and not (value is None and self.defaults.get(name, ...) is None):
                try:
                    declared.check(value)
                except TypeMismatch as mismatch:
                    raise TypeError(f"{self.title}: {mismatch.at(name)}") from None
        if len(bound) < len(self.types):
            for name in (name for name in self.types if name not in bound and name not in self.defaults):
                raise TypeError(f"{self.title}: Missing required argument {name!r}")

    def write_arguments(self, bound: dict[str, Any], scope: Scope) -> bytes:
        """Encode bound arguments. Raises TypeError if they cannot be serialized or do not fit the method."""
        try:
            written = codec.write_arguments(bound, scope)
        except TypeError as error:
            raise TypeError(f"{self.title}: {error}") from None
        self.check(bound)
        return written

    def read_arguments_format_2(self, written: msgspec.Raw, signatures: Sequence[Sequence[str]]) -> dict[str, Any]:
        """Decode positional arguments into a dict by name. Their number selects the client's signature from
        *signatures*, which is newest first."""
        try:
            parts = _read_list(written)
            names, *others = [names for names in signatures if len(names) == len(parts)] or [list(self.types)]
            if others:
                raise TypeError(f"{self.title} had its parameters in another order: give the client a newer Quorate")
            bound = {
                name: self.types.get(name, ANY).read_format_2(one) for name, one in zip(names, parts, strict=False)
            }
        except (msgspec.DecodeError, ValueError, RecursionError, OverflowError):
            raise TypeError(f"{self.title}: its arguments cannot be read") from None
        if len(parts) > len(names):
            raise TypeError(f"{self.title}: Extra positional arguments provided")
        return bound

    def run(self, target: Any, bound: dict[str, Any]) -> Any:
        """Call the method of *target* with checked arguments."""
        if self._mutable_defaults:
            missing = [name for name in self._mutable_defaults if name not in bound]
            bound = bound | {name: call_nested(deepcopy, self.defaults[name]) for name in missing}
        if self.is_decorated and BY_POSITION in bound:
            values, named = self._as_given(dict(bound))
        elif not self.keywords and tuple(bound) == self._names:
            values, named = bound, {}
        else:
            values = {name: bound[name] if name in bound else self.defaults[name] for name in self.types}
            named = {name: values.pop(name) for name in self.keywords}
        result = call_nested(self.function, target, *values.values(), **named)
        if self.is_async:
            return call_nested(finish, result, self.title)
        return call_nested(list, result) if self.name == "__iter__" and isinstance(result, Iterator) else result

    def _as_given(self, named: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
        """Split arguments into positional and keyword ones, as the caller passed them. The caller may have another
        version, with another order."""
        names = list(self.types)[: max(0, named.pop(BY_POSITION))]
        positional = takewhile(lambda name: name in named and name not in self.keywords, names)
        return {name: named.pop(name) for name in positional}, named

    def write_result(self, result: Any, write: Callable[[Any], bytes] = codec.write) -> bytes:
        """Encode a result. Raises TypeError if it cannot be serialized."""
        if is_long(result) and (filler := filler_for(result, write)):
            return filler
        try:
            return call_nested(write, result)
        except (TypeError, OverflowError) as error:
            if isinstance(result, MappingView) and has_feature(features.RETURNED_VIEWS):
                return self.write_result(call_nested(list, cast(Iterable[Any], result)), write)
            name = type(result).__name__
            raise TypeError(
                f"{self.title} returned a {name}, which cannot travel: return plain data ({error})"
            ) from None

    def read_result(self, written: msgspec.Raw, scope: Scope) -> Any:
        """Decode the method's result. For a generic class such as `Queue[Job]` it is converted to the type argument, as
        it may have been stored without types, or by a program whose `Job` is in another module.
        """
        is_battery = self.owner.__module__ == "quorate.batteries"
        read = partial(codec.read_answer, scope=scope)
        result, unfit = read(written) if self._given else read(written, is_as_declared=self.returns.fits)
        if self._given:
            result = self.returns.adapt(result, strictly=Strictly.BY_NAME)
            unfit = unfit and read(codec.write(result))[1]
        try:
            if is_battery and self._given:  # other results are unchecked, as in Python
                self.returns.check(result)
        except TypeMismatch as mismatch:
            raise TypeError(f"{mismatch.at(self.title + '()')}: open the object with the types that it holds") from None
        if unfit:  # `==` and `isinstance` would miss its stand-in
            raise TypeError(f"the call was executed, but its `{unfit}` does not fit the class here: use its version")
        return result

    def refuse_change(self) -> NoReturn:
        """Raise TypeError for a `@quorate.reads` method that modified its object."""
        raise TypeError(f"{self.title} changes the object: take `@quorate.reads` away from it")


def finish(running: Coroutine[Any, Any, Any], title: str) -> Any:
    """Run an `async def` method to its end. It may await other methods, and nothing else."""
    try:
        running.send(None)
    except StopIteration as end:
        return end.value
    running.close()
    raise RuntimeError(f"{title} waits for something else than a method of its own object")
