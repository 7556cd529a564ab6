"""Writes to the disk in threads of its own, so that a slow disk does not stop the replica.

One thread writes votes, and another writes checkpoints, which may be large. Failed writes are retried indefinitely;
meanwhile `trouble` is set and the replica does not participate. With async durability, votes are written on the event
loop and synced in the background.

With the compiled parts, `runtime.disk.compiled_writer` writes the votes.
"""

from __future__ import annotations

import asyncio
import os
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any, Final, Protocol, TypeVar

from quorate.messages.records import CheckpointRecord, Record, StableRecord
from quorate.messages.rows import Change
from quorate.messages.tree import Path as TreePath
from quorate.persistence.patrol import Damage
from quorate.persistence.votes import FileJournal

RETRY_SECONDS: Final = 0.5
"""Delay before a failed write is retried."""
ASYNC_SECONDS: Final = 0.005
"""Maximum delay before votes are synced under async durability."""
VOTES_A_LOOK: Final = 128 << 10
STATE_A_LOOK: Final = 1 << 20
"""Bytes read per scrub step. Vote writes wait for the step."""
PAUSE_INTERVALS: Final = 40
"""Number of scrub intervals to skip after a complete pass. Small files would otherwise be read several times a
second."""
VOTES: Final = "votes"
STATE: Final = "state"
_Result = TypeVar("_Result")


class GivenUp(Exception):
    """A checkpoint write was still failing when the replica stopped."""


class CheckedFile(Protocol):
    """The journal interface for background integrity checks."""

    path: Path

    @property
    def passes(self) -> int:
        """Number of completed integrity scans by `look`."""

    def look(self, size: int) -> Damage | None:
        """Check that the file is still at its path, and verify its next *size* bytes. Return any damage found."""

    def rewrite(self) -> None:
        """Write the file anew."""

    def close(self) -> None:
        """Close the file."""


class States(Protocol):
    """Checkpoint storage: `persistence.state.StateLog` or `runtime.disk.stored_state.StoredStates`."""

    @property
    def spare_bytes(self) -> int:
        """Bytes of reusable space inside the files, or a negative number if they must grow to hold the current state.
        Thread-safe."""

    @property
    def damaged(self) -> list[str]:
        """The names of the damaged files not yet rewritten. Thread-safe."""

    @property
    def lacks_leaves(self) -> bool:
        """Whether `write` needs leaves to be supplied again to repair the damaged files. Thread-safe."""

    def write(self, sequence_number: int, changes: Mapping[Any, Any], /) -> list[TreePath]:
        """Write the changes. Return the leaves that must be rewritten."""

    def stabilise(self, sequence_number: int) -> None:
        """Mark a checkpoint as stable, so that earlier states can be dropped."""

    @property
    def passes(self) -> int:
        """Number of completed integrity scans by `look`."""

    def look(self, size: int) -> Damage | None:
        """Check that the files are still at their paths, and verify their next *size* bytes. Return any damage
        found."""

    def close(self) -> None:
        """Close the files."""


