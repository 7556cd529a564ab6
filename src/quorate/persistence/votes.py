"""A journal on disk. Each commit adds a group of records to one file, whose segments are used again."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from quorate.host import system
from quorate.host.folder_sync import sync_folder
from quorate.messages.records import Record
from quorate.persistence.log_file import ROOM_BYTES, VOTES, LogFile, Owner, damaged, read_log_file, rename_durably
from quorate.persistence.patrol import Damage, Patrol
from quorate.persistence.placed_records import PlacedRecords, decode_group
from quorate.persistence.segments import Segments

VOTES_FILE: Final = "votes.log"
NEW_FILE: Final = "votes.new"


class FileJournal:
    """Keeps the latest record of each key, in memory and on disk.

    After an OSError the file's contents are unknown, and a repeated fsync may falsely succeed. So `rewrite` replaces
    the file with a new one that includes the failed records. The first commit after a start does so too, because
    appending after a torn group would reuse group numbers.
    """

    def __init__(self, folder: Path, owner: Owner, is_synced: bool = True, room: int = ROOM_BYTES) -> None:
        self.path = folder / VOTES_FILE
        self._owner = owner
        self._is_synced = is_synced
        self._room = room
        self._kept = PlacedRecords()
        self._patrol = Patrol(VOTES)
        self._file: LogFile | None = None
        self._segments: Segments | None = None
        self._is_in_doubt = False

    def load(self) -> None:
        """Load the records from the file.

        Raises FileNotFoundError, OSError, StorageDamaged if votes are lost, and ConfigurationError if the file has
        another owner or version.
        """
        groups, damage = read_log_file(self.path, VOTES, self._owner)
        if damage is not None:
            raise damaged(self.path, damage)
        for group in groups:
            try:
                self._kept.append(decode_group(group))
            except msgspec.DecodeError as error:
                raise damaged(self.path, f"holds something else than records: {error}") from None

    def sync_loaded(self) -> None:
        """fsync the file that `load` has read, and its directory. Raises OSError."""
        with self.path.open("rb") as file:
            system.sync_data(file.fileno())
        sync_folder(self.path.parent)

    @property
    def is_ready(self) -> bool:
        """Whether the next `append` adds to the file. Otherwise it writes a new one, which takes longer."""
        return self._segments is not None and not self._is_in_doubt and not self._segments.is_oversized

    def append(self, records: Sequence[Record]) -> None:
        """Apply and write *records* in order, and sync them unless durability is async.

        After an OSError they are applied in memory, and only `rewrite` persists them.
        """
        if self._segments is None or not self.is_ready:
            self._kept.append(records)
            self.rewrite()
            return
        try:
            self._kept.commit(records, self._segments)
            if self._is_synced:
                self._segments.sync()
        except OSError:
            self.close()
            raise

    def sync(self) -> None:
        """Flush all earlier writes to disk. Any thread may call it. After an OSError the next `append` writes a new
        file."""
        segments = self._segments
        try:
            if segments is not None:
                segments.sync()
        except OSError:
            self._is_in_doubt = True
            raise

    def records(self) -> list[Record]:
        """Return the stored records, in replay order."""
        return self._kept.records()

    def rewrite(self) -> None:
        """Write everything into a new file. It is on disk before it takes the place of the old one."""
        new = self.path.with_name(NEW_FILE)
        file = None
        try:
            file = LogFile(new, VOTES, self._owner, room=self._room)
            segments = self._kept.begin_file(file, self._room)
            rename_durably(new, self.path)
        except OSError:
            if file is not None:
                file.close()
            self.close()
            with suppress(OSError):
                new.unlink(missing_ok=True)
            raise
        self.close()
        self._file, self._segments = file, segments
        self._is_in_doubt = False

    @property
    def passes(self) -> int:
        """Number of completed integrity scans by `look`."""
        return self._patrol.rounds

    def look(self, size: int) -> Damage | None:
        """Verify the next *size* bytes of the file, and return any damage found. A damaged file is rewritten from
        memory."""
        damage = self._patrol.find_lost([self.path], self._file)
        if damage is None and size and self._segments is not None:
            damage = self._patrol.look({self.path: self._segments.reached}, size, self._segments.stretches())
        if damage is not None:
            self.rewrite()
        return damage

    def close(self) -> None:
        """Close the file."""
        if self._file is not None:
            self._file.close()
            self._file = self._segments = None
