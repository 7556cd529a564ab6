"""Drivers, which turn the core's effects into disk and network I/O."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple, cast

from quorate.config import ClusterConfiguration
from quorate.core.effects import (
    Broadcast,
    CloseLinks,
    Effect,
    Move,
    Persist,
    Restart,
    Send,
    SendReply,
    Trace,
    begins_with_proposal,
)
from quorate.messages.protocol import BackupPieces, LogEntries
from quorate.messages.records import Record
from quorate.persistence.memory import MemoryJournal
from quorate.runtime.disk.disk_writer import DiskWriter
from quorate.runtime.open_links import Roster
from quorate.runtime.ports import Journal, Link

TURNS_AHEAD_MAX: Final = 16
"""Maximum number of event loop turns whose effects may be waiting for the disk."""
REVOKED: Final = "its client was revoked"


class _Answer(NamedTuple):
    """A frame sent by the runtime, queued in order with the core's effects."""

    link: Link
    frame: bytes


def records_of(effects: Sequence[Effect]) -> list[Record]:
    """Return the records of the `Persist` effects."""
    return [effect.record for effect in effects if isinstance(effect, Persist)]


class Driver:
    """Base class of drivers. Subclasses must persist records before sending messages that depend on them."""

    def __init__(self, roster: Roster, trace: Callable[[Trace], None]) -> None:
        self._roster = roster
        self._trace = trace
        self.dropped_frames = 0
        """Frames that found no open link, or a full queue. The protocol retransmits as needed."""
        self.when_free: Callable[[], None] = lambda: None
        """Called when the disk backlog or failure status changes, so that a postponed event loop turn can run."""
        self.when_moved: Callable[[ClusterConfiguration], None] = lambda configuration: None
        """Called when the configuration has ended, and all its records are written."""
        self.when_restarting: Callable[[Restart], None] = lambda restart: None
        """Called when the core needs a new process, and all its records are written."""

    def perform(self, effects: Sequence[Effect]) -> None:
        """Perform the effects of one event loop turn."""
        raise NotImplementedError

    def send_when_written(self, link: Link, frame: bytes) -> None:
        """Send a frame once all records queued so far are written."""
        self.perform([cast(Effect, _Answer(link, frame))])

    @property
    def is_behind(self) -> bool:
        """Whether the disk backlog is too long for another event loop turn."""
        return False

    @property
    def turn_counts(self) -> tuple[int, int] | None:
        """The total number of event loop turns, and the number run entirely in native code. None for a Python
        driver."""
        return None

    @property
    def trouble(self) -> str | None:
        """The current disk write error, or None."""
        return None

    @property
    def damages(self) -> Mapping[str, int]:
        """Counts of detected disk corruption, by description."""
        return {}

    def records(self) -> list[Record]:
        """The records held in memory by a diskless replica (`runtime.exec_state`)."""
        return []

    def release(self, effects: Sequence[Effect]) -> None:
        """Perform all effects except `Persist`. Call this once the records are written."""
        for effect in effects:  # the frequent ones first; `match` would try each pattern for each effect
            if isinstance(effect, Persist):
                continue
            if isinstance(effect, Broadcast):
                for link in self._roster.replicas():
                    self._send(link, effect.frame)
            elif isinstance(effect, SendReply):
                reply, frame = effect
                if isinstance(reply, (BackupPieces, LogEntries)):
                    links = self._roster.backing_up(reply.client)
                else:
                    links = self._roster.receivers(reply)
                for link in links:
                    self._send(link, frame)
            else:
                self._release_rare(effect)

    def _release_rare(self, effect: Effect | _Answer) -> None:
        match effect:
            case Send(receiver, _, frame):
                self._send(self._roster.replica(receiver), frame)
            case _Answer(link, frame):
                self._send(link, frame)
            case CloseLinks(client):
                for link in tuple(self._roster.client(client)):
                    link.close(REVOKED)
            case Move(configuration):
                self.when_moved(configuration)
            case Restart():
                self.when_restarting(effect)
            case Trace():
                self._trace(effect)

    def _send(self, link: Link | None, frame: bytes) -> None:
        if link is None or not link.send(frame):
            self.dropped_frames += 1


class SyncDriver(Driver):
    """Carries out the effects of a turn in their order. The records of the whole turn are written first and together
    (a group commit), so nothing is sent before what it depends on is written. Without a journal nothing is written."""

    def __init__(self, journal: Journal | None, roster: Roster, trace: Callable[[Trace], None]) -> None:
        super().__init__(roster, trace)
        self._journal = journal

    def perform(self, effects: Sequence[Effect]) -> None:
        """Write a turn's records, then perform its other effects."""
        if self._journal is not None:
            records = records_of(effects)
            if records:
                self._journal.append(records)
        self.release(effects)

    def records(self) -> list[Record]:
        """The records held in memory by a diskless replica."""
        return self._journal.records() if isinstance(self._journal, MemoryJournal) else []


class AsyncDriver(Driver):
    """A driver that commits asynchronously.

    Turns continue during a commit. Their effects queue in order, and form the next group commit.
    """

    def __init__(self, keeper: DiskWriter, roster: Roster, trace: Callable[[Trace], None]) -> None:
        super().__init__(roster, trace)
        self._keeper = keeper
        self._waiting: list[Sequence[Effect]] = []
        self._is_committing = False
        keeper.when_changed = self._look_again

    @property
    def is_behind(self) -> bool:
        """Whether the disk backlog is too long for another event loop turn."""
        return len(self._waiting) >= TURNS_AHEAD_MAX

    @property
    def trouble(self) -> str | None:
        """The current disk write error, or None."""
        return self._keeper.trouble

    @property
    def damages(self) -> Mapping[str, int]:
        """Counts of detected disk corruption, by description."""
        return self._keeper.damages

    def perform(self, effects: Sequence[Effect]) -> None:
        """Carry out the effects of a turn, once its records are written."""
        if begins_with_proposal(effects):
            self._waiting.append(effects[:1])
            self._commit()
            effects = effects[1:]
        if effects:
            self._waiting.append(effects)
        self._commit()

    def _commit(self) -> None:
        while self._waiting and not self._is_committing:
            turns, self._waiting = self._waiting, []
            records = [record for effects in turns for record in records_of(effects)]
            if records:
                self._is_committing = True
                self._keeper.commit(records, partial(self._end, turns))
            else:
                self._let_out(turns)

    def _end(self, turns: list[Sequence[Effect]]) -> None:
        was_behind = self.is_behind
        self._is_committing = False
        self._let_out(turns)
        self._commit()
        if was_behind:
            self.when_free()

    def _let_out(self, turns: list[Sequence[Effect]]) -> None:
        for effects in turns:
            self.release(effects)

    def _look_again(self) -> None:
        self.when_free()
