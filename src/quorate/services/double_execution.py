"""Finds non-determinism in replicated classes by executing each call twice, on equal states.

A test's calls are replayed after it has ended, in a forked process, so that its mocks and counters see each call once.
The two executions are compared with each other and not with the original, since the test's patches may be gone.
"""

from __future__ import annotations

import gc
import logging
import os
import signal
import socket
import subprocess
import sys
import warnings
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from io import StringIO
from multiprocessing import Pipe
from typing import Any, Final, NamedTuple, NoReturn, TypeVar
from unittest.mock import patch

from quorate.contract.authority import Authority
from quorate.core.ports import Context
from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.determinism.environment import set_portable
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.naming import Fields, Target, targets_of
from quorate.objects.engine.service import ObjectsService
from quorate.objects.rows import ChangedRows
from quorate.objects.storage.timers import Timer

_Result = TypeVar("_Result")
_STEP_SECONDS_MAX: Final = 60


class Step(NamedTuple):
    """A recorded operation, or a tick if `operation` is None."""

    operation: bytes | None
    context: Context


def find_differences(
    infos: dict[str, ClassInfo], steps: Iterable[Step], authority: Authority | None = None
) -> list[str]:
    """Replay *steps* from an empty state. Returns the first difference of each method."""
    reader, writer = Pipe(duplex=False)
    with reader, writer, warnings.catch_warnings(action="ignore"):  # Python warns of a fork if there are threads
        if not (child := os.fork()):
            try:
                writer.send(_replay(infos, steps, authority or Authority()))
            finally:
                os._exit(0)
        try:
            writer.close()
            return list(reader.recv())
        except EOFError:
            return ["a call crashed or did not return when it was executed again"]
        finally:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)


def _replay(infos: dict[str, ClassInfo], steps: Iterable[Step], authority: Authority) -> list[str]:
    _isolate()
    set_portable(True)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    service = _Twice(infos, authority)
    for operation, context in steps:
        signal.setitimer(signal.ITIMER_REAL, _STEP_SECONDS_MAX)
        with suppress(Exception, SystemExit):  # as at a replica (GUARD-1)
            if operation is None:
                service.tick(context)
            else:
                service.slow_path(operation, context)
    return list(service.differences.values())


class _Twice(ObjectsService):
    """A service that runs each operation and timer twice, first as a dry run, and records any differences."""

    has_fast_path = False

    def __init__(self, infos: dict[str, ClassInfo], authority: Authority) -> None:
        super().__init__(infos)
        self.authority = authority
        self.differences: Final[dict[tuple[tuple[str, str], ...], str]] = {}
        self._is_dry = False
        self._written: dict[bytes, Any] = {}
        self._replaced: dict[bytes, Any] = {}
        """Original rows of the keys that either execution has written."""
        self._seed: bytes | None = None

    def _execute(self, operation: bytes, context: Context) -> bytes:
        return self._compare(targets_of(operation), partial(super()._execute, operation, context))

    def fire(self, registry: ClassRegistry, number: int, timer: Timer, context: Context) -> None:
        target = Target(timer.kind, timer.name, timer.method)
        self._compare([target], partial(super().fire, registry, number, timer, context))

    def write(self, rows: ChangedRows) -> None:
        self._written |= {key: row for key, row in rows.changed.items() if row != self.table.get(key)}
        self._replaced = {key: self.table.get(key) for key in self._written} | self._replaced
        if not self._is_dry:
            super().write(rows)

    def next_seed(self, context: Context) -> bytes:
        """Return the same seed for both executions."""
        self._seed = self._seed or super().next_seed(context)
        return self._seed

    def _compare(self, calls: list[Target], run: Callable[[], _Result]) -> _Result:
        self._seed, self._written, self._replaced, self._is_dry = None, {}, {}, True
        try:
            dry_result = run()
        finally:
            dry_rows, self._written, self._is_dry = self._written, {}, False
        result, methods = run(), tuple((call.kind, call.method) for call in calls)
        if (result, self._written) != (dry_result, dry_rows) and methods not in self.differences:
            title = " with ".join(call.title(shows_data=True) for call in calls)
            self.differences[methods] = f"{title} {self._describe(calls, dry_rows)} when it was executed twice"
        return result

    def _describe(self, calls: list[Target], dry_rows: dict[bytes, Any]) -> str:
        fields = Fields([*self._replaced, *(call.key for call in calls)], self.table.get)
        first, second = (
            {(name, key, value or row) for key, row in rows.items() for name, value, _ in fields.split(key, row)}
            for rows in (self._replaced | dry_rows, self._replaced | self._written)
        )
        names = sorted({name for name, _, _ in first ^ second})
        return f"stored different values in {', '.join(names)}" if names else "gave different results"


def _refuse(*_: object, **__: object) -> NoReturn:
    raise PermissionError("a replayed method may not connect or start a process")


def _isolate() -> None:
    """Disable output, debuggers, connections and subprocesses, since the test's mocks may no longer be in place."""
    gc.freeze()  # the finalizers of the parent's objects must not run here
    logging.disable()
    sys.stdout = sys.stderr = StringIO()
    sys.breakpointhook = lambda *_, **__: None
    patch.object(socket.socket, "connect", _refuse).start()
    patch.object(subprocess.Popen, "__init__", _refuse).start()