class DiskWriter:
    """Writes and scrubs a replica's journal and checkpoints in threads. Call its methods on the event loop."""

    def __init__(self, journal: CheckedFile, states: States) -> None:
        self._file = journal
        self.states: Final = states
        self._writers = {name: ThreadPoolExecutor(1, name) for name in (VOTES, STATE)}
        self._closing = Event()
        self._is_closed = False
        self._troubles: dict[str, str] = {}
        self._newest_state: Future[Any] | None = None
        self._next_look: asyncio.TimerHandle | None = None
        self._looks = 0
        """Number of scrub steps in progress."""
        self._passes = dict.fromkeys(self._writers, 0)
        self._pauses = dict.fromkeys(self._writers, 0)
        self.damages: Counter[str] = Counter()
        """Counts of disk corruption detected at run time."""
        self.when_damaged: Callable[[str], None] = lambda what: None
        """Called on the event loop when something is found damaged."""
        self.when_changed: Callable[[], None] = lambda: None
        """Called on the event loop when a disk failure begins or ends."""

    @property
    def trouble(self) -> str | None:
        """The current disk write error, or None."""
        return next(iter(self._troubles.values()), None)

    @property
    def spare_bytes(self) -> int:
        """Bytes of reusable space inside the state files. See `States.spare_bytes`."""
        return self.states.spare_bytes

    def commit(self, records: Sequence[Record], then: Callable[[], None]) -> None:
        """Write *records*, and call *then* on the event loop once they are as durable as the setting promises. Records
        that refer to a checkpoint are written after its state. The callbacks run in commit order."""
        raise NotImplementedError

    def keep_state(self, sequence_number: int, leaves: Mapping[Any, Change]) -> Future[list[TreePath]]:
        """Start writing a checkpoint's changed leaves. Once they are on disk, the future resolves to the paths of the
        leaves that the next write must include (`StateLog.write`)."""
        return self.before_checkpoint(partial(self._write_state, sequence_number, leaves, asyncio.get_running_loop()))

    def before_checkpoint(self, write: Callable[[], _Result]) -> Future[_Result]:
        """Run *write* in the state's thread. Later records that refer to a checkpoint wait for it."""
        self._newest_state = self._submit(self._writers[STATE], write)
        return self._newest_state

    def look(self, every: float) -> None:
        """Scrub part of the files at intervals of *every* seconds. A later call replaces the interval; 0 stops it."""
        if self._next_look is not None:
            self._next_look.cancel()
        if self._closing.is_set() or not every:
            return
        loop = asyncio.get_running_loop()
        self._next_look = loop.call_later(every, self.look, every)
        if self._looks == 0 and not self._troubles:
            self._start_look(VOTES, self._file, VOTES_A_LOOK)
            self._start_look(STATE, self.states, STATE_A_LOOK)

    def _start_look(self, name: str, files: CheckedFile | States, size: int) -> None:
        if files.passes != self._passes[name]:
            self._passes[name], self._pauses[name] = files.passes, PAUSE_INTERVALS
        if self._pauses[name]:
            self._pauses[name] -= 1
        else:
            self._submit_look(name, files, size)

    async def check_paths(self) -> None:
        """Check that no file was deleted or replaced, without reading the contents."""
        for name, files in ((VOTES, self._file), (STATE, self.states)):
            if name not in self._troubles:
                await asyncio.shield(asyncio.wrap_future(self._submit_look(name, files, 0)))

    def _submit_look(self, name: str, files: CheckedFile | States, size: int) -> Future[None]:
        self._looks += 1
        return self._submit(
            self._writers[name], self._look, name, partial(files.look, size), asyncio.get_running_loop()
        )

    def close(self) -> None:
        """Finish the writes in progress, abandon failing ones, and close the files."""
        if self._is_closed:
            return
        self._is_closed = True
        self._closing.set()
        for thread in self._writers.values():
            thread.shutdown(wait=True, cancel_futures=True)
        self._file.close()
        self.states.close()

    def detach(self) -> None:
        """Drop all callbacks, so that a closed keeper and its replica can be freed."""
        self.look(0)
        self.when_damaged, self.when_changed = lambda what: None, _nothing

    def _forget_states(self, stable: int) -> None:
        """Schedule the removal of the states before checkpoint *stable*."""
        self._submit(self._writers[STATE], self._stabilise, stable, asyncio.get_running_loop())

    def _submit(self, thread: ThreadPoolExecutor, work: Callable[..., _Result], *arguments: object) -> Future[_Result]:
        """Queue work. `close` runs in another thread, and may come at any moment; later work is cancelled."""
        try:
            return thread.submit(work, *arguments)
        except RuntimeError:
            if not self._closing.is_set():
                raise
            dropped: Future[_Result] = Future()
            dropped.cancel()
            return dropped

    # ---------------------------------------------------------------------------------------- in the threads

    def _write_state(
        self, sequence_number: int, leaves: Mapping[TreePath, Change], loop: asyncio.AbstractEventLoop
    ) -> list[TreePath]:
        wanted: list[TreePath] = []

        def write() -> None:
            wanted[:] = self.states.write(sequence_number, leaves)

        if not self._insist(STATE, write, write, loop):
            raise GivenUp
        return wanted

    def _look(self, name: str, look: Callable[[], Damage | None], loop: asyncio.AbstractEventLoop) -> None:
        found: list[Damage] = []

        def work() -> None:
            found.extend(filter(None, (look(),)))

        again = self._file.rewrite if name == VOTES else work
        self._insist(name, work, again, loop)
        _call(loop, partial(self._end_look, found))

    def _stabilise(self, sequence_number: int, loop: asyncio.AbstractEventLoop) -> None:
        drop = partial(self.states.stabilise, sequence_number)
        self._insist(STATE, drop, drop, loop)

    def _insist(
        self, name: str, work: Callable[[], None], again: Callable[[], None], loop: asyncio.AbstractEventLoop
    ) -> bool:
        """Run *work*, and after an OSError retry with *again* until it succeeds. Returns False if closed first."""
        while True:
            try:
                work()
            except OSError as refusal:
                error = refusal
            else:
                if name in self._troubles:
                    _call(loop, partial(self._tell, name, None))
                return True
            _call(loop, partial(self._tell, name, error))
            if self._closing.wait(RETRY_SECONDS):
                return False
            work = again

    # ---------------------------------------------------------------------------------------- on the loop again

    def _end_look(self, found: list[Damage]) -> None:
        self._looks -= 1
        for damage in found:
            self.damages[f"STORAGE: {damage.path.name} was damaged; it is written anew"] += 1
            self.when_damaged(str(damage))

    def _tell(self, name: str, error: OSError | None) -> None:
        before = self.trouble
        if error is None:
            self._troubles.pop(name, None)
        else:
            path = self._file.path if name == VOTES else self._file.path.parent
            self._troubles[name] = f"{path} cannot be written: {error.strerror or os.strerror(error.errno or 0)}"
        if self.trouble != before:
            self.when_changed()


