"""Records a live lab cluster to a run file, for as long as it is watched."""

from __future__ import annotations

import math
from pathlib import Path
from threading import Event, Lock, Thread
from typing import IO, Final

from quorate.errors import ConfigurationError
from quorate.host.writing import open_directly
from quorate.lab.page.live import LiveCluster
from quorate.lab.page.live_history import Holding, holding_at, with_changes
from quorate.lab.run_file.lines import Line, encode_line

LOOK_SECONDS: Final = 1.0
HELD_BACK: Final = 2_000_000
"""Delay before lines are written, in microseconds: an incomplete episode may begin before them."""


class LiveRecorder:
    """Writes the sampled sequence numbers and the view changes of a live cluster to a run file.

    A file holds one incarnation: the next one gives the same sequence numbers to other requests.
    """

    def __init__(self, path: Path, cluster: LiveCluster) -> None:
        try:
            self._file: IO[bytes] = open_directly(path)
        except OSError as error:
            raise ConfigurationError(f"--record {path}: {error.strerror}") from error
        self._cluster = cluster
        self._header: Line = {}
        self._start: int | None = None
        self._after = 0
        self._last = 0
        """The time of the last line in the file."""
        self._waiting: dict[tuple[object, ...], Line] = {}
        """Unwritten lines by identity, since a growing view change episode repeats its earlier lines."""
        self._known: Holding = {}
        """The replicas' faults and views, as last written to the file."""
        self._changes: list[Line] = []
        self._looking = Lock()
        self._is_over = Event()
        self._thread = Thread(target=self._run, daemon=True)

    def start(self) -> None:
        """Begin to record."""
        self._thread.start()

    def end(self) -> None:
        """Stop recording: write the remaining events and the end marker, and close the file."""
        self._is_over.set()
        if self._thread.is_alive():
            self._thread.join()
        self._cluster.catch_up()
        self.look()
        self._append(math.inf)
        self._write({"k": "end", "t": self._last})
        self._file.close()

    def _run(self) -> None:
        self.look()
        while not self._is_over.wait(LOOK_SECONDS):
            self.look()

    def look(self) -> None:
        """Fetch and write new episodes. The lock keeps two threads from writing the same lines."""
        with self._looking:
            self._look()

    def _look(self) -> None:
        seen = self._cluster.since(self._after)
        if self._start is None and not self._waiting:
            self._header = seen.header
        if seen.header["incarnation"] != self._header["incarnation"]:
            return
        self._after, self._changes = seen.until, seen.changes
        self._waiting |= {_identity(line): line for line in seen.lines if line["t"] > self._last}
        if due := [line["t"] for line in self._waiting.values() if line["t"] < seen.settled - HELD_BACK]:
            self._append(max(due))

    def _append(self, until: float) -> None:
        """Write the buffered events, and the fault and view changes, up to the time *until*."""
        due = [key for key, line in self._waiting.items() if line["t"] <= until]
        lines = sorted(map(self._waiting.pop, due), key=lambda line: line["t"])
        changes = [change for change in self._changes if change["t"] <= until]
        if self._start is None:
            self._start = self._last = lines[0]["t"] if lines else changes[-1]["t"] if changes else 0
            self._file.write(encode_line(self._header))
        for line in with_changes(lines, changes, self._last, self._known):
            self._write(line)
            self._last = line["t"]
        self._known = holding_at(changes, until)
        self._file.flush()

    def _write(self, line: Line) -> None:
        start = self._start or 0
        at = {"at": [arrival - start for arrival in line["at"]]} if line.get("at") else {}
        self._file.write(encode_line({**line, "t": line["t"] - start, **at}))


def _identity(line: Line) -> tuple[object, ...]:
    """Return a line's deduplication key, without the fields that later reports may change."""
    return tuple(str(value) for key, value in line.items() if key not in ("at", "before"))
