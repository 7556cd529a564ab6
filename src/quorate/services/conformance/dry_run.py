"""Executes made-up calls of replicated classes in a child process, with limits of CPU time and memory."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from quorate.host import system
from quorate.objects.wire.calls import Returned, decode_answer
from quorate.services.conformance.plan import Plan, Step, new_service

CPU_SECONDS: Final = 5
WALL_SECONDS: Final = 60
MEMORY_MIB: Final = 512
_OUT_OF_MEMORY: Final = 71
_LIMITS: Final = {
    _OUT_OF_MEMORY: f"{MEMORY_MIB} MiB of memory",
    -signal.SIGPROF: f"{CPU_SECONDS} seconds of CPU time",
    -signal.SIGALRM: f"{WALL_SECONDS} seconds",
}
"""Describes the limit that the child exceeded, by its exit code. The time limits use fatal signals, since no handler
runs during a loop in C."""


class DryRun(NamedTuple):
    """The outcome of a dry run."""

    returned: list[bool]
    """For each call that ended, whether it did so without an exception."""
    exceeded: str | None
    """The limit exceeded by the first unfinished call."""


def dry_run(module: str, operations: Sequence[bytes]) -> DryRun:
    """Execute operations until one exceeds a limit. Other failures are left to the conformance kit to report."""
    plan = msgspec.msgpack.encode(Plan(module, list(map(Step, operations)), 16))
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
    command = [sys.executable, "-m", __name__]
    child = subprocess.run(
        command, env=environment, input=plan, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, check=False
    )
    return DryRun(list(map(bool, child.stdout)), _LIMITS.get(child.returncode))


def _main() -> None:
    output = os.dup(1)
    os.dup2(2, 1)  # methods may print
    plan = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=Plan)
    service = new_service(plan.service)
    system.limit_memory_growth(MEMORY_MIB << 20)
    for step, context in zip(plan.steps, plan.contexts(), strict=False):
        signal.setitimer(signal.ITIMER_PROF, CPU_SECONDS)
        signal.alarm(WALL_SECONDS)
        try:
            if (deadline := service.next_deadline()) is not None and deadline <= context.time:
                service.tick(context)
            answer = decode_answer(service.execute(step.operation, context))
        except MemoryError:
            os._exit(_OUT_OF_MEMORY)
        os.write(output, bytes([isinstance(answer, Returned)]))
    os._exit(0)  # the timers are still running


if __name__ == "__main__":
    _main()
