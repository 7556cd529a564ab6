"""Reruns argument constructors' checks for class versions from before state format 6, as a client may have skipped
them. Later versions use `objects.validation.constraints`.

Constructors are written for clients and may read the clock, which would make replicas or replays disagree. So a check
stops, and passes, at its first non-deterministic call.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable, Collection
from contextlib import suppress
from traceback import walk_stack
from typing import Any, Final

from quorate.objects.validation.record_checks import fails_on_its_own
from quorate.objects.values.instances import Layout
from quorate.objects.values.records import is_model

_DIFFER: Final = frozenset({
    *("time", "time_ns", "monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns", "localtime", "gmtime"),
    *("datetime.now", "datetime.utcnow", "datetime.today", "date.today"),
    *("urandom", "Random.random", "Random.getrandbits", "open", "stat", "lstat", "listdir", "scandir", "getaddrinfo"),
})  # fmt: skip
"""The built-in functions behind clocks, random numbers and files."""


class _WouldDiffer(BaseException):
    """Aborts a non-deterministic check. It is a `BaseException`, so that `except Exception` misses it."""

    __module__ = "quorate.objects.validation"  # replies contain it, so it must not follow the file


def validate(layout: Layout, made: Any, missing: Collection[str]) -> Any:
    """Run the constructor's checks and return the instance, which they may modify. *missing* names the fields that the
    client did not send."""
    check, results = layout.validate, [made]
    assert check is not None
    try:
        if is_model(layout.cls):
            _run_while_deterministic(lambda model: results.append(check(model, set(missing))), made)
        else:
            _run_while_deterministic(check, made)
    except AttributeError:
        raise fails_on_its_own(layout) from None
    except (ValueError, TypeError) as error:
        if isinstance(error, ValueError) and type(error).__module__.startswith("pydantic"):  # version-dependent text
            raise ValueError(f"an argument is no valid {layout.name}: make it with its constructor") from None
        error.add_note(f"replicas check a {layout.name} again: let its constructor accept what it has made itself")
        raise
    return results[-1]


def _run_while_deterministic(check: Callable[[Any], object], made: Any) -> None:
    before, was_collecting = sys.getprofile(), gc.isenabled()
    gc.disable()  # its callbacks and finalizers may read the clock, and at another moment at each replica
    with suppress(_WouldDiffer):
        sys.setprofile(_watch)
        try:
            check(made)
        finally:
            sys.setprofile(before if callable(before) else None)
            if was_collecting:
                gc.enable()


def _watch(frame: Any, event: str, function: Any) -> None:
    if event == "c_call" and getattr(function, "__qualname__", "") in _DIFFER and not _is_importing(frame):
        raise _WouldDiffer


def _is_importing(frame: Any) -> bool:
    """Whether *frame* is inside an import. Only a first import reads files, so those reads are ignored."""
    return any(one.f_code.co_filename.startswith("<frozen importlib") for one, _ in walk_stack(frame))