class PythonDiskWriter(DiskWriter):
    """A `DiskWriter` that writes votes in a Python thread."""

    def __init__(self, journal: FileJournal, states: States, is_synced: bool) -> None:
        super().__init__(journal, states)
        self._journal = journal
        self._is_synced = is_synced
        self._syncer = ThreadPoolExecutor(1, "sync")
        self._is_syncing = False
        self._committing = 0
        """Number of commits in progress."""

    def commit(self, records: Sequence[Record], then: Callable[[], None]) -> None:
        """Write *records*, and call *then* once they are durable. See `DiskWriter.commit`."""
        loop = asyncio.get_running_loop()
        if self._is_appended_at_once(records):
            then()
            self._after_commit(records, loop)
            return
        state = self._newest_state if _speak_of_a_state(records) else None
        work = self._submit(self._writers[VOTES], self._commit, records, state, loop)
        self._committing += 1

        def end() -> None:
            self._committing -= 1
            if not work.cancelled() and work.result():
                then()
                self._after_commit(records, loop)

        work.add_done_callback(lambda _: _call(loop, end))

    def close(self) -> None:
        """Stop the threads, abandoning failing writes."""
        self._closing.set()
        self._syncer.shutdown(wait=True, cancel_futures=True)
        super().close()

    def _is_appended_at_once(self, records: Sequence[Record]) -> bool:
        """Append records directly on the event loop, and return whether that succeeded. This requires async durability,
        an idle writer thread, and no records that wait for a checkpoint's state."""
        is_free = self._committing + self._looks == 0 and self._journal.is_ready and not _speak_of_a_state(records)
        if self._is_synced or not is_free:
            return False
        try:
            self._journal.append(records)
        except OSError as error:
            self._tell(VOTES, error)
            return False
        return True

    def _after_commit(self, records: Sequence[Record], loop: asyncio.AbstractEventLoop) -> None:
        if not self._is_synced and not self._is_syncing:
            self._is_syncing = True
            self._submit(self._syncer, self._sync, loop)
        for record in records:
            if isinstance(record, StableRecord):
                self._forget_states(record.sequence_number)

    # ---------------------------------------------------------------------------------------- in the threads

    def _commit(
        self, records: Sequence[Record], state: Future[list[TreePath]] | None, loop: asyncio.AbstractEventLoop
    ) -> bool:
        if state is not None and state.exception() is not None:
            return False
        return self._insist(VOTES, lambda: self._journal.append(records), self._journal.rewrite, loop)

    def _sync(self, loop: asyncio.AbstractEventLoop) -> None:
        self._closing.wait(ASYNC_SECONDS)
        self._is_syncing = False
        try:
            self._journal.sync()
        except OSError as error:
            _call(loop, partial(self._tell, VOTES, error))
            _call(loop, partial(self.commit, (), _nothing))


def _call(loop: asyncio.AbstractEventLoop, what: Callable[[], None]) -> None:
    """Call on the event loop, unless the replica has stopped meanwhile."""
    with suppress(RuntimeError):
        loop.call_soon_threadsafe(what)


def _speak_of_a_state(records: Sequence[Record]) -> bool:
    """Whether these records refer to a checkpoint, and so must be written after its state. A locally taken checkpoint
    is on disk already, but a fetched one may not be."""
    return any(isinstance(record, CheckpointRecord | StableRecord) for record in records)


def _nothing() -> None:
    """Do nothing."""
