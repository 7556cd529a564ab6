"""Notices that the server is stopping. ASGI says so only after all responses have ended, and a watch never does."""

from __future__ import annotations

import signal
import threading
from asyncio import Future
from collections.abc import Callable
from functools import partial
from types import FrameType
from typing import Any, Final
from weakref import WeakSet

_waiting: Final[WeakSet[Future[None]]] = WeakSet()


def cancel_at_shutdown(future: Future[None]) -> None:
    """Cancel *future* when the server gets SIGINT or SIGTERM. Its own handlers still run."""
    if threading.current_thread() is not threading.main_thread():
        return
    _waiting.add(future)
    for number in (signal.SIGINT, signal.SIGTERM):
        handler = signal.getsignal(number)
        is_ours = isinstance(handler, partial) and handler.func is _handle
        if callable(handler) and handler is not signal.default_int_handler and not is_ours:
            signal.signal(number, partial(_handle, handler))


def _handle(handler: Callable[..., Any], number: int, frame: FrameType | None) -> None:
    for future in list(_waiting):
        if not future.get_loop().is_closed():
            future.get_loop().call_soon_threadsafe(future.cancel)
    handler(number, frame)
