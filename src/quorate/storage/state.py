"""The service's state at its checkpoints, on disk. Each checkpoint adds the leaves that changed.

The files are `state-1.log`, `state-2.log` and so on, called segments, and read in this order. Leaves that were
written again later are garbage. When more than half is garbage, the leaves in the oldest segment that still count
are written once more with the next checkpoint. The segment is removed once that checkpoint is stable. So a
checkpoint costs what changed, and the files grow with the state only. All calls come from one thread.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path as FilePath
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from quorate.messages.tree import Path
from quorate.storage.log_file import ROOM_BYTES, STATE, LogFile, Owner, read_log_file, rename_durably
from quorate.storage.patrol import Damage, Patrol

SEGMENT_BYTES: Final = 16 << 20
"""Segment size above which the next checkpoint starts a new segment."""
GARBAGE_BYTES: Final = 16 << 20
"""Extra garbage tolerated before compaction starts."""
COPY_BYTES: Final = 1 << 20
"""Bytes copied from the oldest segment per checkpoint, or the checkpoint's own size if that is larger."""
REPAIR_BYTES: Final = 8 << 20
"""Bytes copied per checkpoint while a damaged segment is being repaired."""
PEAK_FACTOR: Final = 3
"""Compaction begins when the files have twice the state's size, and may have to copy all of the state once."""
_GROUP_BYTES: Final = 256 << 10
_NOWHERE: Final = (0, 0)
_NEW_FILE: Final = "state.new"
_NAME: Final = re.compile(r"state-([0-9]+)\.log")

Leaves = dict[Path, bytes]


class Leaf(Struct, frozen=True, array_like=True, tag=1, gc=False):
    """The contents of a leaf from the next version on. Empty: it is gone."""

    path: Path
    contents: bytes


class Version(Struct, frozen=True, array_like=True, tag=2):
    """Marks the leaves so far as the state at `sequence_number`. `oldest` is the oldest segment that it needs."""

    sequence_number: int
    oldest: int


class Rewind(Struct, frozen=True, array_like=True, tag=3):
    """Discards earlier entries that are newer than this version. Later entries build on it."""

    sequence_number: int


Entry = Leaf | Version | Rewind
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Entry]).decode


