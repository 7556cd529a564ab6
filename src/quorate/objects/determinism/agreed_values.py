"""Makes the standard library's clocks and `random` give the agreed values inside a method, and refuses entropy.

The patches belong to the process. Each call of a patched function checks whether it works for a method, and otherwise
runs the original.
"""

from __future__ import annotations

import gc
import os
import random
import sys
import time
import uuid
from collections.abc import Iterator
from datetime import UTC, datetime, tzinfo
from functools import partial
from threading import get_ident
from types import BuiltinFunctionType, FrameType, MethodType
from typing import Any, Final, NoReturn

from quorate.objects import call_context
from quorate.objects.determinism import interception
from quorate.objects.determinism.interception import AttributePatch, Function, FunctionPatch, bound_builtins
from quorate.objects.validation import repetition

_EXEMPT: Final = (
    *("importlib.", "_frozen_importlib.", "logging.", "tempfile.", "weakref.", "bdb."),
    *("quorate.objects.code.versions.", "quorate.legacy.validation."),
)
"""Modules whose work, with all that they call, sees the machine's values. It depends on caches and log levels, which
differ between replicas, so it must neither fail a call nor use up a random number."""
_WAITING: Final = frozenset(
    {"threading", "queue", "subprocess", "selectors", "socket", "asyncio", "concurrent", "multiprocessing"}
)
"""Packages that see the machine's values themselves. Their timeouts would never end by a clock that stands still."""
_RUNNERS: Final = ("quorate.objects.", "quorate.legacy.", "quorate.contract.nesting.")
"""The modules that call users' code."""
_TRANSPARENT: Final = ("quorate.objects.code.", "quorate.objects.determinism.")
"""The modules that stand between any caller and the standard library, and so tell nothing about the caller."""
_CLASSES: Final = [cls for cls in datetime.__mro__ if cls.__module__ == "datetime"]
"""The real `datetime` and `date`, even while freezegun replaces these names."""


def _works_for_method(frame: FrameType | None) -> bool:
    """Whether a method has caused the call in *frame*, and not the garbage collector or Quorate's signal handlers."""
    if frame is None or str(frame.f_globals.get("__name__")).partition(".")[0] in _WAITING:
        return False
    has_runner, of_collector = False, [getattr(callback, "__code__", None) for callback in gc.callbacks]
    while frame is not None:
        module = f"{frame.f_globals.get('__name__')}."
        if module.startswith(_EXEMPT) or frame.f_code.co_name == "__del__" or frame.f_code in of_collector:
            return False
        if module.startswith("quorate.") and not module.startswith(_TRANSPARENT):
            if not module.startswith(_RUNNERS):
                break
            has_runner = True
        frame = frame.f_back
    return has_runner


def _wrap(agreed: Function, original: Function) -> Function:
    """Return a function that calls `agreed(original, ...)` for a method, and *original* for everybody else."""

    def call(*arguments: Any, **named: Any) -> Any:
        running = call_context._present
        if (
            running is not None
            and running.thread == get_ident()
            and getattr(running.host, "has_agreed_values", False)
            and _works_for_method(sys._getframe().f_back)
        ):
            return agreed(original, *arguments, **named)
        return original(*arguments, **named)

    return call


def _microseconds(*, is_monotonic: bool = False) -> int:
    running: Any = call_context.current_call_context()
    return int(running.context.time + (running.host.time_offset if is_monotonic else 0))


def _seconds(*_: object, is_monotonic: bool = False) -> float:
    return _microseconds(is_monotonic=is_monotonic) / 10**6


def _nanoseconds(*_: object, is_monotonic: bool = False) -> int:
    return _microseconds(is_monotonic=is_monotonic) * 1000


def _convert(original: Function, seconds: float | None = None) -> Any:
    return original(_seconds() if seconds is None else seconds)


def _now(_: Function, cls: type[datetime], tz: tzinfo | None = None) -> datetime:
    seconds, microseconds = divmod(_microseconds(), 10**6)
    return cls.fromtimestamp(seconds, tz).replace(microsecond=microseconds)


def _calling_frames() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        if frame.f_globals.get("__name__") not in (__name__, interception.__name__):
            yield frame
        frame = frame.f_back


def _calling_package() -> str:
    """The top-level package that has called `random` or `uuid`."""
    packages = (str(frame.f_globals.get("__name__")).partition(".")[0] for frame in _calling_frames())
    return next(package for package in packages if package not in ("random", "uuid"))


def _host() -> Any:
    running: Any = call_context.current_call_context()
    return running.host


def _generator() -> random.Random:
    return _host().generator_of(_calling_package()) or call_context.random()


