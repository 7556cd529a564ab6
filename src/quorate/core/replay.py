"""DISK-7: checks that batches replayed after a restart give their original results, and stops the replica otherwise.

A replay's known dependencies are recorded, and checked before it begins (DISK-6). This rule catches unknown ones. A
replica that starts again executes the batches above its stable checkpoint once more. If the service's code has changed
meanwhile, all replicas may come to the same new results, and no comparison between them would show it. So each replica
records a checksum (a *note*) of every batch's results before it answers, and compares its replay with these notes.

A method may return the same and store something else. So a service can have `stored_checksums`, an array of one
32-bit number to which it adds a checksum of each of its writes. The batch's checksum then covers these too.

A note names its batch by the seed, which covers the whole order up to it. So the note of a tentative execution counts
if that batch commits, and is ignored if another one does (TENT-3). The notes are local: no digest covers them.

They are kept in a ring of bytes that outlives the process. The place of a note follows from its sequence number.
Its layout, in bytes, integers in little-endian order:

     0   8  the sequence number
     8  16  the first bytes of the seed
    24   4  the CRC-32 of the results, which starts from the sum of the writes
    28   4  the CRC-32 of the 28 bytes before. A note that is torn or damaged is no note
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable
from struct import Struct
from typing import TYPE_CHECKING, Final
from zlib import crc32

import msgspec

if TYPE_CHECKING:
    from quorate.contract.call_log import CallLog
    from quorate.core.state import ExecutedRequest

_NOTE: Final = Struct("<Q16sI")
_SEALED: Final = Struct(f"<{_NOTE.size}sI")
_ERASED: Final = bytes(_NOTE.size)

NOTHING_STORED: Final = 1
"""Initial value of a batch's write checksum. Nonzero, to differ from checksums that cover only results."""

_encode = msgspec.msgpack.Encoder().encode


class OtherResults(Exception):
    """A batch that this process has executed before has other results when it is repeated."""


def ring_bytes(window: int) -> int:
    """Return the size of the ring buffer of result checksums. It holds two windows, as the stable checkpoint on disk
    may be an older one."""
    return 2 * window * _SEALED.size


def decode_ring(ring: bytes | memoryview) -> dict[int, tuple[bytes, int]]:
    """Decode the intact entries of a checksum ring buffer of any size, as {sequence number: (seed prefix,
    checksum)}."""
    sealed = _SEALED.iter_unpack(ring[: len(ring) - len(ring) % _SEALED.size])
    notes = (_NOTE.unpack(note) for note, seal in sealed if crc32(note) == seal)
    return {number: (seed, checksum) for number, seed, checksum in notes}


def repair_ring(ring: memoryview, earlier: bytes) -> None:
    """Replace the damaged entries of a checksum ring buffer with those of an *earlier* copy."""
    for start in range(0, len(earlier), _SEALED.size):
        place = slice(start, start + _SEALED.size)
        if ring[place] != earlier[place] and not decode_ring(ring[place]):
            ring[place] = earlier[place]


def _encoded(executions: Iterable[ExecutedRequest]) -> list[bytes]:
    return [_encode((execution.verdict.outcome, execution.verdict.results)) for execution in executions]


def _checksum(results: Iterable[bytes], checksum: int) -> int:
    for result in results:
        checksum = crc32(result, checksum)
    return checksum


class Replay:
    """Records each batch's result checksum in *ring*, if given, and checks replays against it.

    *explain* describes what may have changed since a batch first ran, and the remedy. *raise_if_failed* raises if the
    process has a defect, so that possibly wrong results are never sent. *stored* is the service's checksum of its
    writes.
    """

    def __init__(
        self,
        ring: memoryview | None = None,
        explain: Callable[[int], str] = lambda _: "",
        raise_if_failed: Callable[[], None] = lambda: None,
        stored: array[int] | None = None,
    ) -> None:
        self.stored: Final = stored
        self.calls: CallLog | None = None
        self._raise_if_failed: Final = raise_if_failed
        self.ring: Final = ring
        self._explain: Final = explain
        self._earlier = decode_ring(ring or b"")
        """Result checksums from earlier processes that no replay has confirmed yet. `note` ignores this process's own,
        as it gets a batch twice only after a damaged state was replaced."""
        self.until = max(self._earlier, default=0)
        """The highest sequence number with a checksum from an earlier process, or of an undone batch. The native core
        leaves the batches up to it to Python."""
        self.differs_at = 0
        """The batch whose replay gave different results, or 0."""

    def begin(self, sequence_number: int, state_format: int) -> None:
        """Start recording the writes of a batch."""
        if self.stored is not None:
            self.stored[0] = NOTHING_STORED
        if self.calls is not None:
            self.calls.begin(sequence_number, state_format)

    def end(self) -> None:
        """Stop recording, whether the batch succeeded or failed."""
        if self.calls is not None:
            self.calls.end()

    def noted(self, sequence_number: int) -> tuple[bytes, int] | None:
        """Return a batch's recorded seed prefix and checksum, or None."""
        if self.ring is None:
            return None
        note, seal = _SEALED.unpack_from(self.ring, sequence_number * _SEALED.size % len(self.ring))
        number, seed, checksum = _NOTE.unpack(note)
        return (seed, checksum) if number == sequence_number and crc32(note) == seal else None

    def forget_from(self, sequence_number: int) -> None:
        """Erase the notes from this number on. Their places stay sealed, or `repair_ring` would bring them back."""
        assert self.ring is not None
        for number in sorted(decode_ring(self.ring), reverse=True):
            if number >= sequence_number:
                _SEALED.pack_into(self.ring, number * _SEALED.size % len(self.ring), _ERASED, crc32(_ERASED))
        self.until = sequence_number - 1

    def compare(self, sequence_number: int, seed: bytes, executions: Iterable[ExecutedRequest]) -> None:
        """DISK-7: raise OtherResults if a batch that a rollback has repeated contradicts its checksum."""
        noted = self.noted(sequence_number)
        checksum = _checksum(_encoded(executions), 0 if self.stored is None else self.stored[0])
        if noted is not None and seed.startswith(noted[0]) and noted[1] != checksum:
            raise OtherResults(f"batch {sequence_number} has other results when it is repeated")

    def note(self, sequence_number: int, seed: bytes, executions: Iterable[ExecutedRequest]) -> str | None:
        """DISK-7: record a batch's checksum. Returns an explanation instead if it contradicts an earlier run."""
        if self.ring is None:
            return None
        self._raise_if_failed()
        results = _encoded(executions)
        checksum = _checksum(results, 0 if self.stored is None else self.stored[0])
        earlier = self._earlier.get(sequence_number)
        if earlier is not None and seed.startswith(earlier[0]):
            if earlier[1] not in (checksum, _checksum(results, 0)):
                self.differs_at = sequence_number
                return (
                    f"batch {sequence_number} has other results now than before the restart, so this replica answers "
                    f"nothing. {self._explain(sequence_number)}"
                )
            del self._earlier[sequence_number]
        note = _NOTE.pack(sequence_number, seed, checksum)
        _SEALED.pack_into(self.ring, sequence_number * _SEALED.size % len(self.ring), note, crc32(note))
        return None
