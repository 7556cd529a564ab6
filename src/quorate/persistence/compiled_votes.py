"""The on-disk journal, written by native code. Commits are numbered, and finish in order.

On a fast disk a commit blocks, because handing it to a thread would take longer than the sync. On a slow disk a thread
writes, and records that arrive meanwhile form its next commit.

The files are those of `persistence.votes`, which also reads them.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from quorate import native
from quorate.messages.records import Record
from quorate.persistence.log_file import ROOM_BYTES, VOTES, Owner, encode_header
from quorate.persistence.patrol import Damage, Patrol
from quorate.persistence.segments import Stretch
from quorate.persistence.votes import NEW_FILE, VOTES_FILE

if TYPE_CHECKING or native.is_used:
    from quorate_native import VotesWriter

QUICK_SECONDS: Final = 0.001
"""Maximum sync time at which commits are written inline."""
RETRY_SECONDS: Final = 0.5
"""Delay before a failed write is retried."""
_NOT_OPEN: Final = (None, 0, ())

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Record).decode


class CompiledJournal:
    """The native vote journal. It keeps the latest record of each key, in memory and on disk. It starts with *records*,
    which the first commit writes to a new file."""

    def __init__(
        self,
        folder: Path,
        owner: Owner,
        records: Iterable[Record],
        is_synced: bool = True,
        quick_seconds: float = QUICK_SECONDS,
        retry_seconds: float = RETRY_SECONDS,
        room: int = ROOM_BYTES,
    ) -> None:
        self.path = folder / VOTES_FILE
        self.writer: Final = VotesWriter(
            (str(self.path), str(folder / NEW_FILE)),
            encode_header(VOTES.name, owner, 0, 0),
            room,
            [_encode(record) for record in records],
            is_synced,
            (quick_seconds, retry_seconds),
        )
        """The native writer, which other native code may also commit to."""
        self._patrol = Patrol(VOTES, self.writer.extent)

    def commit(self, records: Sequence[Record]) -> tuple[int, bool]:
        """Apply *records* in order. Returns the number of the commit, and whether it is finished already. If it is not,
        `writer.news` tells when it is."""
        return self.writer.commit([_encode(record) for record in records])

    def records(self) -> list[Record]:
        """Return the stored records, in replay order."""
        return [_decode(record) for record in self.writer.records()]

    def rewrite(self) -> None:
        """Rewrite all records into a new file."""
        self.writer.rewrite()

    @property
    def passes(self) -> int:
        """Number of completed integrity scans by `look`."""
        return self._patrol.rounds

    def look(self, size: int) -> Damage | None:
        """Verify the next *size* bytes of the file, and return any damage found. A damaged file is rewritten from
        memory."""
        number, reached, stretches = self.writer.extent() or _NOT_OPEN
        damage = self._patrol.find_lost([self.path], number)
        if damage is None and size and number is not None:
            damage = self._patrol.look({self.path: reached}, size, [Stretch(*one) for one in stretches])
        if damage is None or (self.writer.extent() or _NOT_OPEN)[0] != number:
            return None  # another file has taken its place meanwhile
        self.rewrite()
        return damage

    def close(self) -> None:
        """Finish pending commits if possible, and close the file."""
        self.writer.close()