def _draw(name: str, _: Function, /, *arguments: Any, **named: Any) -> Any:
    return getattr(_generator(), name)(*arguments, **named)


def _seed(original: Function, generator: random.Random, a: Any = None, version: int = 2) -> None:
    original(generator, _generator().getrandbits(256) if a is None else a, version)


def _refuse(*_: object, **__: object) -> NoReturn:
    raise RuntimeError(
        "a replicated method cannot draw entropy, as `uuid4` and `secrets` do: use `quorate.uuid()` for an id, and let "
        "the caller pass a secret"
    )


def _urandom(_: Function, size: int, /) -> bytes:
    """A library's `uuid4` is agreed, as tracers make their ids with it. Refusing it would fail the call only at
    replicas that have the tracer turned on. Other entropy may be for a key, which must never be predictable."""
    if (stand_in := repetition.running.entropy) is not None:
        return stand_in.randbytes(size)
    if next(_calling_frames()).f_code is not uuid.uuid4.__code__ or not _host().is_library(_calling_package()):
        _refuse()
    return _generator().randbytes(size)


_FUNCTIONS: Final[dict[tuple[object, str], Function]] = {
    **{(time, name): _seconds for name in ("time", "clock_gettime")},
    **{(time, name): _nanoseconds for name in ("time_ns", "clock_gettime_ns")},
    **{(time, name): partial(_seconds, is_monotonic=True) for name in ("monotonic", "perf_counter")},
    **{(time, name): partial(_nanoseconds, is_monotonic=True) for name in ("monotonic_ns", "perf_counter_ns")},
    **{(time, name): _convert for name in ("gmtime", "localtime", "ctime")},
    (time, "asctime"): lambda original, moment=None: original(moment or time.localtime()),
    (time, "strftime"): lambda original, form, moment=None: original(form, moment or time.localtime()),
    **{(random, name): partial(_draw, name) for name in random.__all__ if name.islower()},
    (os, "urandom"): _urandom,
    **dict.fromkeys([(os, "getrandom"), (uuid, "_generate_time_safe")], _refuse),
}
_CLASS_METHODS: Final[dict[str, Function]] = {
    "now": _now,
    "utcnow": lambda original, cls: _now(original, cls, UTC).replace(tzinfo=None),
    "today": lambda _, cls: cls.fromtimestamp(_seconds()),
}


def _call_bound(agreed: Function, original: Any, /, *arguments: Any, **named: Any) -> Any:
    return agreed(original, original.__self__, *arguments, **named)


def _attribute_patches() -> Iterator[AttributePatch]:
    yield AttributePatch(random.Random, "seed", _wrap(_seed, random.Random.seed))
    for cls in _CLASSES:
        for name in _CLASS_METHODS.keys() & vars(cls):
            yield AttributePatch(cls, name, classmethod(_wrap(_CLASS_METHODS[name], _bind_late(vars(cls)[name]))))


def _bind_late(descriptor: Any) -> Function:
    """`legacy.validation` sees the call of a built-in class method, but not that of its descriptor."""
    return lambda cls, /, *arguments, **named: descriptor.__get__(None, cls)(*arguments, **named)


class _Patches:
    """All patches of the process."""

    def __init__(self) -> None:
        self._patches: Final[list[AttributePatch | FunctionPatch]] = [*_attribute_patches()]
        self._patched: Final[set[int]] = set()
        """Ids of the functions that have a patch or belong to one."""
        self._module_count = 0
        self._are_applied = False

    def apply(self) -> None:
        """Apply the patches, unless they are applied."""
        if self._are_applied:
            return
        interception.check_interpreter()
        for (module, name), agreed in _FUNCTIONS.items():
            self._add(getattr(module, name, None), agreed)
        if self._module_count != len(sys.modules):  # the search takes milliseconds
            self._module_count = len(sys.modules)
            for bound in bound_builtins(*_CLASSES):
                if bound.__name__ in _CLASS_METHODS:
                    self._add(bound, partial(_call_bound, _CLASS_METHODS[bound.__name__]))
        self._toggle()

    def remove(self) -> None:
        """Remove the patches. Tests need that, since time-machine edits the same objects."""
        if self._are_applied:
            self._toggle()

    def _add(self, function: Any, agreed: Function) -> None:
        if id(function) not in self._patched and type(function) in (BuiltinFunctionType, MethodType):  # not a mock
            self._patches.append(patch := FunctionPatch(function, partial(_wrap, agreed)))
            self._patched.update((id(function), id(patch.original)))

    def _toggle(self) -> None:
        self._are_applied = not self._are_applied
        for patch in self._patches:
            patch.toggle()


PATCHES: Final = _Patches()
