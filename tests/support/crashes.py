"""Starts and kills replicas, and damages their files."""

from __future__ import annotations

import signal
from pathlib import Path
from typing import Any


def start(helpers: Any, directory: Path, replica_id: int) -> Any:
    return helpers.quorate_in_background("replica", str(directory / f"replica-{replica_id}"), "--log-level", "error")


def kill(*processes: Any) -> None:
    for process in processes:
        process.send_signal(signal.SIGKILL)
    for process in processes:
        process.wait()


def flip(path: Path, offset: int) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 0x10]))
