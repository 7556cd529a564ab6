"""Labels the printed and logged output of methods with their object, and suppresses it when a call is replayed.

A call that prints nothing never gets here. `runtime.method_output` connects this module to a replica's streams.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from traceback import walk_tb
from typing import Final, NamedTuple

from quorate.objects.call_context import CallContext
from quorate.objects.engine.direct import DirectHost
from quorate.objects.wire.calls import JSON_SUFFIX
from quorate.objects.wire.tracebacks import FRAMES_MAX, format_frames

LINE_MAX: Final = 2000
"""Maximum length of an output line. Longer lines are truncated."""
QUERY_LINES_MAX: Final = 1000


class Line(NamedTuple):
    """One line of a method's output."""

    sequence_number: int
    """The call's sequence number, or 0 in a query."""
    call: str
    level: int
    text: str


class MethodOutput:
    """Collects what replicated methods print or log, and labels each line with its call."""

    def __init__(self) -> None:
        self.emit: Callable[[Line], None] = lambda _: None
        self.replayed_until = 0
        """The highest sequence number executed before. Output up to it is suppressed."""
        self._latest = 0
        self._partial = ""
        self._held: Final[list[Line]] = []
        """A query's buffered lines. The query may be abandoned, and rerun as an ordered call."""

    def write(self, call_context: CallContext, text: str, level: int = logging.INFO) -> None:
        """Capture the running method's output."""
        if isinstance(call_context.host, DirectHost):
            call_context.host.leave()  # Python repeats the call, and knows its object
        if (call := call_context.call) is None:
            return
        _, _, _, number, *_ = call_context.context  # the attribute would force a query to be ordered
        if 0 < number <= self.replayed_until:
            return
        call_context.has_output, self._latest = True, max(self._latest, number)
        *lines, rest = (self._partial + text).split("\n")
        self._partial = rest[:LINE_MAX]
        title = f"{call.kind.rpartition(':')[2]}({call.name!r}).{call.method.removesuffix(JSON_SUFFIX)}"[:LINE_MAX]
        for line in (Line(number, title, level, one[:LINE_MAX]) for one in lines):
            if number:
                self.emit(line)
            elif len(self._held) < QUERY_LINES_MAX:
                self._held.append(line)

    def write_traceback(self, call_context: CallContext, error: Exception) -> None:
        """Log the user's frames of an exception whose traceback is not sent to any client."""
        frames = [
            (module, line, frame.f_code.co_name)
            for frame, line in walk_tb(error.__traceback__)
            if not (module := str(frame.f_globals.get("__name__"))).startswith("quorate.")
        ]
        if frames:
            self.write(call_context, f"{format_frames(frames[-FRAMES_MAX:])}\n{type(error).__name__}\n", logging.ERROR)

    def flush(self, call_context: CallContext, *, is_abandoned: bool = False) -> None:
        """At the end of an operation, emit the buffered lines, or drop them if *is_abandoned*."""
        if self._partial:
            self.write(call_context, "\n")
        for line in () if is_abandoned else self._held:
            self.emit(line)
        self._held.clear()

    def rewind(self) -> None:
        """Suppress the output of the batches that will be replayed after a rollback."""
        self.replayed_until = max(self.replayed_until, self._latest)


OUTPUT: Final = MethodOutput()
