"""Writes what is seen of a running laboratory into one run file, which grows as long as it is watched."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from threading import Event, Thread
from typing import IO, Final

from quorate.errors import ConfigurationError
from quorate.lab.run_file.lines import Line, encode_line

LOOK_SECONDS: Final = 1.0

Newest = Callable[[int], tuple[Line, list[Line], list[Line]]]
"""The header, what is wrong with replicas, and the newest episode after a moment. All times are the machine's."""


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
        self._known: set[tuple[int, str]] = set()
        """What is wrong with which replica, as far as the file says it."""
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
            self._write({"k": "end", "t": self._last})
        self._file.close()

    def _run(self) -> None:
        while not self._is_over.wait(LOOK_SECONDS):
            self.look()

    def look(self) -> None:
        """Write what is new."""
        header, troubles, events = self._newest(self._last)
        events = [event for event in events if event["t"] > self._last]
        if not events:
            return
        if self._start is None:
            self._start = events[0]["t"]
            self._incarnation = header.get("incarnation")
            self._file.write(encode_line(header))
        if header.get("incarnation") != self._incarnation:
            return
        present = {(trouble["who"], trouble["what"]) for trouble in troubles}
        for trouble in troubles:
            if (trouble["who"], trouble["what"]) not in self._known:
                self._write({**trouble, "t": max(events[0]["t"], self._last)})
        self._known = present
        for event in events:
            self._write(event)
        self._last = events[-1]["t"]
        self._file.flush()

    def _write(self, line: Line) -> None:
        start = self._start or 0
        at = {"at": [arrival - start for arrival in line["at"]]} if line.get("at") else {}
        self._file.write(encode_line({**line, "t": line["t"] - start, **at}))
