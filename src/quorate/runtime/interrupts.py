"""Interrupts an operation, tick or query that exceeds `call_cpu_ms`, was skipped, or delays a shutdown.

The watchdog thread samples the running call, so a healthy call does no extra work. It gets no signal either, whose
handler would take stack frames from it (GUARD-5): each sample postpones a CPU timer, which expires only if a call keeps
the GIL from the thread, as a regular expression does. The timer's handler then takes the samples.

The replica then replaces its process (GUARD-8). If a call does not react, as in C code, the heartbeat of the samples
ends, and a native thread replaces the process in the middle of the turn.

A call that sleeps or blocks uses no CPU time, so each sample that finds it asleep counts for a part of the interval. A
paused machine takes no samples, and on an overloaded one the call is not asleep.

The samples also add up each key's operations and timers in a batch (STUCK-8). Those are not interrupted: the core ends
the batch after the running one.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
import traceback
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from types import FrameType
from typing import TYPE_CHECKING, ClassVar, Final, NamedTuple

import quorate
from quorate import native
from quorate.core import stuck
from quorate.core.context import Core
from quorate.core.guard import Interruption
from quorate.errors import ConfigurationError
from quorate.host import system
from quorate.messages.skips import NOWHERE, covers, share_of
from quorate.runtime.disk.attempts import Executing
from quorate.runtime.disk.skipped import Batch
from quorate.runtime.lifetime import STOP_SIGNALS, own_arguments
from quorate.runtime.logged_service import LOOK_SECONDS, Call, LoggedService, Present
from quorate.runtime.service_exits import Interrupted

if TYPE_CHECKING or native.is_used:
    from quorate_native import Watchdog

_OWN_CODE: Final = os.path.dirname(quorate.__file__) + os.sep
_PATCHES: Final = os.path.join(_OWN_CODE, "objects", "determinism", "agreed_values")
_LIBRARIES: Final = sys.stdlib_module_names | {"sortedcontainers"}
"""The packages in which Quorate's own services keep data."""
_SHORTEST_SECONDS: Final = 0.05
"""Minimum duration of an interrupted call. The native core looks for an interruption only after a slow batch."""
WAIT_FACTOR: Final = 10
"""A call may wait for so many times `call_cpu_ms`."""
_RETRY_SECONDS: Final = 0.005
"""Interval between attempts to end a call, which may be in Quorate's code or may catch the exception."""


class Clocks(NamedTuple):
    """The process's clocks at a sample, in seconds."""

    wall: float
    cpu: float
    used: float = 0.0
    """The time that counts towards `call_cpu_ms`."""

    def advanced(self, wall: float, cpu: float, waited_max: float) -> Clocks:
        """Return the clocks at the next sample. At most *waited_max* of the time since this one counts as waiting."""
        waited = min(wall - self.wall, waited_max)
        return Clocks(wall, cpu, self.used + max(cpu - self.cpu, waited / WAIT_FACTOR))


class _Sample(NamedTuple):
    """A running call, and the clocks when it was first seen."""

    call: Call | Present | None
    position: int
    wall: float
    used: float


