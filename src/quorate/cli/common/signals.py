"""Signals that end a command as Ctrl-C does."""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_ECHO_SECONDS: Final = 1.0


@contextmanager
def signals_as_ctrl_c() -> Iterator[None]:
    """Make SIGTERM and SIGHUP raise KeyboardInterrupt, so that unfinished files are removed.

    Under `nohup`, SIGHUP stays ignored. An immediate second signal does not interrupt the cleanup: `timeout` signals a
    command and then its group.
    """
    last = -_ECHO_SECONDS

    def interrupt(*_: object) -> None:
        nonlocal last
        if time.monotonic() >= last + _ECHO_SECONDS:
            last = time.monotonic()
            # Not `raise`: during a replayed call, `WithoutExits` would take that for the service's own exception.
            signal.default_int_handler(signal.SIGINT, None)

    if threading.current_thread() is not threading.main_thread():  # only it may set signal handlers
        yield
        return
    is_under_nohup = signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
    numbers = [signal.SIGTERM] if is_under_nohup else [signal.SIGTERM, signal.SIGHUP]
    before = {number: signal.signal(number, interrupt) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
