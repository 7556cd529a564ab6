"""GUARD-1: converts a service's `SystemExit`, `asyncio.CancelledError` and the like to an `Exception`.

Otherwise they would escape the core and stop every replica at the same operation. A native panic is not converted,
because it must reach `runtime.crashes`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import ParamSpec, TypeVar

from quorate.contract.error_origin import raising_module
from quorate.contract.hooks import ServiceWrapper
from quorate.core.guard import CallInterrupted
from quorate.core.ports import Service
from quorate.errors import QuorateError
from quorate.runtime.crashes import is_panic

P = ParamSpec("P")
R = TypeVar("R")


class ServiceExit(QuorateError):
    """A service raised a `BaseException` that is not an `Exception`."""


class Interrupted(BaseException):
    """Raised in a call that must end (`runtime.interrupts`). It is local to this replica, and never a result."""


def raise_as_exception(error: BaseException) -> None:
    """Convert a service *error* that is not an `Exception` into ServiceExit, or an interrupt into `LocalFailure`."""
    if isinstance(error, Interrupted):
        raise CallInterrupted(str(error)) from None
    if not isinstance(error, Exception) and not is_panic(error):
        raise ServiceExit(f"{type(error).__name__}: {error}".removesuffix(": ")) from error


def _is_ctrl_c(error: BaseException) -> bool:
    """Whether *error* is a `KeyboardInterrupt` caused by SIGINT, rather than raised by the service."""
    return isinstance(error, KeyboardInterrupt) and raising_module(error) in (None, "asyncio.runners")


class WithoutExits(ServiceWrapper):
    """A service wrapper that converts `SystemExit` and the like to ServiceExit, in every method and hook that the core
    calls. Ctrl-C passes through, because a restore uses this class directly. A replica uses the subclass
    `LoggedService`."""

    def __init__(self, inner: Service) -> None:
        super().__init__(inner)
        guard, hooks = self._guard, self.hooks
        self.execute = guard("execute", inner.execute)
        self.query = guard("query", inner.query)
        self.only_reads = guard("only_reads", inner.only_reads)
        self.tick = guard("tick", inner.tick)
        self.next_deadline = guard("next_deadline", inner.next_deadline)
        self.checkpoint = guard("checkpoint", inner.checkpoint)
        self.digest = guard("digest", inner.digest)
        self.revert = guard("revert", inner.revert)
        self.release = guard("release", inner.release)
        self.fetch = guard("fetch", inner.fetch)
        self.install = guard("install", inner.install)
        self.hooks = replace(
            hooks,
            only_reads_in=hooks.only_reads_in and guard("only_reads_in", hooks.only_reads_in),
            runs_on_full_disk=hooks.runs_on_full_disk and guard("runs_on_full_disk", hooks.runs_on_full_disk),
            fit_to_disks=hooks.fit_to_disks and guard("fit_to_disks", hooks.fit_to_disks),
            skip_tick=hooks.skip_tick and guard("tick", hooks.skip_tick),
            methods_of=hooks.methods_of and guard("methods_of", hooks.methods_of),
            time_set_back=hooks.time_set_back and guard("time_set_back", hooks.time_set_back),
            reader_added=hooks.reader_added and guard("reader_added", hooks.reader_added),
            state_was_repaired=hooks.state_was_repaired and guard("install", hooks.state_was_repaired),
        )

    def _guard(self, name: str, method: Callable[P, R]) -> Callable[P, R]:
        def call(*arguments: P.args, **named: P.kwargs) -> R:
            try:
                return method(*arguments, **named)
            except BaseException as error:
                if not _is_ctrl_c(error):
                    raise_as_exception(error)
                raise

        return call
