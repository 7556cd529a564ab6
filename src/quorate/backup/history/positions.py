"""Positions in a folder's history, and the one function that turns a time into a position.

A batch's time is that of the primary's clock. Clocks can be set back, so only positions are ordered.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import pairwise
from time import time_ns
from typing import Final, NamedTuple

from quorate.backup.history.archive import Archive, Span
from quorate.backup.history.increment import IncrementReader
from quorate.backup.history.parts import Part
from quorate.backup.verification import open_as
from quorate.core.agreed_time import AHEAD_MAX, AgreedTime
from quorate.core.log import OpenBatch
from quorate.errors import BackupRefused, ConfigurationError

_JITTER: Final = 10_000
"""Microseconds by which the clocks of successive primaries may differ without counting as set back."""
Order = tuple[int, int, int]
"""Sorts positions: by timeline, batch and operation."""


class Position(NamedTuple):
    """The start of a batch, or of one operation in it."""

    number: int
    timeline: str = ""
    """The first digits of `Part.timeline`; empty for any."""
    place: int | None = None
    """The index of the operation in the batch."""

    def __str__(self) -> str:
        return f"{self.timeline[:8]}:{self.number}"


def time_of(batch: OpenBatch, agreed: AgreedTime) -> int:
    """Return the time of a batch, given the agreed time after it."""
    # After a small step back of the clocks, the agreed time stands still until they have caught up (TIME-1).
    return batch.time if 0 < batch.time < agreed.clock - _JITTER else agreed.clock


def position_at(archive: Archive, time: int) -> Position:
    """Return the position of the first batch at or after *time*. If the folder lacks that batch, return a later
    position that it cannot restore either. Raises ConfigurationError if the time occurred twice."""
    found, last_reading = crossings(_clock_readings(archive, time), time)
    if last_reading < time and (not found or time <= time_ns() // 1000):
        last = archive.spans[-1][-1]
        found.append(Position(last.end.number + 2, last.timeline))
    if len(found) > 1:
        places = (str(one) if spans_at(archive, one) else "a batch that the folder lacks" for one in found)
        raise ConfigurationError(
            f"the clocks were set back, so that time may mean {' or '.join(places)}: give a position instead. "
            "`quorate history` lists them"
        )
    return found[0]


def crossings(readings: Iterable[tuple[Position, int]], time: int) -> tuple[list[Position], int]:
    """Return the positions at which the clocks may have reached *time*, and the last of their *readings*."""
    found: list[Position] = []
    previous, step = -1, range(0)
    for position, reading in readings:
        if previous < time <= reading:
            found.append(position)
            step = range(previous, reading)
        elif reading < previous and reading in step and time in step:
            # The clocks are back inside the step that crossed the time, so that step was a jump.
            if reading < time:
                found.pop()
            else:  # the time fell into the period in which the clocks were wrong
                found.append(position)
            step = range(0)
        previous = reading
    return found, previous


def _clock_readings(archive: Archive, time: int) -> Iterator[tuple[Position, int]]:
    """Yield the time at the end of each file, and that of each batch in the increments that may have *time*."""
    for span in archive.spans:
        yield Position(span[0].end.number, span[0].timeline), span[0].time
        for before, part in (pair for pair in pairwise(span) if not pair[1].is_full):
            # A step back of more than AHEAD_MAX shows at the end of the file, unless the clocks have caught up since
            # (TIME-3). That takes longer than the step.
            lowest = before.time - (part.time - before.time) - AHEAD_MAX
            may_have_time = part.resets or part.agreed_time.proposed or lowest <= time <= part.time
            readings = _readings_in(archive, before, part) if may_have_time and part.has_batches else []
            yield from readings or [(Position(part.end.number, part.timeline), part.time)]


def _readings_in(archive: Archive, before: Part, part: Part) -> list[tuple[Position, int]]:
    """A damaged increment has none. Like a missing one, it spoils only the times that it would have to restore."""
    agreed, readings = before.agreed_time, []
    try:
        with open_as(IncrementReader, part.path) as reader:
            for number, batch, _ in reader.batches():
                archive.report(reader.position / reader.size, f"looking for the time in {part.path.name}")
                agreed = agreed.after(batch.time, reader.tables.state_format)
                agreed = agreed.reset() if number in part.resets else agreed
                if batch.time:  # the null request has none
                    readings.append((Position(number, part.timeline), time_of(batch, agreed)))
    except BackupRefused:
        return []
    if agreed != part.agreed_time:
        raise reader.refused("the times of its batches cannot be computed: give a position instead")
    return readings


def spans_at(archive: Archive, position: Position) -> list[Span]:
    """Return the spans that have the state before a position. Raises ConfigurationError if that is ambiguous."""
    spans: list[Span] = [
        span
        for span in archive.spans
        if span[0].timeline.startswith(position.timeline)
        and span[0].end.number < position.number <= span[-1].end.number + 1
    ]
    if len(choices := sorted({str(Position(position.number, span[0].timeline)) for span in spans})) > 1:
        raise ConfigurationError(f"after a restore, that moment is in several histories: write {' or '.join(choices)}")
    return spans


def files_between(span: Span, first: int, last: int) -> Span:
    """Return the files of *span* that lead to the state after batch *first*, and on to batch *last*."""
    base = max((at for at, part in enumerate(span) if part.is_full and part.end.number <= first), default=0)
    return span[base : max(base, sum(part.end.number < last for part in span)) + 1]


def position_after(part: Part) -> Position:
    """Return the position of the batch that follows a file."""
    return Position(part.end.number + 1, part.timeline)


def order_of(archive: Archive, position: Position) -> Order:
    """Return the sort key of a position that names its whole timeline."""
    return archive.timelines.index(position.timeline), position.number, position.place or 0
