"""The results file of a campaign: a JSON line for each range of seeds that was run.

If the machine or the program stopped in the middle of a line, that line is cut off when the file is opened again, and
its seeds are run again.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import msgspec

from quorate.errors import ConfigurationError
from quorate.lab.campaign.selection import Seeds, Selection
from quorate.lab.campaign.summary import FORMAT, Arcs, Summary, Tally

RESULTS: Final = "results.jsonl"
REPORT: Final = "report.html"
_BEGINNING: Final = b'{"%s":[' % Summary.__struct_fields__[0].encode()
"""The prefix of every result line. Summary fields have defaults, so any other JSON could otherwise pass for results."""


def _is_torn(line: bytes) -> bool:
    """Whether a line is a truncated result."""
    return line.startswith(_BEGINNING) or _BEGINNING.startswith(line)


class Record:
    """A campaign's results file, locked for this process."""

    def __init__(self, path: Path) -> None:
        self.path: Final = path
        self.summaries: Final[list[Summary]] = []
        """The file's summaries. Their branch coverage is in `arcs`."""
        self.arcs: Final[dict[str, Arcs]] = {}
        """Branch coverage, keyed by source digest."""
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            self._file = open(path, "a+b", buffering=0)  # noqa: SIM115 - closed by `close`
        except OSError as error:
            raise ConfigurationError(f"{path} cannot be written: {error.strerror}; choose another place") from None
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            self._read()
        except BlockingIOError:
            self.close()
            raise ConfigurationError(f"{path} is in use by another campaign: wait for it, or stop it") from None
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close the file, so that others may open it."""
        self._file.close()

    def append(self, summary: Summary) -> None:
        """Append a summary, omitting branches already covered."""
        known = self.arcs.setdefault(summary.sources, {})
        news = {name: taken - known.get(name, set()) for name, taken in summary.arcs.items()}
        summary.arcs = {name: taken for name, taken in news.items() if taken}
        self._write(msgspec.json.encode(summary) + b"\n")
        self._keep(summary)

    def done(self, selection: Selection, sources: str) -> list[Seeds]:
        """Return the seed ranges already run for this selection and source digest."""
        return [
            summary.seeds for summary in self.summaries if (summary.sources, summary.selection) == (sources, selection)
        ]

    def tally(self, chosen: Callable[[Summary], bool] = lambda _: True) -> Tally:
        """Sum the chosen summaries, without branch coverage."""
        tally = Tally()
        for summary in self.summaries:
            if chosen(summary):
                tally.add(summary)
        return tally

    def _write(self, line: bytes) -> None:
        """Add a line to the file, or raise ConfigurationError and leave the file as it was.

        On a disk that is nearly full the system may write the first half of a line and report no error. The next
        result would then stand on the same line, and nobody could read either."""
        begin = self._file.seek(0, os.SEEK_END)
        rest = memoryview(line)
        try:
            while rest:
                rest = rest[self._file.write(rest) :]
        except OSError as error:
            self._file.truncate(begin)
            raise ConfigurationError(
                f"{self.path} cannot be written: {error.strerror}; it keeps the results until now: make room, and "
                "start the campaign again to go on from there"
            ) from error

    def _keep(self, summary: Summary) -> None:
        known = self.arcs.setdefault(summary.sources, {})
        for name, taken in summary.arcs.items():
            known.setdefault(name, set()).update(taken)
        summary.arcs = {}
        self.summaries.append(summary)

    def _read(self) -> None:
        whole, is_ended = 0, True
        for number, line in enumerate(self._lines(), start=1):
            is_ended = line.endswith(b"\n")
            try:
                summary = self._parse(number, line)
            except ConfigurationError:
                if is_ended or not _is_torn(line):
                    raise  # somebody else's file
                self._file.truncate(whole)
                return
            self._keep(summary)
            whole += len(line)
        if not is_ended:
            self._write(b"\n")

    def _lines(self) -> Iterator[bytes]:
        with open(self.path, "rb") as file:
            yield from file

    def _parse(self, number: int, line: bytes) -> Summary:
        try:
            if not line.startswith(_BEGINNING):
                raise msgspec.DecodeError("it begins otherwise")
            summary = msgspec.json.decode(line, type=Summary)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise ConfigurationError(
                f"{self.path}, line {number} is not a campaign's result: {error}; choose another file, or remove it"
            ) from None
        if summary.format != FORMAT:
            raise ConfigurationError(
                f"{self.path}, line {number} has format {summary.format}; this version writes format {FORMAT}: "
                "choose another file"
            )
        return summary
