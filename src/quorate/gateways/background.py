"""Tasks that run beside a gateway."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from typing import Any


@contextmanager
def in_background(*coroutines: Coroutine[Any, Any, None]) -> Iterator[None]:
    """Run coroutines as tasks until the block ends."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
