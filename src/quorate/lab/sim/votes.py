"""Checks the votes of correct replicas, including across crashes.

A replica must not cast conflicting votes, vote in a view that it has left, or send a vote before it is durable.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from quorate.messages.digests import NULL_DIGEST
from quorate.messages.protocol import Checkpoint, Commit, Message, NewView, Prepare, PrePrepare, ViewChange
from quorate.messages.records import ProposingRecord, Record, RecoveryRecord

Accuse = Callable[[str, str], None]
Proposed: Final = PrePrepare | Prepare
Key = tuple[object, ...]


class Votes:
    """The votes that correct replicas have sent, and the records that they have written."""

    def __init__(self, accuse: Accuse) -> None:
        self._accuse = accuse
        self._sent: dict[Key, bytes] = {}
        self._left: dict[int, int] = {}
        """Each replica's highest VIEW-CHANGE view. It has left all earlier views."""
        self._written: dict[tuple[int, Key], Any] = {}
        self._writers: set[int] = set()
        """Replicas that have written to disk. Empty in diskless runs, where votes need not be durable."""

    def see_persisted(self, replica: int, record: Record) -> None:
        """Track a record that a replica has persisted.

        A completed recovery clears the views that the replica is known to have left, since it has forgotten them.
        """
        if record == RecoveryRecord(True) and self._written.get((replica, record.key())) != record:
            self._left.pop(replica, None)
        self._written[replica, record.key()] = record
        self._writers.add(replica)

    def see_sent(self, replica: int, message: Message) -> None:
        """Check that a replica's own message is durable, and consistent with its earlier votes."""
        if isinstance(message, PrePrepare | Prepare | Commit):
            self._check_once(replica, message, (type(message), replica, message.view, message.sequence_number))
            if message.view < self._left.get(replica, 0):
                self._accuse("no going back", f"replica {replica} left view {message.view} and sent {message}")
        elif isinstance(message, Checkpoint):
            self._check_once(replica, message, (Checkpoint, replica, message.sequence_number))
        elif isinstance(message, ViewChange):
            self._left[replica] = max(message.view, self._left.get(replica, 0))
        if replica in self._writers and not self._is_durable(replica, message):
            self._accuse("durable votes", f"replica {replica} sent what its disk does not have: {message}")

    def _check_once(self, replica: int, message: PrePrepare | Prepare | Commit | Checkpoint, key: Key) -> None:
        if self._sent.setdefault(key, message.digest) != message.digest:
            self._accuse("one vote", f"replica {replica} sent two different {type(message).__name__}s: {message}")

    def _is_durable(self, replica: int, message: Message) -> bool:
        written = self._written
        match message:
            case PrePrepare() if written.get((replica, ("proposing",))) == ProposingRecord(message.view, False):
                return True  # not a vote (EARLY-1)
            case PrePrepare() | Prepare():
                record = written.get((replica, ("pre-prepared", message.sequence_number, message.digest)))
                has_body = message.digest == NULL_DIGEST or (replica, ("batch", message.digest)) in written
                return record is not None and record.view >= message.view and has_body
            case Commit():
                record = written.get((replica, ("prepared", message.sequence_number)))
                return record is not None and record.digest == message.digest and record.view >= message.view
            case ViewChange() | NewView():
                record = written.get((replica, ("view", isinstance(message, ViewChange))))
                return record is not None and record.view >= message.view
            case Checkpoint():
                record = written.get((replica, ("checkpoint", message.sequence_number)))
                return record is not None and record.digest == message.digest
        return True
