"""Background tasks that give back what a cancelled call got."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextvars import Context
from typing import Any, Final

_WAIT_SECONDS: Final = 2.0
_TASKS: Final[set[asyncio.Task[None]]] = set()
"""Strong references to the tasks, which the event loop holds only weakly."""


def start_clean_up(work: Coroutine[Any, Any, None]) -> None:
    """Run *work* in a task that is free of the caller's timeouts."""
    _TASKS.add(task := asyncio.create_task(work, context=Context()))
    task.add_done_callback(_TASKS.discard)


async def wait_for_clean_ups() -> None:
    """Wait for the tasks of this event loop, but only briefly, as the cluster may be down."""
    loop = asyncio.get_running_loop()
    if tasks := [task for task in _TASKS.copy() if task.get_loop() is loop]:
        await asyncio.wait(tasks, timeout=_WAIT_SECONDS)
