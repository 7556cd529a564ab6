"""Crash-loop protection: a file that records the batch being executed.

An operation may kill the process: it never ends until somebody ends the process, it takes all memory, or it crashes the
interpreter. The batch is ordered, so it is executed again after the restart, and kills the process again, for ever.
This file ends that: after DEATHS_MAX deaths in the same batch it is not executed any more (GUARD-4). The deaths may
have had another cause, which is mended by now. So each restart of a replica that refuses the batch tries it once more.

The file `executing` in a replica's folder is mapped into memory. To write to it costs less than a microsecond and no
system call, and the system keeps what was written when the process dies. A power cut may lose it; then the deaths are
counted anew. Its layout, in bytes, integers in little-endian order:

      0   8  the name and version of the format
      8  16  the incarnation of the cluster; the file of another one counts as empty
     24  40  PRESENT: sequence number and digest of the batch that is being executed, zeros when none is
     64  40  DONE: of the highest batch that was executed, and not replaced
    104  40  SUSPECT: of the batch that the process died in last, or that the service could not execute
    144   8  how many times in a row the process died in it
    152 256  the operation that is being executed: its client, its length, its first bytes
    408 256  the operation of SUSPECT
    664   8  the position of the operation that is being executed. Before release 0.5 the file ended here
    672   8  the position of the operation of SUSPECT
    680   8  the highest batch that may have been executed before the machine's last boot, which DONE may not cover
    688  16  the id of that boot
"""

from __future__ import annotations

import mmap
import os
from array import array
from pathlib import Path
from struct import Struct
from typing import Final, NamedTuple

from quorate.core import stuck
from quorate.core.context import Core
from quorate.core.guard import waiting_record
from quorate.errors import ConfigurationError
from quorate.host import system
from quorate.messages.skips import NOWHERE, QUERY, Skip, StuckRecord, covers
from quorate.runtime.disk.skipped import FILE as SKIPPED_FILE
from quorate.runtime.disk.skipped import Batch, read_skipped
from quorate.runtime.disk.stuck_file import read_stuck, write_stuck

FILE: Final = "executing"
DEATHS_MAX: Final = 3
"""Number of crashes in one batch after which it is refused. A batch takes milliseconds, so unrelated kills rarely hit
the same one twice.
"""
STUCK_DEATHS: Final = 2
"""Number of crashes in one batch after which its operation is reported as stuck. One may be a kill of all replicas."""
CRASH_BACKOFF_BATCHES: Final = 256
"""Number of batches after a crash for which tentative execution is disabled."""
_MAGIC: Final = b"QUOREXE1"
_POSITION: Final = Struct("q")
_POSITION_AT, _LAST_POSITION_AT, _BEFORE_BOOT_AT, _BOOT_AT = 664, 672, 680, 688
_EXTENSION: Final = 2 * _POSITION.pack(NOWHERE) + bytes(24)
_SIZE: Final = _POSITION_AT + len(_EXTENSION)
_BATCH: Final = Struct("<Q32s")
_COUNT: Final = Struct("<Q")
_OPERATION: Final = Struct("<32sI220s")
_PRESENT_AT, _DONE_AT, _SUSPECT_AT, _DEATHS_AT, _OPERATION_AT, _LAST_WORDS_AT = 24, 64, 104, 144, 152, 408
_NOTHING: Final = bytes(_BATCH.size)
_SHOWN_MAX: Final = 120
"""Maximum number of characters shown of an operation."""


class Suspect(NamedTuple):
    """The batch that last crashed the process, is executing now, or failed in the service."""

    batch: Batch
    deaths: int
    client: bytes
    operation: bytes
    """The first bytes of the operation that was being executed; empty if there was none yet."""
    operation_bytes: int
    is_present: bool = False
    """Whether the batch is executing, or was when the process ended."""
    position: int = NOWHERE

    def describe(self) -> str:
        """Describe the operation and its client for display."""
        if not self.operation_bytes:
            return "no operation: it is the service's `tick`"
        return f"{show_operation(self.operation, self.operation_bytes)} of client {self.client.hex()[:8]}"


class Notes(NamedTuple):
    """The contents of the `executing` file."""

    done: int
    """The highest sequence number that was executed."""
    suspect: Suspect | None


