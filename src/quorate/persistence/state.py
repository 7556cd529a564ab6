"""The service's state at its checkpoints, on disk. Each checkpoint appends the rows or leaves that changed.

The files are `state-1.log`, `state-2.log` and so on, called segments, and read in this order. A leaf consists of its
last whole copy and the rows logged since. When the files have outgrown the state, compaction writes the leaves with the
oldest copies whole again, some with each checkpoint. A segment is removed once the stable checkpoint needs no copy in
it or before it. So a checkpoint costs what changed, and the files grow only with the state. All calls come from one
thread.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path as FilePath
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

import msgspec

from quorate import native
from quorate.messages.rows import Change
from quorate.messages.tree import Path
from quorate.persistence.log_file import ROOM_BYTES, STATE, LogFile, LogReader, Owner, rename_durably
from quorate.persistence.patrol import Damage, Patrol
from quorate.persistence.sectors import Extent
from quorate.persistence.state_entries import Entry, History, Leaf, Rewind, Rows, Version, decode_entries

if TYPE_CHECKING or not native.is_used:
    from quorate.persistence.state_entries import Replay
else:
    from quorate_native import Replay

SEGMENT_BYTES: Final = 16 << 20
"""Segment size above which the next checkpoint starts a new segment."""
GARBAGE_BYTES: Final = 16 << 20
"""Extra garbage tolerated before compaction starts."""
COPY_BYTES: Final = 1 << 20
"""Minimum number of bytes that compaction may copy per checkpoint."""
COPY_FACTOR: Final = 4
"""Bytes that compaction may copy for each byte of changes."""
REPAIR_BYTES: Final = 8 << 20
"""Bytes copied per checkpoint while a damaged segment is being repaired."""
PEAK_FACTOR: Final = 3
"""Maximum size of the files, as a multiple of the state."""
COMPACTION_FACTOR: Final = PEAK_FACTOR - 1 - 1 / COPY_FACTOR
"""The ratio of file size to state size at which compaction starts. It leaves room below `PEAK_FACTOR` to copy the whole
state while changes arrive, which may be necessary to free a file."""
PARTIAL: Final = -1
"""The pseudo sequence number under which a partly installed state is written. Later checkpoints build on it, but it
never becomes stable."""
_GROUP_BYTES: Final = 256 << 10
_NOWHERE: Final = (0, 0)
_NEW_FILE: Final = "state.new"
_NAME: Final = re.compile(r"state-([0-9]+)\.log")

Leaves = dict[Path, bytes]
_Decoded = TypeVar("_Decoded")
_encode = msgspec.msgpack.Encoder().encode


class Loaded(NamedTuple):
    """A checkpoint's state, as loaded from disk."""

    leaves: Leaves
    damage: str | None
    """The damaged file, and how it is damaged. The root digest shows whether the leaves are still right."""


