"""A replica's decided batches, in segment files that are named after the checkpoint at which they begin.

There are no checksums, because readers trust no replica and verify the hash chain. Every process begins a new segment,
so nothing is appended to a torn record.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from struct import Struct
from threading import Lock
from typing import BinaryIO, Final

from msgspec import msgpack

from quorate.host import system
from quorate.host.folder_sync import make_folder, sync_folder
from quorate.messages.history import PART_BYTES, Interval

HISTORY_FOLDER: Final = "history"
_SEGMENT_BYTES: Final = 16 << 20
_SEGMENTS_MIN: Final = 8
_RECORD: Final = Struct(">QIQ")
"""The checkpoint before the interval, and the sizes of its header and its batches."""


class HistoryLog:
    """The segments in a folder. `append` and `trim` may run in any thread, and `read` never waits for them."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._sizes: dict[int, int] = {}
        with suppress(OSError):
            self._sizes = {int(path.name): path.stat().st_size for path in folder.iterdir() if path.name.isdecimal()}
        self._current: int | None = None
        self._last_read = (0, 0, 0)
        """The segment, checkpoint and offset of the last record found. Readers go forward, so searches resume here."""
        self._lock = Lock()

    @property
    def size(self) -> int:
        """The total size of the segments."""
        return sum(self._sizes.copy().values())

    def append(self, interval: Interval, batches: list[bytes], limit: int) -> None:
        """Write and sync an interval, and remove the oldest segments beyond *limit* bytes. Raises OSError."""
        header, body = msgpack.encode(interval), msgpack.encode(batches)
        with self._lock:
            segment, self._current = self._current, None
            if segment is None or self._sizes.get(segment, limit) >= min(_SEGMENT_BYTES, limit // _SEGMENTS_MIN):
                make_folder(self._folder, 0o700)
                segment = interval.after
            with self._path(segment).open("wb" if segment == interval.after else "ab") as file:
                self._sizes[segment] = file.tell() + _RECORD.size + len(header) + len(body)
                file.writelines((_RECORD.pack(interval.after, len(header), len(body)), header, body))
                file.flush()
                system.sync_data(file.fileno())
            if segment == interval.after:
                sync_folder(self._folder)
            self._current = segment
        self.trim(limit)

    def trim(self, limit: int) -> None:
        """Remove the oldest segments until at most *limit* bytes remain."""
        with self._lock:
            while self.size > max(limit, 0):
                del self._sizes[oldest := min(self._sizes)]
                with suppress(OSError):
                    self._path(oldest).unlink()

    def read(self, after: int, part: int) -> bytes | None:
        """Return a part of an interval (`messages.history.HISTORY`), or None if it is missing or unreadable."""
        segment = max((first for first in self._sizes.copy() if first <= after), default=0)
        with suppress(OSError), self._path(segment).open("rb") as file:
            if (found := self._seek(file, segment, after)) is not None:
                header, body = found
                start, end = (header + (part - 1) * PART_BYTES, header + body) if part else (0, header)
                file.seek(start, os.SEEK_CUR)
                return file.read(max(0, min(PART_BYTES, end - start)))
        return None

    def _seek(self, file: BinaryIO, segment: int, after: int) -> tuple[int, int] | None:
        """Move to a complete interval, and return the sizes of its header and its batches."""
        size = os.fstat(file.fileno()).st_size
        offset = self._last_read[2] if self._last_read[0] == segment and self._last_read[1] <= after else 0
        file.seek(offset)
        while len(record := file.read(_RECORD.size)) == _RECORD.size:
            number, header, body = _RECORD.unpack(record)
            if not header or (end := file.tell() + header + body) > size:
                break
            if number == after:
                self._last_read = segment, after, offset
                return header, body
            offset = file.seek(end)
        return None

    def _path(self, segment: int) -> Path:
        return self._folder / f"{segment:020}"
