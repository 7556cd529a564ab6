"""Runs each step in its own process, so that a crash or a hang costs only that step's remaining rows."""

from __future__ import annotations

import multiprocessing
import os
import signal
import tempfile
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Final

from benchmarks.measurement import MeasurementFailed, MissingPeer
from benchmarks.rounds import Options, Row, Rows

Step = Callable[[Options], Rows]
STOP_SECONDS: Final = 15.0


def run_step(step: Step, options: Options, directory: Path, seconds: float) -> Rows:
    """Yield a step's rows as they come, and a failed row if it raises, dies or takes more than *seconds*."""
    title, deadline = step.__name__.replace("_", " "), time.monotonic() + seconds
    if seconds <= 0:
        yield Row.of_error(title, TimeoutError("the run has used up its --minutes"))
        return
    receiver, sender = multiprocessing.Pipe(duplex=False)
    with receiver, tempfile.TemporaryDirectory("", "quorate-bench-", directory, ignore_cleanup_errors=True) as folder:
        worker = multiprocessing.get_context("fork").Process(target=_work, args=(step, title, options, folder, sender))
        with sender:
            worker.start()
        try:
            while receiver.poll(max(0, deadline - time.monotonic())):
                if (row := receiver.recv()) is None:
                    worker.join(STOP_SECONDS)
                    return
                yield row
            yield Row.of_error(title, TimeoutError(f"stopped after {seconds:.0f} s; raise --minutes"))
        except EOFError:
            yield Row.of_error(title, MeasurementFailed("the measuring process has died"))
        finally:
            worker.terminate()
            worker.join(STOP_SECONDS)
            if worker.is_alive():
                os.killpg(worker.pid, signal.SIGKILL)
                worker.join()


def _work(step: Step, title: str, options: Options, folder: str, sender: Connection) -> None:
    os.setsid()  # Ctrl-C reaches only the parent, which then sends one SIGTERM
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    tempfile.tempdir = folder
    with suppress(KeyboardInterrupt):
        try:
            for row in step(options):
                sender.send(row)
        except Exception as error:  # noqa: BLE001 - reported as a row
            if not isinstance(error, MissingPeer):
                traceback.print_exc()
            sender.send(Row.of_error(title, error))
        sender.send(None)
