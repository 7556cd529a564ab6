"""A `DiskWriter` that writes votes in native code, either inline or in a thread that does not hold the GIL."""

from __future__ import annotations

import asyncio
import os
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import TypeVar

from quorate.messages.records import Record
from quorate.persistence.compiled_votes import CompiledJournal
from quorate.runtime.disk.disk_writer import VOTES, DiskWriter, States

_Result = TypeVar("_Result")


class CompiledDiskWriter(DiskWriter):
    """Commits votes to a `CompiledJournal`."""

    def __init__(self, journal: CompiledJournal, states: States) -> None:
        super().__init__(journal, states)
        self._journal = journal
        self.writer = journal.writer
        """The native writer."""
        self._unfinished: deque[tuple[int, Callable[[], None]]] = deque()
        """Pending commit numbers, each with its callback."""
        self._trouble = 0
        self._stable = 0
        self.is_listening = False
        """Whether disk notifications come from the event loop instead of a native driver."""

    def commit(self, records: Sequence[Record], then: Callable[[], None]) -> None:
        """Write *records*, and call *then* once they are durable. See `DiskWriter.commit`."""
        number, is_finished = self._journal.commit(records)
        if is_finished and not self._unfinished:
            then()
            return
        self._unfinished.append((number, then))
        if not self.is_listening:
            self.is_listening = True
            asyncio.get_running_loop().add_reader(self.writer.fileno(), self._hear)

    def before_checkpoint(self, write: Callable[[], _Result]) -> Future[_Result]:
        """Run *write* in the state's thread. Later records that refer to a checkpoint wait for it."""
        self.writer.announce_state()
        state = super().before_checkpoint(write)
        state.add_done_callback(self._end_state)
        return state

    def detach(self) -> None:
        """Drop all callbacks and unregister from the event loop."""
        super().detach()
        self._unfinished.clear()
        asyncio.get_running_loop().remove_reader(self.writer.fileno())

    def _end_state(self, state: Future[_Result]) -> None:
        if not state.cancelled() and state.exception() is None:
            self.writer.state_written()

    def _hear(self) -> None:
        finished, trouble, stable = self.writer.news()
        while self._unfinished and self._unfinished[0][0] <= finished:
            _, then = self._unfinished.popleft()
            then()
        self.learn(trouble, stable)

    def learn(self, trouble: int, stable: int) -> None:
        """Apply the writer's status: *trouble* is its errno or 0, and *stable* the stable checkpoint on disk."""
        if trouble != self._trouble:
            self._trouble = trouble
            self._tell(VOTES, OSError(trouble, os.strerror(trouble)) if trouble else None)
        if stable > self._stable:
            self._stable = stable
            self._forget_states(stable)