class Loaded(NamedTuple):
    """What the files hold of a version."""

    leaves: Leaves
    damage: str | None
    """The damaged file, and how it is damaged. The leaves may be right all the same: their root tells."""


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
        """The segment and size of each leaf's current contents, oldest segment first."""
        self._live_bytes = 0
        self._patrol = Patrol(STATE)
        self._damaged: set[int] = set()
        """The damaged segments. The live leaves in them and in older segments must be rewritten."""
        self._freed: dict[int, int] = {}
        """For each segment without live leaves, the first version that does not need it."""

    @property
    def spare_bytes(self) -> int:
        """The extra space that the files may need without any state growth, negated. Thread-safe."""
        return min(0, sum(self._used.copy().values()) - PEAK_FACTOR * self._live_bytes)

    @property
    def damaged(self) -> list[str]:
        """The names of the damaged segments that the stable version still needs. Any thread may ask."""
        return [self._path(number).name for number in sorted(self._damaged.copy())]

    @property
    def lacks_leaves(self) -> bool:
        """Whether the newest version needs a damaged segment too. Any thread may ask."""
        return any(number not in self._freed for number in self._damaged.copy())

    def load(self, sequence_number: int) -> Loaded:
        """The state at a version that was stable. Raises what `read_log_file` raises, except FileNotFoundError."""
        numbers = sorted(self._numbers())
        self._newest = max(numbers, default=0)
        history = _History()
        damages: list[str] = []
        for number in numbers:
            groups, damage = read_log_file(self._path(number), STATE, self._owner, number)
            self._used[number] = self._path(number).stat().st_size
            damage = history.read(number, groups) or damage
            if damage is not None:
                damages.append(f"{self._path(number)}: {damage}")
        leaves, homes, oldest = history.at(sequence_number)
        damages += [
            f"{self._path(number)}: is missing" for number in range(oldest, self._newest) if number not in numbers
        ]
        if sequence_number and sequence_number not in history.versions:
            damages.append(f"{self._folder}: holds no state for sequence number {sequence_number}")
        self._places = {path: (homes[path], len(leaves[path])) for path in sorted(leaves, key=homes.__getitem__)}
        self._live_bytes = sum(map(len, leaves.values()))
        self._version = self._stable = sequence_number
        return Loaded(leaves, damages[0] if damages else None)

    def write(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> list[Path]:
        """Durably append a version, given the *leaves* that changed since the previous one.

        Returns the paths that the next write must include, changed or not, so that their segment can be removed. That
        write may repeat the same version. After an OSError, repeat the call: it starts a new segment.
        """
        try:
            if self._file is None or self._file.used > self._segment_bytes:
                self._begin_segment()
            assert self._file is not None
            for group in _groups(leaves):
                self._file.append(_encode(group))
            self._settle_in(leaves)
            oldest, _ = next(iter(self._places.values()), (self._newest, 0))
            self._file.append(_encode([Version(sequence_number, oldest)]))
            self._file.sync()
        except OSError:
            self.close()
            raise
        self._used[self._newest] = self._file.used
        self._version = sequence_number
        self._freed = {number: self._freed.get(number, sequence_number) for number in self._used if number < oldest}
        if self._damaged and sequence_number == self._stable:
            self.stabilise(sequence_number)
        return self._to_be_copied(oldest, sum(map(len, leaves.values())))

    def stabilise(self, sequence_number: int) -> None:
        """Mark a version as stable, and delete the oldest segments that it does not need."""
        self._stable = sequence_number
        for number in sorted(self._used):
            if number not in self._freed or self._freed[number] > sequence_number:
                return
            self._path(number).unlink(missing_ok=True)
            del self._used[number], self._freed[number]
            self._damaged.discard(number)

    @property
    def passes(self) -> int:
        """Number of complete passes that `look` has made."""
        return self._patrol.rounds

    def look(self, size: int) -> Damage | None:
        """Check the next piece of the segments. If one is damaged, `write` asks for its leaves until all of them
        stand somewhere else. Then the segment is removed with the older ones."""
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

    def _settle_in(self, leaves: Mapping[Path, bytes]) -> None:
        """Record that these leaves are now in the newest segment."""
        places, newest, grown = self._places, self._newest, 0
        for path, contents in leaves.items():
            size = len(contents)
            grown += size - places.pop(path, _NOWHERE)[1]
            if size:
                places[path] = (newest, size)
        self._live_bytes += grown

    def _to_be_copied(self, oldest: int, written: int) -> list[Path]:
        if lost := self._first(max(self._damaged, default=0), max(REPAIR_BYTES, written)):
            return lost
        if oldest == self._newest or sum(self._used.values()) <= 2 * self._live_bytes + self._garbage_bytes:
            return []
        return self._first(oldest, max(COPY_BYTES, written))

    def _first(self, last_segment: int, room: int) -> list[Path]:
        """The oldest leaves up to a segment: as many as there is room for, and one more."""
        chosen: list[Path] = []
        for path, (segment, size) in self._places.items():
            if segment > last_segment or room < 0:
                break
            chosen.append(path)
            room -= size
        return chosen


class _History:
    """Reconstructs the state's versions from segment entries."""

    def __init__(self) -> None:
        self._changes: list[tuple[int, int, dict[Path, tuple[bytes, int]]]] = []
        self._pending: dict[Path, tuple[bytes, int]] = {}

    @property
    def versions(self) -> set[int]:
        return {number for number, _, _ in self._changes}

    def read(self, segment: int, groups: list[bytes]) -> str | None:
        """Read the groups of the next segment. Returns what is wrong with them."""
        damage = None
        for group in groups:
            try:
                entries = _decode(group)
            except msgspec.DecodeError as error:
                damage = f"holds something else than state: {error}"
                continue
            for entry in entries:
                self._take(segment, entry)
        return damage

    def _take(self, segment: int, entry: Entry) -> None:
        match entry:
            case Leaf(path, contents):
                self._pending[path] = (contents, segment)
            case Version(sequence_number, oldest):
                self._changes.append((sequence_number, oldest, self._pending))
                self._pending = {}
            case Rewind(sequence_number):
                del self._changes[self._end_of(sequence_number) :]
                self._pending = {}

    def _end_of(self, sequence_number: int) -> int:
        """Where the version ends that was written last under this number. A fetched version may be written behind a
        later one for which nobody vouched."""
        ends = (end for end in range(len(self._changes), 0, -1) if self._changes[end - 1][0] == sequence_number)
        return next(ends, 0)

    def at(self, sequence_number: int) -> tuple[Leaves, dict[Path, int], int]:
        """The leaves at a version, the place of each, and the oldest segment that it needs."""
        leaves: Leaves = {}
        homes: dict[Path, int] = {}
        first = 1
        for _, oldest, changed in self._changes[: self._end_of(sequence_number)]:
            first = oldest
            for path, (contents, segment) in changed.items():
                if contents:
                    leaves[path], homes[path] = contents, segment
                else:
                    leaves.pop(path, None)
        return leaves, homes, first


def _groups(leaves: Mapping[Path, bytes]) -> Iterator[list[Leaf]]:
    group: list[Leaf] = []
    size = 0
    for path, contents in leaves.items():
        group.append(Leaf(path, contents))
        size += len(contents)
        if size >= _GROUP_BYTES:
            yield group
            group, size = [], 0
    if group:
        yield group
