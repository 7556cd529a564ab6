"""Marks the exceptions that come from reading or migrating data of an earlier version.

Such an exception ends the whole call, whoever catches it. A `KeyError` of a migration would otherwise pass for a
missing entry, which the method then overwrites. A note on the exception tells the caller.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, ParamSpec, TypeVar

from quorate.errors import IndexNotReady

_Parameters = ParamSpec("_Parameters")
_Result = TypeVar("_Result")
OUTDATED: Final = "__quorate_outdated__"
"""The attribute that marks an exception. It is never stored or sent."""
_NOTE: Final = "What an earlier version has stored could not be brought up to date. It is kept: correct the class."

_failures: Final[list[Exception | None]] = []
"""A stack with one item per running call: the first exception passed to `fail_call`, or None."""


def mark_outdated(error: Exception) -> None:
    """Mark an exception as raised while reading or migrating stored data."""
    if OUTDATED not in vars(error):
        vars(error)[OUTDATED] = True
        error.add_note(_NOTE)


def fail_call(error: Exception) -> None:
    """Mark *error* as caused by data of an older version, and make the current call fail even if it is caught."""
    mark_outdated(error)
    if _failures and _failures[-1] is None:
        _failures[-1] = error


def index_not_ready(why: str) -> IndexNotReady:
    """Return the error for a call that needs an index too early. The call fails even if it catches it."""
    error = IndexNotReady(why)
    vars(error)[OUTDATED] = True  # without the note that asks for a corrected class
    fail_call(error)
    return error


def as_one_call(
    run: Callable[_Parameters, _Result], /, *args: _Parameters.args, **kwargs: _Parameters.kwargs
) -> _Result:
    """Return the result of *run*, or raise the first error passed to `fail_call` meanwhile."""
    _failures.append(None)
    try:
        result = run(*args, **kwargs)
    except Exception as error:
        if _failures[-1] is None or isinstance(error, MemoryError):  # a MemoryError is local to this replica
            raise
    finally:
        failure = _failures.pop()
    if failure is not None:
        raise failure
    return result


def is_outdated(error: BaseException) -> bool:
    """Whether the exception, or one in its `__context__` chain, was marked by `mark_outdated`."""
    seen: set[int] = set()
    cause: BaseException | None = error
    while cause is not None and id(cause) not in seen:
        if OUTDATED in vars(cause):
            return True
        seen.add(id(cause))
        cause = cause.__context__
    return False
