"""Writes what is seen of a running laboratory into one run file, which grows as long as it is watched."""

from __future__ import annotations

import math
from collections.abc import Callable
from pathlib import Path
from threading import Event, Thread
from typing import IO, Final

from quorate.errors import ConfigurationError
from quorate.lab.page.live_history import Holding, holding_at, with_changes
from quorate.lab.run_file.lines import Line, encode_line

LOOK_SECONDS: Final = 1.0

Newest = Callable[[int], tuple[Line, list[Line], list[Line]]]
"""The header, the changes of faults and views, and the newest episode after a moment. Times are the machine's."""


class LiveRecorder:
    """Appends one episode after the other. What happens in between is left out, as on the page.

    A file holds one incarnation: the next one gives the same sequence numbers to other requests."""

    def __init__(self, path: Path, newest: Newest) -> None:
        try:
            self._file: IO[bytes] = path.open("wb")
        except OSError as error:
            raise ConfigurationError(f"--record {path}: {error.strerror}") from error
        self._newest = newest
        self._start: int | None = None
        self._incarnation: str | None = None
        self._last = 0
        self._known: Holding = {}
        """The faults and views of the replicas, as far as the file says them."""
        self._changes: list[Line] = []
        self._is_over = Event()
        self._thread = Thread(target=self._run, daemon=True)

    def start(self) -> None:
        """Begin to record."""
        self._thread.start()

    def end(self) -> None:
        """Write the last line, and close the file."""
        self._is_over.set()
        self._thread.join()
        if self._start is not None:
            self._append([], math.inf)
            self._write({"k": "end", "t": self._last})
        self._file.close()

    def _run(self) -> None:
        while not self._is_over.wait(LOOK_SECONDS):
            self.look()

    def look(self) -> None:
        """Write what is new."""
        header, changes, events = self._newest(self._last)
        events = [event for event in events if event["t"] > self._last]
        if self._start is None and events:
            self._start = self._last = events[0]["t"]
            self._incarnation = header.get("incarnation")
            self._file.write(encode_line(header))
        if header.get("incarnation") != self._incarnation:
            return
        self._changes = changes
        if events:
            self._append(events, events[-1]["t"])

    def _append(self, events: list[Line], until: float) -> None:
        """Later changes have to wait: the next episode may begin before them."""
        changes = [change for change in self._changes if change["t"] <= until]
        for line in with_changes(events, changes, self._last, self._known):
            self._write(line)
            self._last = line["t"]
        self._known = holding_at(changes, until)
        self._file.flush()

    def _write(self, line: Line) -> None:
        start = self._start or 0
        at = {"at": [arrival - start for arrival in line["at"]]} if line.get("at") else {}
        self._file.write(encode_line({**line, "t": line["t"] - start, **at}))