def show_operation(operation: bytes, size: int | None = None) -> str:
    """An operation as text, shortened, with everything escaped that cannot be printed. Example: b'SET greeting
    hello' (18 bytes)."""
    text = repr(operation[:_SHOWN_MAX])
    text = f"{text[:_SHOWN_MAX]}..." if len(text) > _SHOWN_MAX else text
    return f"{text} ({len(operation) if size is None else size} bytes)"


def note_operation(words: memoryview, client: bytes, operation: bytes) -> None:
    """Record the operation about to be executed in *words*, which is `Executing.words`."""
    _OPERATION.pack_into(words, 0, client, len(operation), operation[:220])


def note_reader(words: memoryview, client: bytes) -> None:
    """Record the client whose query is about to run in *words*, which is `Executing.words`."""
    words[: len(client)] = client


class Executing:
    """A replica's memory-mapped record of the batch being executed. Implements `core.guard.Attempts`."""

    def __init__(self, folder: Path, incarnation: str) -> None:
        self._folder = folder
        self._incarnation = incarnation
        self._skipped_path = os.fspath(folder / SKIPPED_FILE)
        self._skipped_stamp = self._stamp()
        self._skipped = read_skipped(folder, incarnation)
        self.stuck = read_stuck(folder, incarnation)
        self.stable = 0
        self._map = _open(folder / FILE, bytes.fromhex(incarnation))
        self.position = memoryview(self._map)[_POSITION_AT:_LAST_POSITION_AT].cast("q")
        self.fatal_reader: Final = self._map[_OPERATION_AT : _OPERATION_AT + 32] if self.position[0] == QUERY else None
        """The client in whose query the last process ended, if any."""
        self.watchdog_cells: Final = array("q", [0, 1])
        """For the native watchdog: a heartbeat, and the running batch's limit as a multiple of `call_cpu_ms`, or 0."""
        self._has_died = self._count_death()
        self.position[0] = NOWHERE
        notes = _read(self._map)
        self.words: Final = memoryview(self._map)[_OPERATION_AT:_LAST_WORDS_AT]
        """The buffer in which `note_operation` records the next operation."""
        self._suspect = notes.suspect
        self._backoff_until = (
            0 if notes.suspect is None else notes.suspect.batch.sequence_number + CRASH_BACKOFF_BATCHES
        )

    @property
    def quiet_file(self) -> mmap.mmap | None:
        """The memory-mapped file, so that native code can do `begin` and `end` itself. None if Python must do so,
        because a batch failed recently or one above the stable checkpoint is skipped or stuck."""
        entries: list[Batch | StuckRecord] = [*self._skipped_now(), *self.stuck]
        unusual = max((one.sequence_number for one in entries), default=0)
        is_quiet = self._suspect is None and unusual <= self.stable and self._done() >= self._backoff_until
        return self._map if is_quiet else None

    @property
    def file(self) -> mmap.mmap:
        """The memory-mapped file, for the native watchdog."""
        return self._map

    @property
    def present(self) -> Batch | None:
        """The batch that is being executed."""
        batch = Batch(*_BATCH.unpack_from(self._map, _PRESENT_AT))
        return batch if batch.sequence_number else None

    def resume(self, core: Core, was_overdue: bool = False) -> None:
        """Before a new core runs, report the operation that has crashed the process repeatedly, if any (STUCK-1). Once
        is enough if it *was_overdue*, so that the native watchdog has replaced the process.

        STUCK-2: after a reboot this file may be outdated, so all batches in the core's log count as replays.
        """
        boot, suspect = system.boot_id(), self._suspect
        if self._map[_BOOT_AT:] != boot:
            _COUNT.pack_into(self._map, _BEFORE_BOOT_AT, core.reads.promised)
            self._map[_BOOT_AT:] = boot or bytes(_SIZE - _BOOT_AT)
        if suspect is not None and self._has_died and (was_overdue or suspect.deaths >= STUCK_DEATHS):
            cause = f"the process died {suspect.deaths} times, last at {suspect.describe()}"
            cause = (
                f"it exceeded call_cpu_ms and ignored the interrupt, at {suspect.describe()}" if was_overdue else cause
            )
            stuck.report(core, StuckRecord(*suspect.batch, suspect.position, cause))

    def is_replay(self, sequence_number: int) -> bool:
        """Whether this replica may have finished a batch of this number before."""
        before_boot: int = _COUNT.unpack_from(self._map, _BEFORE_BOOT_AT)[0]
        return sequence_number <= max(self._done(), before_boot)

    def forget_from(self, sequence_number: int) -> None:
        """Record that the finished batches from this number on were replaced. The mark of the last boot stays, as a
        power cut may have lost the notes of those that replaced them."""
        _BATCH.pack_into(self._map, _DONE_AT, min(self._done(), sequence_number - 1), b"")

    def keep_stuck(self, records: tuple[StuckRecord, ...]) -> bool:
        """Replace the records of stuck operations. Return False if the disk fails."""
        try:
            write_stuck(self._folder, self._incarnation, records)
        except (OSError, ConfigurationError):
            return False
        self.stuck = records
        if records and records[-1].has_next_round:  # one more try, so that a replica that was down can join the vote
            self._has_died = False
        return True

    def begin(self, sequence_number: int, digest: bytes) -> None:
        """Record that a batch is starting."""
        self._map[_OPERATION_AT:_LAST_WORDS_AT] = _NO_OPERATION
        self.watchdog_cells[1] = stuck.batch_limit_factor(self.stuck, sequence_number, digest)
        _BATCH.pack_into(self._map, _PRESENT_AT, sequence_number, digest)

    def end(self, is_executed: bool) -> None:
        """Record that the batch ended without a crash. If it was not executed, record it as the last failed batch
        (`Suspect`)."""
        present, self.watchdog_cells[1] = self._map[_PRESENT_AT:_DONE_AT], 1
        batch = Batch(*_BATCH.unpack(present))
        if not is_executed:
            self._suspect_present(0)
            self._suspect = _read(self._map).suspect
        elif self._suspect is not None and self._suspect.batch == batch:
            self._map[_SUSPECT_AT:_OPERATION_AT] = bytes(_OPERATION_AT - _SUSPECT_AT)
            self._suspect = None
        if is_executed and batch.sequence_number >= self._done():
            self._map[_DONE_AT:_SUSPECT_AT] = present
        self._map[_PRESENT_AT:_DONE_AT] = _NOTHING

    def objection(self, sequence_number: int, digest: bytes) -> str | None:
        """Return the reason to refuse a batch that awaits a vote or crashed the process too often, or None."""
        if (record := waiting_record(self, sequence_number, digest)) is not None:
            return record.describe()
        suspect = self._suspect
        if suspect is None or self.poison_digest(sequence_number) != digest:
            return None
        if covers(self.is_skipped(sequence_number, digest), suspect.position):
            return None
        remedy = (
            "Clients may know its results: remove the cause, such as changed code, and restart the replica"
            if sequence_number <= self._done()
            else f"If all replicas say so, have it skipped with `quorate skip DIR {sequence_number}`; if only this one "
            "does, it will fetch the others' state"
        )
        return (
            f"the process died {suspect.deaths} times when it executed batch {sequence_number}, last at "
            f"{suspect.describe()}. It does not execute it again until it is restarted. {remedy}"
        )

    def poison_digest(self, sequence_number: int) -> bytes | None:
        """Return this batch's digest if it has crashed the process too often."""
        suspect = self._suspect if self._has_died else None
        if suspect is None or suspect.deaths < DEATHS_MAX or suspect.batch.sequence_number != sequence_number:
            return None
        return suspect.batch.digest

    def is_skipped(self, sequence_number: int, digest: bytes) -> Skip:
        """Whether the batch is skipped, or which of its operations are."""
        return self._skipped_now().get(Batch(sequence_number, digest), False)

    def _skipped_now(self) -> dict[Batch, Skip]:
        """Return the skip list, reloading it if its file has changed."""
        stamp = self._stamp()
        if stamp != self._skipped_stamp:
            self._skipped, self._skipped_stamp = read_skipped(self._folder, self._incarnation), stamp
        return self._skipped

    def _stamp(self) -> tuple[int, int, int] | None:
        """Return the skip list's inode, mtime and size, or None if it does not exist."""
        if not os.access(self._skipped_path, os.F_OK):  # the usual case, without the cost of an exception
            return None
        try:
            status = os.stat(self._skipped_path)
        except OSError:
            return None
        return status.st_ino, status.st_mtime_ns, status.st_size

    def is_backing_off(self, sequence_number: int) -> bool:
        """Whether this sequence number closely follows a crash."""
        return sequence_number < self._backoff_until

    def _done(self) -> int:
        """The number of the highest batch that was executed."""
        done: int = _BATCH.unpack_from(self._map, _DONE_AT)[0]
        return done

    def _count_death(self) -> bool:
        """Return whether the last process ended during a batch. If so, count that against the batch."""
        present = self._map[_PRESENT_AT:_DONE_AT]
        if present == _NOTHING:
            return False
        is_same = present == self._map[_SUSPECT_AT:_DEATHS_AT]
        self._suspect_present(1 + (_COUNT.unpack_from(self._map, _DEATHS_AT)[0] if is_same else 0))
        self._map[_PRESENT_AT:_DONE_AT] = _NOTHING
        return True

    def _suspect_present(self, deaths: int) -> None:
        self._map[_SUSPECT_AT:_DEATHS_AT] = self._map[_PRESENT_AT:_DONE_AT]
        _COUNT.pack_into(self._map, _DEATHS_AT, deaths)
        self._map[_LAST_WORDS_AT:_POSITION_AT] = self._map[_OPERATION_AT:_LAST_WORDS_AT]
        _POSITION.pack_into(self._map, _LAST_POSITION_AT, self.position[0])
        self.position[0] = NOWHERE


