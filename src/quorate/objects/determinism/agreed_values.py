"""Makes the standard library's clocks and `random` give the agreed values inside a method, and refuses entropy.
From state format 7 on, it also keeps a method's own code from its machine.

The patches belong to the process. Each call of a patched function checks whether it works for a method, and otherwise
runs the original.
"""

from __future__ import annotations

import gc
import io
import os
import random
import socket
import sys
import time
import uuid
import zoneinfo
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, tzinfo
from functools import partial
from itertools import islice
from threading import get_ident
from types import BuiltinFunctionType, FrameType, MethodType
from typing import Any, Final, NoReturn

from quorate.contract.nesting import call_nested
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
_TRANSPARENT: Final = ("quorate.objects.code.", "quorate.objects.determinism.")
"""The modules that stand between any caller and the standard library, and so tell nothing about the caller."""
_THIN: Final = frozenset(
    {"os", "posixpath", "genericpath", "pathlib", "glob", "shutil", "gzip", "configparser", "collections"}
)
"""Packages that use the machine on their caller's behalf. They have no caches, so a refusal is the same everywhere."""
_PORTABLE: Final = {"TZ": "UTC"} | dict.fromkeys(
    ("LANG", "LANGUAGE", "LC_ALL", "LC_COLLATE", "LC_CTYPE", "LC_MESSAGES", "LC_MONETARY", "LC_NUMERIC", "LC_TIME"),
    "C.UTF-8",
)
"""What libraries such as gettext find in `os.environ` during a call."""
_FILES: Final = "files: read them at the top of the module, or let the caller pass the data"
_ENVIRONMENT: Final = "the environment: keep the setting in a field, or let the caller pass it"
_PROCESS: Final = "its machine or process: let the caller pass the value"
_SLEEP: Final = "`sleep`, as all other calls would wait: set a timer with `quorate.call_later`"
_CLASSES: Final = [cls for cls in datetime.__mro__ if cls.__module__ == "datetime"]
"""The real `datetime` and `date`, even while freezegun replaces these names."""


def _package_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _is_exempt(frame: FrameType, of_collector: list[object]) -> bool:
    module = f"{frame.f_globals.get('__name__')}."
    return module.startswith(_EXEMPT) or frame.f_code.co_name == "__del__" or frame.f_code in of_collector


def _works_for_method(host: Any, frame: FrameType | None) -> bool:
    """Whether a method has caused the call in *frame*, and not the garbage collector or Quorate's signal handlers. All
    code of users is entered through `call_nested`, so only the frames that this has led to can be exempt."""
    if frame is None or _package_of(frame) in _WAITING:
        return False
    of_collector: list[object] = [getattr(callback, "__code__", None) for callback in gc.callbacks]
    if not host.guarded_packages:
        return _works_for_old_method(frame, of_collector)
    is_entered = is_exempt = False
    while frame is not None:
        if frame.f_code is call_nested.__code__:
            if is_exempt:
                return False
            is_entered = True
        elif not is_exempt:
            is_runtime = str(frame.f_globals.get("__name__")).startswith("quorate.runtime.")
            is_exempt = is_runtime or _is_exempt(frame, of_collector)
        frame = frame.f_back
    return is_entered


def _works_for_old_method(frame: FrameType | None, of_collector: list[object]) -> bool:
    """The rule for versions from before state format 7. It gives up at a frame of the batteries."""
    has_runner = False
    while frame is not None:
        if _is_exempt(frame, of_collector):
            return False
        module = f"{frame.f_globals.get('__name__')}."
        if module.startswith("quorate.") and not module.startswith(_TRANSPARENT):
            if not module.startswith(("quorate.objects.", "quorate.legacy.", "quorate.contract.nesting.")):
                break
            has_runner = True
        frame = frame.f_back
    return has_runner


def _is_guarded(host: Any, frame: FrameType | None) -> bool:
    return bool(host.guarded_packages) and _works_for_method(host, frame)


def _is_own_code(host: Any, frame: FrameType | None) -> bool:
    while frame is not None and _package_of(frame) not in host.guarded_packages:
        if _package_of(frame) not in _THIN and not str(frame.f_globals.get("__name__")).startswith(_TRANSPARENT):
            return False
        frame = frame.f_back
    return _works_for_method(host, frame)


