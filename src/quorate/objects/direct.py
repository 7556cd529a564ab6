"""What the native extension needs in order to call a method without `objects.execution`.

It does so for one call of one object whose fields and arguments are all `int`, `str` or `bytes`. If anything unusual
happens it drops what it has done, and Python executes the operation.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, NoReturn

from quorate.nesting import call_nested
from quorate.objects.calls import Call
from quorate.objects.checks.class_values import ClassValues
from quorate.objects.checks.decimal_context import note_context
from quorate.objects.format_2.classes import OF_SERVICE
from quorate.objects.served import Served
from quorate.objects.stored import StoredClass
from quorate.objects.values.hints import SIMPLE, are_simple


class Plan(NamedTuple):
    """How to call one method."""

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
    """The `surroundings.Host` of a direct call. A method that needs more than a token is left to Python."""

    def __init__(self, token_floor: Callable[[], int]) -> None:
        self.token_floor: Final = token_floor
        self.was_needed = False

    def leave(self, *_: Any, **__: Any) -> NoReturn:
        """Abandon the direct call, so that Python executes it."""
        self.was_needed = True
        raise _NeedsPython

    next_seed = open = name_of = set_timer = cancel_timer = leave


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
    context = note_context()
    try:
        return call_nested(function, *arguments)
    finally:
        watched.refuse_changes(context)
