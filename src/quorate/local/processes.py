"""Starts, watches and stops the child processes of `quorate up`."""

from __future__ import annotations

import asyncio
import signal
from asyncio.subprocess import DEVNULL, Process, create_subprocess_exec
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from quorate.host.own_command import own_command
from quorate.local.parent import environment_of_child

STOP_SECONDS: Final = 10.0
"""Grace period between SIGTERM and SIGKILL."""


class Child:
    """A `quorate` subprocess."""

    def __init__(self, name: str, process: Process) -> None:
        self.name = name
        self.process = process

    @property
    def pid(self) -> int:
        """The child's process id."""
        return self.process.pid

    @property
    def is_running(self) -> bool:
        """Whether no exit has been observed yet."""
        return self.process.returncode is None

    async def first_line(self) -> bytes:
        """Read a line of standard output. Return no bytes at EOF, or if the output is not a pipe."""
        return b"" if self.process.stdout is None else await self.process.stdout.readline()

    async def next_words(self) -> str:
        """Read the next chunk of standard output, or "" at EOF or without a pipe. A short write is not split."""
        return "" if self.process.stdout is None else (await self.process.stdout.read(1 << 16)).decode(errors="replace")

    def end(self) -> None:
        """Send SIGTERM."""
        _send(self, signal.SIGTERM)

    def how_it_ended(self) -> str:
        """Describe the exit code or the fatal signal."""
        code = self.process.returncode
        if code is None:
            return "runs"
        return f"killed by {signal.Signals(-code).name}" if code < 0 else f"exit code {code}"


class Children:
    """Child processes. They end with their parent, and `stop` waits for them."""

    def __init__(self) -> None:
        self._children: list[Child] = []
        self._watchers: set[asyncio.Task[None]] = set()
        self._is_stopping = False

    async def start(
        self,
        name: str,
        arguments: Sequence[str],
        when_ended: Callable[[Child], None],
        inside: Sequence[str] = (),
        errors: int | None = None,
        output: int = DEVNULL,
        cwd: Path | None = None,
    ) -> Child:
        """Run `quorate` with *arguments*, and call *when_ended* if it exits before `stop`.

        *inside* is a wrapper command that execs its arguments. *errors* and *output* are its stderr and stdout. The
        child gets its own session, so Ctrl-C reaches only this process, which then stops the children in order.
        """
        starting = create_subprocess_exec(
            *(*inside, *own_command(), *arguments),
            stdin=DEVNULL,
            stdout=output,  # errors and logs go to standard error, by default this process's own
            stderr=errors,
            cwd=cwd,
            env=environment_of_child(),
            start_new_session=True,
        )
        child = await self._adopt(name, starting)
        watcher = asyncio.create_task(self._watch(child, when_ended))
        self._watchers.add(watcher)
        watcher.add_done_callback(self._watchers.discard)
        return child

    async def _adopt(self, name: str, starting: Coroutine[Any, Any, Process]) -> Child:
        """Register a starting process even if the caller is cancelled, because `stop` must wait for it."""
        task = asyncio.create_task(starting)
        try:
            await asyncio.shield(task)
        finally:
            child = Child(name, await task)
            self._children.append(child)
        return child

    async def _watch(self, child: Child, when_ended: Callable[[Child], None]) -> None:
        await child.process.wait()
        if not self._is_stopping:
            when_ended(child)

    async def stop(self, first: Child | None = None) -> None:
        """Terminate *first* and wait for it, then the rest in reverse order. Kill any that outlast the grace period."""
        self._is_stopping = True
        if first is not None and first.is_running:
            _send(first, signal.SIGTERM)
            with suppress(TimeoutError):
                await asyncio.wait_for(first.process.wait(), STOP_SECONDS)
        running = [child for child in reversed(self._children) if child.is_running]
        for child in running:
            _send(child, signal.SIGTERM)
        waiting = [asyncio.create_task(child.process.wait()) for child in running]
        if waiting:
            await asyncio.wait(waiting, timeout=STOP_SECONDS)
        for child in running:
            if child.is_running:
                _send(child, signal.SIGKILL)
                await child.process.wait()


def _send(child: Child, number: signal.Signals) -> None:
    """Signal a child, which may have ended a moment ago."""
    try:
        child.process.send_signal(number)
    except ProcessLookupError:
        return
