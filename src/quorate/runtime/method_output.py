"""Sends what replicated methods print and log to the replica's log, or to `quorate up`."""

from __future__ import annotations

import json
import logging
import sys
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, TextIO

from quorate import features
from quorate.contract.nesting import call_nested
from quorate.folders.folder import ReplicaFolder
from quorate.objects.call_context import CallContext, current_call_context, has_feature, set_call_context
from quorate.objects.engine.output import OUTPUT, Line
from quorate.objects.outdated import as_one_call
from quorate.runtime.disk.durability import storage_of
from quorate.runtime.disk.results_file import highest_noted
from quorate.services.registry import has_classes


def capture_method_output(folder: ReplicaFolder, *, is_relayed: bool) -> None:
    """Redirect method output; call it after `configure_logging`. With *is_relayed*, it goes to stdout as JSON lines."""
    if not has_classes(folder.configuration.service):
        return
    OUTPUT.replayed_until = highest_noted(storage_of(folder))
    OUTPUT.emit = partial(_relay, sys.stdout) if is_relayed else partial(_log, folder.replica_id)
    sys.stdout, sys.stderr = sys.stdout and MethodStream(sys.stdout), sys.stderr and MethodStream(sys.stderr)
    root = logging.getLogger()
    for handler in root.handlers:
        handler.setLevel(root.level)
        handler.addFilter(lambda record: _origin_of(record) is None)
    root.addHandler(_MethodHandler())
    logging.getLogger("quorate").setLevel(root.level)
    root.setLevel(min(root.level, logging.INFO))


@contextmanager
def logging_as_in_a_replica() -> Iterator[None]:
    """Within the block, format replicated methods' log messages at INFO and above, as a replica does by default. Before
    state format 5, formatting a message can change the state."""
    root, handler = logging.getLogger(), _MethodHandler()
    level = root.level
    root.addHandler(handler)
    root.setLevel(logging.INFO)
    try:
        yield
    finally:
        root.setLevel(level)
        root.removeHandler(handler)


def _running_method() -> CallContext | None:
    return current_call_context() if threading.current_thread() is threading.main_thread() else None


def _origin_of(record: logging.LogRecord) -> CallContext | None:
    return None if record.name.partition(".")[0] == "quorate" else _running_method()


class MethodStream:
    """A text stream wrapper that diverts the output of replicated methods to the replica's log."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        """Write *text* to the method output if a replicated method is running, or else to the wrapped stream."""
        call_context = _running_method()
        if call_context is None or not isinstance(text, str):
            return self._stream.write(text)
        call_nested(OUTPUT.write, call_context, text)  # a replay must reach the recursion limit at the same place
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        """Concatenate *lines* and pass them to `write`."""
        self.write("".join(lines))

    def flush(self) -> None:
        """Flush the stream, except inside a replicated method: a broken pipe at one replica must not become the
        method's result."""
        if _running_method() is None:
            self._stream.flush()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


class _MethodHandler(logging.Handler):
    def handle(self, record: logging.LogRecord) -> bool:
        """Handle a log record. If formatting it reads an entry that cannot be migrated, only the message fails and not
        the method, because replicas with another log level never read that entry."""
        if _origin_of(record) is None or not has_feature(features.READS_NEVER_WRITE):
            return super().handle(record)
        with suppress(Exception):  # `emit` has reported it
            as_one_call(super().handle, record)
        return True

    def emit(self, record: logging.LogRecord) -> None:
        if (call_context := _origin_of(record)) is not None:
            try:
                text = f"{record.levelname} {record.name}: {self.format(record)}\n"
            except Exception:  # noqa: BLE001 - as in every handler, a bad format string does not fail the caller
                self.handleError(record)
            else:
                call_nested(OUTPUT.write, call_context, text, record.levelno)


def _relay(stream: TextIO, line: Line) -> None:
    with suppress(OSError):
        print(f"\n{json.dumps(line)}\n", end="", file=stream, flush=True)  # an import may have left a line unfinished


def _log(replica_id: int, line: Line) -> None:
    fields = {"replica": replica_id, "sequence_number": line.sequence_number, "call": line.call, "text": line.text}
    call_context = set_call_context(None)  # logging reports its own failures on standard error
    try:
        logging.getLogger("quorate").log(line.level, "method-output", extra={"fields": fields})
    finally:
        set_call_context(call_context)
