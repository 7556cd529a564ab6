"""Tells systemd how a process is, if it asks for that with `Type=notify` (sd_notify(3))."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from threading import Thread
from typing import Any, Final

from quorate.monitor.pulse import Pulse

_STATUS_SECONDS: Final = 5.0


def notify(message: str) -> None:
    """Send lines such as `READY=1`. Without a service manager, or if it does not listen, nothing happens."""
    path = os.environ.get("NOTIFY_SOCKET", "")
    if path.startswith(("/", "@")):
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as end:
            end.setblocking(False)
            end.sendto(message.encode(), "\0" + path[1:] if path.startswith("@") else path)


def keep_informed(pulse: Pulse[Any], describe: Callable[[Any], str]) -> None:
    """Until the process ends, feed the watchdog as long as the process is live, and say what *describe* makes of its
    facts. A thread does that, as a replica that starts itself again is watched while it reads its state."""
    if "NOTIFY_SOCKET" not in os.environ:
        return
    watchdog = os.environ.get("WATCHDOG_USEC", "")
    seconds = min(_STATUS_SECONDS, int(watchdog) / 4e6) if watchdog.isdecimal() and int(watchdog) else _STATUS_SECONDS

    def run() -> None:
        while True:
            notify(standing(pulse, describe, seconds))
            time.sleep(seconds)

    Thread(target=run, name="service-manager", daemon=True).start()


def standing(pulse: Pulse[Any], describe: Callable[[Any], str], seconds: float) -> str:
    """What the service manager is told now. It waits so long for the facts."""
    facts = pulse.ask(seconds)
    if not pulse.is_live:
        return f"STATUS=stands still for {pulse.standstill:.0f} seconds"
    without_facts = "busy" if pulse.has_started else "reads its state, or waits for its address"
    return f"WATCHDOG=1\nSTATUS={without_facts if facts is None else describe(facts)}"
