"""Graceful cancellation on Ctrl-C, SIGTERM and SIGHUP, so that cleanup always runs."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Coroutine
from typing import Any

import uvloop

from quorate.errors import QuorateError


def until_stopped(work: Coroutine[Any, Any, Any]) -> Any:
    """Run a coroutine and return its result. Ctrl-C, SIGTERM and SIGHUP cancel it, and raise QuorateError.

    Python's own SIGINT handling is replaced: it would let a second Ctrl-C interrupt the cleanup, and leave the signal
    ignored in a shell's background job.
    """

    async def run() -> Any:
        task = asyncio.create_task(work)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            asyncio.get_running_loop().add_signal_handler(number, _cancel_once, task)
        return await task

    try:
        return uvloop.run(run())
    except asyncio.CancelledError:
        raise QuorateError("stopped before there was a verdict") from None


def _cancel_once(task: asyncio.Task[Any]) -> None:
    """Cancel the task, unless it is already cleaning up."""
    if not task.cancelling():
        task.cancel()