class StateLog:
    """A replica's incremental checkpoint log, stored in segment files."""

    def __init__(
        self,
        folder: FilePath,
        owner: Owner,
        segment_bytes: int = SEGMENT_BYTES,
        garbage_bytes: int = GARBAGE_BYTES,
        room: int = ROOM_BYTES,
    ) -> None:
        self._folder = folder
        self._owner = owner
        self._segment_bytes = segment_bytes
        self._garbage_bytes = garbage_bytes
        self._room = room
        self._file: LogFile | None = None
        self._newest = 0
        self._version = self._stable = 0
        self._used: dict[int, int] = {}
        """The size of each segment."""
        self._places: dict[Path, tuple[int, int]] = {}
        """For each leaf the segment of its last whole copy, and its current size. Oldest segment first."""
        self._wanted: list[Path] = []
        """The leaves that compaction or repair wants the next write to include whole."""
        self._live_bytes = 0
        self._patrol = Patrol(STATE)
        self._damaged: set[int] = set()
        """The damaged segments. The live leaves in them and in older segments must be rewritten."""
        self._freed: dict[int, int] = {}
        """For each segment without live leaves, the first checkpoint that does not need it."""

    def live_bytes(self) -> int:
        """The size of the newest checkpoint's leaves. Thread-safe."""
        return self._live_bytes

    @property
    def spare_bytes(self) -> int:
        """Zero, or minus the number of bytes by which the files may still grow even if the state does not.
        Thread-safe."""
        return min(0, sum(self._used.copy().values()) - PEAK_FACTOR * self._live_bytes)

    @property
    def damaged(self) -> list[str]:
        """The names of the damaged segments that the stable checkpoint still needs. Thread-safe."""
        return [self._path(number).name for number in sorted(self._damaged.copy())]

    @property
    def lacks_leaves(self) -> bool:
        """Whether the newest checkpoint still depends on a damaged segment, so that leaves must be rewritten.
        Thread-safe."""
        return any(number not in self._freed for number in self._damaged.copy())

    def load(self, sequence_number: int) -> Loaded:
        """Load the state of the stable checkpoint *sequence_number*. Raises what `read_log_file` raises, except
        FileNotFoundError."""
        numbers = sorted(self._numbers())
        self._newest = max(numbers, default=0)
        readers = {number: LogReader(self._path(number), STATE, self._owner, number) for number in numbers}
        history, replay = History(), Replay()
        for number, reader in readers.items():
            self._used[number] = reader.path.stat().st_size
            for extent in reader.extents:
                entries = _read(reader, extent, decode_entries) if extent.end == extent.start + 1 else None
                history.add((number, extent), entries or [])
        version = history.rewind(sequence_number)
        oldest = 1 if version is None else version.oldest
        for number, extent in history.groups(oldest):
            _read(readers[number], extent, partial(replay.apply, number))
        leaves, homes = replay.finish()
        damages = [f"{reader.path}: {reader.damage}" for reader in readers.values() if reader.damage is not None]
        damages += [
            f"{self._path(number)}: is missing" for number in range(oldest, self._newest) if number not in readers
        ]
        if sequence_number and version is None:
            damages.append(f"{self._folder}: holds no state for sequence number {sequence_number}")
        self._places = {path: (homes[path], len(leaves[path])) for path in sorted(leaves, key=homes.__getitem__)}
        self._live_bytes = sum(map(len, leaves.values()))
        self._version = self._stable = sequence_number
        return Loaded(leaves, damages[0] if damages else None)

    def write(self, sequence_number: int, leaves: Mapping[Path, Change]) -> list[Path]:
        """Durably append a checkpoint, given the *leaves* that changed since the previous one.

        Returns the paths that the next write must include whole, changed or not, so that their segment can be removed.
        That write may repeat the same checkpoint. After an OSError, repeat the call: it starts a new segment.
        """
        try:
            if self._file is None or self._file.used > self._segment_bytes:
                self._begin_segment()
            assert self._file is not None
            start = self._file.used
            for group in self._groups(leaves):
                self._file.append(_encode(group))
            oldest, _ = next(iter(self._places.values()), (self._newest, 0))
            self._file.append(_encode([Version(sequence_number, oldest)]))
            self._file.sync()
        except OSError:
            self.close()
            raise
        self._used[self._newest] = self._file.used
        self._version = sequence_number
        if sequence_number == PARTIAL:
            return []
        self._freed = {number: self._freed.get(number, sequence_number) for number in self._used if number < oldest}
        if self._damaged and sequence_number == self._stable:
            self.stabilise(sequence_number)
        copied = sum(self._places.get(path, _NOWHERE)[1] for path in self._wanted if path in leaves)
        self._wanted = self._to_be_copied(oldest, COPY_FACTOR * (self._file.used - start - copied))
        return self._wanted.copy()

    def stabilise(self, sequence_number: int) -> None:
        """Mark a checkpoint as stable, and delete the oldest segments that it does not need."""
        self._stable = sequence_number
        for number in sorted(self._used):
            if number not in self._freed or self._freed[number] > sequence_number:
                return
            self._path(number).unlink(missing_ok=True)
            del self._used[number], self._freed[number]
            self._damaged.discard(number)

    @property
    def passes(self) -> int:
        """Number of completed integrity scans by `look`."""
        return self._patrol.rounds

    def look(self, size: int) -> Damage | None:
        """Verify the next *size* bytes of the segments, and return any damage found. `write` then requests the damaged
        segment's leaves until all are rewritten, and the segment is removed along with the older ones."""
        whole = {self._path(number): self._used[number] for number in sorted(self._used) if number not in self._damaged}
        paths = list(whole)
        damage = self._patrol.find_lost(paths, paths[-1:]) or (self._patrol.look(whole, size) if size else None)
        if damage is None:
            return None
        number = next(number for number in self._used if self._path(number) == damage.path)
        self._damaged.add(number)
        if number == self._newest:
            self.close()
        return damage

    def close(self) -> None:
        """Close the current segment. The next write starts a new one."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _numbers(self) -> list[int]:
        return [int(match[1]) for path in self._folder.iterdir() if (match := _NAME.fullmatch(path.name))]

    def _path(self, number: int) -> FilePath:
        return self._folder / f"state-{number}.log"

    def _begin_segment(self) -> None:
        self.close()
        number = self._newest + 1
        new = self._folder / _NEW_FILE
        self._file = LogFile(new, STATE, self._owner, number, self._room)
        self._file.append(_encode([Rewind(self._version)]))
        self._file.sync()
        rename_durably(new, self._path(number))
        self._newest = number
        self._used[number] = self._file.used

    def _groups(self, leaves: Mapping[Path, Change]) -> Iterator[list[Entry]]:
        """Yield the entries for these changes in groups, and record each leaf's new place and size."""
        places, newest = self._places, self._newest
        group: list[Entry] = []
        room = _GROUP_BYTES
        for path, change in leaves.items():
            if isinstance(change, tuple):
                data, size = change
                home, before = places.get(path) or (newest, 0)
                group.append(Rows(path, data))
            else:
                data, size = change, len(change)
                home, before = newest, places.pop(path, _NOWHERE)[1]
                group.append(Leaf(path, data))
            if size:
                places[path] = (home, size)
            self._live_bytes += size - before
            room -= len(data)
            if room <= 0:
                yield group
                group, room = [], _GROUP_BYTES
        if group:
            yield group

    def _to_be_copied(self, oldest: int, room: int) -> list[Path]:
        """Return the leaves to rewrite next: those that depend on a damaged segment, or else those in the oldest
        segments if the log is too large."""
        if lost := self._first(max(self._damaged, default=0), max(REPAIR_BYTES, room)):
            return lost
        allowed = COMPACTION_FACTOR * self._live_bytes + self._garbage_bytes - self._used[self._newest]
        for number in reversed(range(oldest, self._newest)):
            allowed -= self._used.get(number, 0)
            if allowed < 0:
                return self._first(number, max(COPY_BYTES, room))
        return []

    def _first(self, last_segment: int, room: int) -> list[Path]:
        """Return the oldest leaves up to *last_segment* that fit into *room* bytes, plus one."""
        chosen: list[Path] = []
        for path, (segment, size) in self._places.items():
            if segment > last_segment or room < 0:
                break
            chosen.append(path)
            room -= size
        return chosen


def _read(reader: LogReader, extent: Extent, decode: Callable[[bytes], _Decoded]) -> _Decoded | None:
    """Read and decode a group. If that fails, return None and leave the reason in `reader.damage`."""
    data = reader.read(extent)
    try:
        return None if data is None else decode(data)
    except msgspec.DecodeError as error:
        reader.damage = f"holds something else than state: {error}"
        return None
