"""Moves a command into the background once it is ready, so that its caller still sees a failed start."""

from __future__ import annotations

import logging
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from logging.handlers import SysLogHandler
from pathlib import Path
from typing import Final, NoReturn

from quorate.errors import ConfigurationError, QuorateError
from quorate.runtime.queued_output import drain_output, enqueue
from quorate.runtime.telemetry import TextFormatter

_SYSLOG: Final = "/dev/log"


class _QueuedSyslog(SysLogHandler):
    def emit(self, record: logging.LogRecord) -> None:
        enqueue(_SYSLOG, partial(super().emit, record), len(self.format(record)))


@contextmanager
def daemon(log_file: Path | None) -> Iterator[Callable[[], None]]:
    """Continue in a child process. The parent exits when the child calls the yielded function, or ends.

    From that call on, the child logs to *log_file*, or else to syslog. Fork before any thread or event loop starts."""
    while (null := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass  # fills closed standard streams, whose numbers a socket would get otherwise
    try:
        log = None if log_file is None else os.open(log_file, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    except OSError as error:
        raise ConfigurationError(f"{log_file} cannot be used as the log: {error.strerror}") from None
    reader, writer = os.pipe()
    if child := os.fork():
        os.close(writer)
        _exit_when_ready(child, reader)
    os.close(reader)
    try:
        yield partial(_detach, writer, null, log)
    except Exception as error:
        if os.getsid(0) == os.getpid():  # detached, so nobody sees the exit code
            logging.getLogger("quorate").error("daemon-failed", extra={"fields": {"reason": repr(error)}})
        raise


def _exit_when_ready(child: int, pipe: int) -> NoReturn:
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: os.kill(child, signal.SIGTERM))
    if os.read(pipe, 1):
        sys.exit(0)
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    if code > 0:  # the child has printed the reason
        sys.exit(code)
    raise QuorateError("stopped by a signal before it was ready")


def _detach(pipe: int, null: int, log: int | None) -> None:
    drain_output()
    os.setsid()
    os.chdir("/")
    for stream, target in enumerate((null, null, log or null)):
        os.dup2(target, stream)
    if log is None:
        handler = _QueuedSyslog(_SYSLOG, SysLogHandler.LOG_DAEMON)
        handler.ident = f"quorate[{os.getpid()}]: "
        handler.setFormatter(TextFormatter())
        logging.getLogger().addHandler(handler)
    os.write(pipe, b"1")
    os.close(pipe)