_NO_OPERATION: Final = bytes(_OPERATION.size)


def read_notes(folder: Path, incarnation: str) -> Notes:
    """Read the `executing` file of a running or stopped replica. A batch in progress is reported as the suspect."""
    path = folder / FILE
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return Notes(0, None)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}") from error
    if len(data) == _POSITION_AT:
        data += _EXTENSION
    if len(data) != _SIZE or data[:_PRESENT_AT] != _MAGIC + bytes.fromhex(incarnation):
        return Notes(0, None)
    notes = _read(data)
    present = Batch(*_BATCH.unpack_from(data, _PRESENT_AT))
    if not present.sequence_number:
        return notes
    return notes._replace(suspect=_suspect(present, 0, data, _OPERATION_AT, _POSITION_AT)._replace(is_present=True))


def _read(data: bytes | mmap.mmap) -> Notes:
    suspect = Batch(*_BATCH.unpack_from(data, _SUSPECT_AT))
    deaths = _COUNT.unpack_from(data, _DEATHS_AT)[0]
    found = _suspect(suspect, deaths, data, _LAST_WORDS_AT, _LAST_POSITION_AT) if suspect.sequence_number else None
    return Notes(_BATCH.unpack_from(data, _DONE_AT)[0], found)


def _suspect(batch: Batch, deaths: int, data: bytes | mmap.mmap, words_at: int, position_at: int) -> Suspect:
    client, size, operation = _OPERATION.unpack_from(data, words_at)
    return Suspect(batch, deaths, client, operation[:size], size, position=_POSITION.unpack_from(data, position_at)[0])


def _open(path: Path, incarnation: bytes) -> mmap.mmap:
    """Map the file. A new one, or one of another incarnation or size, begins with zeros."""
    head = _MAGIC + incarnation
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            if os.read(descriptor, len(head)) != head or os.fstat(descriptor).st_size not in (_POSITION_AT, _SIZE):
                os.ftruncate(descriptor, 0)
                # Write real bytes, so that a full disk fails now and not on a write to the map.
                os.pwrite(descriptor, head.ljust(_POSITION_AT, b"\0"), 0)
            if os.fstat(descriptor).st_size == _POSITION_AT:
                os.pwrite(descriptor, _EXTENSION, _POSITION_AT)
            return mmap.mmap(descriptor, _SIZE)
        finally:
            os.close(descriptor)
    except (OSError, ValueError) as error:
        raise ConfigurationError(f"{path} cannot be written: {error}; a replica writes to its folder") from error
