"""A recursion limit for services. It is the same at all replicas.

Python ends calls that are nested too deep with a RecursionError. It counts all calls in progress, those of Quorate
and of the event loop too. Example: `json.loads` fails for lists in lists, at one replica when they are 990 deep, at
another when they are 970 deep. Then one replica has a result where the other has none, and their states differ.

From Python 3.12 on, calls inside C code, such as those of `json.loads`, have a limit of their own that cannot be set.
It is several thousands, and may differ between replicas. A service has to refuse such deep input itself.
From 3.13 on, a constructor takes one more frame after warm-up, so a restarted replica may have one frame more left.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, wraps
from typing import Any, Final, ParamSpec, TypeVar

_Parameters = ParamSpec("_Parameters")
_Result = TypeVar("_Result")

NESTED_CALLS: Final = 1000
"""Maximum call depth of a service. It equals Python's default limit, but excludes the caller's frames."""


@contextmanager
def equal_nesting() -> Iterator[None]:
    """Allow NESTED_CALLS further stack frames inside this block, whatever the current depth."""
    before = sys.getrecursionlimit()
    sys.setrecursionlimit(_present_depth() + NESTED_CALLS)
    try:
        yield
    finally:
        sys.setrecursionlimit(before)


def call_nested(function: Callable[..., _Result], /, *arguments: Any, **named: Any) -> _Result:
    """Call *function* with `NESTED_CALLS` further stack frames allowed, like `equal_nesting` but faster. Native code
    and Python reach a replicated method at different stack depths, so the limit is set again just before the call."""
    before = sys.getrecursionlimit()
    sys.setrecursionlimit(_present_depth() + NESTED_CALLS)
    try:
        return function(*arguments, **named)
    finally:
        sys.setrecursionlimit(before)


def with_equal_nesting(function: Callable[_Parameters, _Result]) -> Callable[_Parameters, _Result]:
    """Decorate a function that can run user code, so that it has the same recursion allowance at every replica
    (`call_nested`). A re-entrant call does not renew the allowance: endless recursion must still raise
    RecursionError."""
    is_running = False

    @wraps(function)
    def call(*arguments: _Parameters.args, **named: _Parameters.kwargs) -> _Result:
        nonlocal is_running
        if is_running:
            return function(*arguments, **named)
        is_running = True
        try:
            return call_nested(function, *arguments, **named)
        finally:
            is_running = False

    return call


def _present_depth() -> int:
    """Return the current recursion depth, including calls inside the interpreter. Python tells it only when it refuses
    a limit that is too low: "cannot set the recursion limit to 1 at the recursion depth 42: the limit is too low"."""
    try:
        sys.setrecursionlimit(1)
    except RecursionError as error:
        return _depth_in(error.args[0])
    return 1


@cache  # every call of a method gets here
def _depth_in(message: str) -> int:
    depth = message.rpartition("depth ")[2].partition(":")[0]
    return int(depth) if depth.isdigit() else 0