def _wrap(
    agreed: Function, original: Function, applies: Callable[[Any, FrameType | None], bool] = _works_for_method
) -> Function:
    """Return a function that calls `agreed(original, ...)` for a method, and *original* for everybody else."""

    def call(*arguments: Any, **named: Any) -> Any:
        running = call_context._present
        if (
            running is not None
            and running.thread == get_ident()
            and getattr(running.host, "has_agreed_values", False)
            and applies(running.host, sys._getframe().f_back)
        ):
            return agreed(original, *arguments, **named)
        return original(*arguments, **named)

    return call


for_own_code: Final = partial(_wrap, applies=_is_own_code)
for_libraries_too: Final = partial(_wrap, applies=_is_guarded)
"""Like `_wrap`, but only in versions from state format 7 on."""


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
    return next(package for package in map(_package_of, _calling_frames()) if package not in ("random", "uuid"))


def running_host() -> Any:
    """The host of the running method."""
    running: Any = call_context.current_call_context()
    return running.host


def _generator() -> random.Random:
    return running_host().generator_of(_calling_package()) or call_context.random()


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
    if next(_calling_frames()).f_code is not uuid.uuid4.__code__ or not running_host().is_library(_calling_package()):
        _refuse()
    return _generator().randbytes(size)


def refuse(what: str, /, *_: object, **__: object) -> NoReturn:
    """Fail a method that uses its machine."""
    raise RuntimeError(f"a replicated method cannot use {what}")


def _open(original: Function, /, file: Any, *arguments: Any, **named: Any) -> Any:
    """Compiled libraries such as `zoneinfo` have no frame, so their calls seem to come from their caller."""
    if "open" in next(_calling_frames()).f_code.co_names and not str(file).startswith(zoneinfo.TZPATH):
        refuse(_FILES)
    return original(file, *arguments, **named)


def _getcwd(_: Function) -> str:
    """`relpath` asks for the current folder even if both paths are below it, so that it cancels out."""
    caller = next(islice(_calling_frames(), 1, None))  # that of `abspath`
    if caller.f_code is not os.path.relpath.__code__:
        refuse(_FILES)
    if any(
        os.path.normpath(caller.f_locals[name]).partition(os.sep)[0] in ("", os.pardir) for name in ("path", "start")
    ):
        refuse(_FILES)
    return os.sep


_OF_FILES: Final = ("open", "stat", "lstat", "access", "listdir", "scandir", "readlink", "mkdir", "unlink")
_GUARDS: Final[dict[tuple[object, str], Function]] = {
    (io, "open"): _open,
    (os, "getcwd"): _getcwd,
    **{(os, name): partial(refuse, _FILES) for name in (*_OF_FILES, "remove", "rename", "replace")},
    **{(os, name): partial(refuse, _PROCESS) for name in ("getpid", "getppid", "getuid", "uname", "cpu_count")},
    (socket, "gethostname"): partial(refuse, _PROCESS),
    **{(time, f"{of}_time{unit}"): partial(refuse, _PROCESS) for of in ("process", "thread") for unit in ("", "_ns")},
    (time, "sleep"): partial(refuse, _SLEEP),
}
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
    read = for_libraries_too(lambda get, self, name: _PORTABLE.get(name) or get(self, name), os._Environ.__getitem__)
    for name, method in ("__getitem__", read), ("__iter__", os._Environ.__iter__):
        yield AttributePatch(os._Environ, name, for_own_code(partial(refuse, _ENVIRONMENT), method))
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
            self._add(getattr(module, name, None), partial(_wrap, agreed))
        for (module, name), guard in _GUARDS.items():
            self._add(getattr(module, name, None), partial(for_own_code, guard))
        if self._module_count != len(sys.modules):  # the search takes milliseconds
            self._module_count = len(sys.modules)
            for bound in bound_builtins(*_CLASSES):
                if bound.__name__ in _CLASS_METHODS:
                    self._add(bound, partial(_wrap, partial(_call_bound, _CLASS_METHODS[bound.__name__])))
        self._toggle()

    def remove(self) -> None:
        """Remove the patches. Tests need that, since time-machine edits the same objects."""
        if self._are_applied:
            self._toggle()

    def _add(self, function: Any, wrap: Callable[[Function], Function]) -> None:
        if id(function) not in self._patched and type(function) in (BuiltinFunctionType, MethodType):  # not a mock
            self._patches.append(patch := FunctionPatch(function, wrap))
            self._patched.update((id(function), id(patch.original)))

    def _toggle(self) -> None:
        self._are_applied = not self._are_applied
        for patch in self._patches:
            patch.toggle()
        for functions in os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks, os.supports_effective_ids:
            functions.update(list(functions))  # a patch changes a function's hash


PATCHES: Final = _Patches()