class Interrupts:
    """Raises `Interrupted` in the calls of *service* that must end. `look` must be called every `interval` seconds."""

    is_stopping: ClassVar[bool] = False
    """Whether this process has received SIGINT or SIGTERM, which the event loop may not have seen yet."""

    def __init__(self, core: Core, service: LoggedService, attempts: Executing) -> None:
        self._core, self._service, self._attempts = core, service, attempts
        self._limit = core.settings.call_cpu_ms / 1000 or float("inf")
        self.interval: Final = min(LOOK_SECONDS, max(self._limit / 4, _SHORTEST_SECONDS))
        self._timer_seconds: Final = 4 * self.interval + 0.5
        self._clocks = Clocks(0.0, 0.0)
        self._sample = _Sample(None, NOWHERE, 0.0, 0.0)
        self._shares: Counter[bytes] = Counter()
        """The milliseconds that each key has used in `_shared_batch`."""
        self._shared_batch: Batch | None = None
        self._shared_until = 0.0
        self._watchdog: Watchdog | None = None

    def start(self, environment: Mapping[str, str] | None = None) -> None:
        """Install the signal handlers, after those of the event loop, which cannot act during a call. With the next
        process's *environment*, start the native watchdog too."""
        signal.signal(signal.SIGVTALRM, self._on_timer)
        for number in STOP_SIGNALS:
            signal.signal(number, partial(self._on_stop, signal.getsignal(number)))
        for number in (*STOP_SIGNALS, signal.SIGVTALRM):
            signal.siginterrupt(number, False)
        self.look()
        if environment is not None and native.is_used:
            limit, grace = min(self._limit, 1e9), self._timer_seconds + LOOK_SECONDS
            command = [os.fsencode(word) for word in own_arguments()]
            variables = [os.fsencode(f"{name}={value}") for name, value in environment.items()]
            file, cells = self._attempts.file, self._attempts.watchdog_cells
            self._watchdog = Watchdog(file, cells, int(limit * 1e6), int(grace * 1e6), command, variables)

    def stop(self) -> None:
        """Cancel the timer. Its signal is ignored from now on, as a timer would survive `exec`."""
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, signal.SIG_IGN)
        if self._watchdog is not None:
            self._watchdog.stop()

    def look(self) -> None:
        """Take a sample from the watchdog thread."""
        signal.setitimer(signal.ITIMER_VIRTUAL, self._timer_seconds, self.interval)
        is_asleep = self._service.present is not None and not system.is_main_thread_runnable()
        if self._take_sample(2 * self.interval if is_asleep else 0.0) is not None:
            signal.siginterrupt(signal.SIGVTALRM, True)  # only now, as a healthy call's C code may not expect EINTR
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGVTALRM)  # the call may be asleep

    def _on_stop(self, previous: object, number: int, frame: FrameType | None) -> None:
        Interrupts.is_stopping = True
        if callable(previous):
            previous(number, frame)

    def _on_timer(self, number: int, frame: FrameType | None) -> None:
        if (cause := self._take_sample()) is not None:
            signal.setitimer(signal.ITIMER_VIRTUAL, _RETRY_SECONDS, self.interval)
            if _is_in_user_code(frame):
                raise Interrupted(cause)

    def _take_sample(self, waited_max: float = 0.0) -> str | None:
        if (cause := self._why_to_end(waited_max)) is None:
            self._attempts.watchdog_cells[0] += 1
        return cause

    def _why_to_end(self, waited_max: float) -> str | None:
        """Return why the running call must end, or None. Whatever it returns after that is discarded."""
        call, sample = self._service.present, self._sample
        times = os.times()  # inside a method, the clocks of `time` give the agreed time
        clocks = self._clocks = self._clocks.advanced(times.elapsed, times.user + times.system, waited_max)
        now = _Sample(call, self._attempts.position[0], clocks.wall, clocks.used)
        self._charge_share(now)
        if call is None or call is not sample.call or now.position != sample.position:
            self._sample = now
            self._end_share(call)
            return None
        lasted = now.wall - sample.wall
        if lasted < _SHORTEST_SECONDS:
            return None
        cause = "the replica is stopping" if self.is_stopping and lasted >= LOOK_SECONDS / 2 else None
        used = now.used - sample.used
        is_late = used >= self._limit
        if not (isinstance(call, Call) and call.method == "query"):
            return self._interrupt_batch(call, now.position, cause, used)
        if is_late or cause is not None:
            self._service.interrupted = call
        return self._too_long if is_late else cause

    def _charge_share(self, now: _Sample) -> None:
        """STUCK-8: charge the time since the last sample to the key whose operation is running."""
        if (batch := self._attempts.present) != self._shared_batch or self._core.guard.interruption is not None:
            self._shared_batch, self._shares = batch, Counter()
        elif client := self._client_of(now.call):
            self._shares[client] += round(1000 * (now.used - self._shared_until))
        self._shared_until = now.used

    def _client_of(self, call: Call | Present | None) -> bytes:
        """The key of a running operation or timer. It is empty for any other call."""
        if isinstance(call, Call):
            return self._core.guard.timer_client if call.method == "tick" else b""
        return b"" if call is None else call[1].client

    def _end_share(self, call: Call | Present | None) -> None:
        """STUCK-8: if the key of a new operation has used up its share, end the batch after that operation."""
        core, batch = self._core, self._shared_batch
        if batch is None or not (client := self._client_of(call)):
            return
        position = share_of(client)
        is_late = self._shares[client] >= 1000 * self._limit * stuck.limit_factor(core, *batch, position)
        if is_late and stuck.is_share_limited(core, *batch, client):
            cause = (
                f"the calls of client {client.hex()[:8]} together exceeded call_cpu_ms of {core.settings.call_cpu_ms}"
            )
            interruption = Interruption(batch.sequence_number, position, cause, True)
            if self._service.present is call:  # the batch may have ended meanwhile
                core.guard.interruption = interruption

    def _interrupt_batch(self, call: Call | Present, position: int, cause: str | None, used: float) -> str | None:
        guard, batch = self._core.guard, self._attempts.present
        if batch is None or position == NOWHERE or guard.is_skipping or position in guard.dropped:
            return None  # a rollback repeats earlier batches, or this is neither an operation nor a tick
        known = guard.interruption
        if known is not None and known.sequence_number == batch.sequence_number and known.needs_restart:
            return known.cause
        with suppress(ConfigurationError):  # the core reports a damaged list
            if covers(self._attempts.is_skipped(*batch), position):
                cause = "an operator had it skipped while it ran"
        is_late = used >= self._limit * stuck.limit_factor(self._core, *batch, position)
        is_stuck = cause is None and is_late and stuck.is_limited(self._core, *batch, position)
        cause = self._too_long if is_stuck else cause
        if cause is None or self._service.present is not call or guard.position != position:
            return None
        guard.interruption = Interruption(batch.sequence_number, position, cause, is_stuck)
        return cause

    @property
    def _too_long(self) -> str:
        return f"it exceeded call_cpu_ms of {self._core.settings.call_cpu_ms}, or waited {WAIT_FACTOR} times as long"


def _is_in_user_code(frame: FrameType | None) -> bool:
    """Whether an exception may be raised in *frame*. In Quorate's code it could tear the checkpoint that the next
    process needs, and an import must end by itself. `_LIBRARIES` count as their caller, as does a patched `sleep`."""
    frames = [one for one, _ in traceback.walk_stack(frame) if not one.f_code.co_filename.startswith(_PATCHES)]
    packages = [str(one.f_globals.get("__name__")).partition(".")[0] for one in frames]
    callers = (one for one, package in zip(frames, packages, strict=True) if package not in _LIBRARIES)
    caller = next(callers, None)
    return caller is not None and not caller.f_code.co_filename.startswith(_OWN_CODE) and "importlib" not in packages
