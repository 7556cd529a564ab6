"""Status and watchdog notifications for systemd units with `Type=notify` (sd_notify(3))."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from threading import Event, Thread
from typing import Any, Final

from quorate.monitor.pulse import Pulse

_STATUS_SECONDS: Final = 5.0
_has_left: Final = Event()


def notify(message: str) -> None:
    """Send lines such as `READY=1`. Without a service manager, or if it does not listen, nothing happens."""
    path = os.environ.get("NOTIFY_SOCKET", "")
    if path.startswith(("/", "@")):
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as end:
            end.setblocking(False)
            end.sendto(message.encode(), "\0" + path[1:] if path.startswith("@") else path)


def notify_left() -> None:
    """Tell systemd that this replica has left the cluster, and disable the watchdog, as its heartbeat has stopped."""
    _has_left.set()
    notify("READY=1\nWATCHDOG_USEC=0\nSTATUS=has left the cluster")


def keep_informed(pulse: Pulse[Any], describe: Callable[[Any], str]) -> None:
    """Start a thread that sends systemd the status from *describe*, and feeds the watchdog while the process is live.

    A thread is needed because the watchdog stays active while a replica reloads its state after `exec`.
    """
    if "NOTIFY_SOCKET" not in os.environ:
        return
    watchdog = os.environ.get("WATCHDOG_USEC", "")
    seconds = min(_STATUS_SECONDS, int(watchdog) / 4e6) if watchdog.isdecimal() and int(watchdog) else _STATUS_SECONDS

    def run() -> None:
        while (message := standing(pulse, describe, seconds)) and not _has_left.is_set():
            notify(message)
            time.sleep(seconds)

    Thread(target=run, name="service-manager", daemon=True).start()


def standing(pulse: Pulse[Any], describe: Callable[[Any], str], seconds: float) -> str:
    """Build the current sd_notify message, waiting up to *seconds* for a status snapshot."""
    facts = pulse.ask(seconds)
    if not pulse.is_live:
        return f"STATUS=stands still for {pulse.standstill:.0f} seconds"
    without_facts = "busy" if pulse.has_started else "reads its state, or waits for its address"
    return f"WATCHDOG=1\nSTATUS={without_facts if facts is None else describe(facts)}"
