"""A service wrapper that reports a correct replica's executions to the invariant checker (`Judge`)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from typing import NamedTuple

from quorate.contract.headroom import NO_LIMIT, new_headroom
from quorate.contract.hooks import ServiceWrapper
from quorate.contract.tracking import Tracker
from quorate.core.ports import Context, Service
from quorate.errors import NotReady
from quorate.lab.sim.change_reports import ChangeReports
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.disk import Disk, leaves_of
from quorate.lab.sim.plan import RotKind
from quorate.lab.sim.register import RegisterService
from quorate.lab.sim.rot import damage, hashed, is_whole
from quorate.lab.sim.stored import WatchedTree, is_whole_on, rot_node
from quorate.messages.tree import Path
from quorate.services.store import tree_of


class PendingExecution(NamedTuple):
    """An executed operation that has not been reported to the invariant checker yet."""

    place: int
    """Index of the operation in its batch."""
    operation: bytes
    context: Context
    result: bytes | None
    """The result. None: the service raised."""
    headroom: int


class ObservedService(ServiceWrapper):
    """Wraps a service to write its checkpoints to disk, and report its executions to the invariant checker.

    An execution is reported only when a message about it leaves the process, because until then a crash undoes it.
    Executions on corrupt state are not reported: the replica counts among the f faulty ones until it is repaired.
    """

    def __init__(self, service: Service, disk: Disk, replica: int, judge: Judge) -> None:
        super().__init__(service)
        self.before_execute: Callable[[bytes, bytes], None] | None = None
        self._disk = disk
        self._replica = replica
        self._judge = judge
        self._position = (0, 0)
        """The sequence number that was executed last, and the place of the operation in its batch."""
        self._changes: dict[tuple[bytes, bytes], int] = {}
        """Sequence number at which each at-most-once (client, operation) was executed."""
        self._unseen: list[PendingExecution] = []
        self._hashing: int | None = None
        """The checkpoint whose digest the service is still computing."""
        self._newest = 0
        """The newest checkpoint."""
        self._is_damaged = False
        self._newest_when_it_rotted = 0
        self._headroom = self.hooks.disk_headroom or new_headroom()
        self.tree = tree_of(service)
        self._has_rotted = False
        self._reports = ChangeReports(self.hooks, self._accuse_unless_rotted)
        tracker = self.hooks.read_tracker
        self.hooks = replace(
            self.hooks,
            compiled=None,
            disk_headroom=self._headroom,
            stored_tree=None if self.tree is None else WatchedTree(self.tree, self._go_on_from),
            read_tracker=tracker and Tracker(tracker.was_written),  # `ChangeReports` has the watches' part
        )

    def tell(self, sequence_number: int) -> None:
        """Report the executions up to *sequence_number* to the invariant checker."""
        while self._unseen and self._unseen[0].context.sequence_number <= sequence_number:
            self._tell(self._unseen.pop(0))

    def tell_oldest(self, committed: int) -> None:
        """Report the oldest unreported batch to the checker, unless it is tentative. Called when a reply is sent."""
        if self._unseen and self._unseen[0].context.sequence_number <= committed:
            self.tell(self._unseen[0].context.sequence_number)

    def _tell(self, seen: PendingExecution) -> None:
        operation, context = seen.operation, seen.context
        self._judge.see_execution(self._replica, seen.place, operation, context, seen.result, seen.headroom)
        if self._judge.is_said_once(context.client, operation):
            number = self._changes.setdefault((context.client, operation), context.sequence_number)
            if number != context.sequence_number:
                self._judge.see_operation_twice(self._replica, operation, context.sequence_number)

    # Memory corruption

    def rot(self, kind: RotKind, place: float) -> bool:
        """Silently corrupt the service's state, unless it is already corrupt. Return whether anything changed."""
        if self.tree is not None:
            # Let the replica report the damage. A store verifies its reads, so results and checkpoints stay checked.
            self._judge.distrust(self._replica)
            return rot_node(self._disk.store, self.tree.root, place)
        if not self.is_sound or not isinstance(self.inner, RegisterService):
            return False
        if not damage(self.inner, kind, place):
            return False
        self._is_damaged, self._newest_when_it_rotted = True, self._newest
        self._has_rotted = True
        self._judge.see_rot(self._replica)
        return True

    def _accuse_unless_rotted(self, rule: str, text: str) -> None:
        if not self._has_rotted:
            self._judge.accuse(rule, f"replica {self._replica}: {text}")

    @property
    def is_sound(self) -> bool:
        """Whether the service's state is intact.

        A corrupted state counts as intact again once it is refetched, or overwritten so that a later checkpoint matches
        the other replicas'.
        """
        if self.tree is not None:
            return self.tree.damage is None and is_whole_on(self._disk.store, self.tree.root)
        if not self._is_damaged:
            return True
        is_later = self._newest > self._newest_when_it_rotted
        return is_later and self._judge.is_agreed(self._replica, self._newest) and is_whole(self.inner, self._newest)

    # The service

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Execute one operation, and record it for the invariant checker."""
        if self.before_execute is not None:
            self.before_execute(operation, context.client)
        headroom = self._headroom[0]
        try:
            result = self.inner.execute(operation, context)
        except (MemoryError, NotReady):
            raise  # the replica undoes the batch and tries it again (GUARD-2)
        except Exception as error:
            self._see(operation, context, None, headroom)
            self._judge.see_raised(self._replica, operation, error)
            raise
        self._see(operation, context, result, headroom)
        return result

    def tick(self, context: Context) -> None:
        """Run the service's tick, and record it."""
        headroom = self._headroom[0]
        try:
            self.inner.tick(context)
        finally:
            if self.tree is None or self.tree.damage is None:
                self._see(b"", context, b"", headroom)

    def _see(self, operation: bytes, context: Context, result: bytes | None, headroom: int) -> None:
        number, index = self._position
        index = index + 1 if number == context.sequence_number else 0
        self._position = (context.sequence_number, index)
        if not self._is_damaged:
            is_reported = headroom < NO_LIMIT // 2  # before that, the count is not replicated
            self._unseen.append(
                PendingExecution(index, operation, context, result, headroom if is_reported else NO_LIMIT)
            )

    def checkpoint(self, sequence_number: int) -> bytes | None:
        """Take a checkpoint, and stage it for the disk."""
        digest = self.inner.checkpoint(sequence_number)
        self._newest = sequence_number
        self._hashing = sequence_number if digest is None else None
        if digest is not None:
            self._stage(sequence_number, digest)
        return digest

    def digest(self, sequence_number: int) -> bytes | None:
        """The digest of a checkpoint. Once it is known, the checkpoint is written to the disk."""
        digest = self.inner.digest(sequence_number)
        if digest is not None and sequence_number == self._hashing:
            self._hashing = None
            self._stage(sequence_number, digest)
        return digest

    def _stage(self, sequence_number: int, digest: bytes) -> None:
        if self.tree is None:
            leaves = leaves_of(self.inner, sequence_number, digest)
            self._reports.check_leaves(sequence_number, leaves)
            self._disk.stage(sequence_number, leaves)

    def _go_on_from(self, sequence_number: int) -> None:
        self._reports.forget_answers()
        self._newest, self._position = sequence_number, (0, 0)
        self._changes = {said: number for said, number in self._changes.items() if number <= sequence_number}

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Install a fetched state, and stage it for the disk. Later executions are undone."""
        self.inner.install(sequence_number, leaves)
        self._go_on_from(sequence_number)
        self._stage(sequence_number, hashed(self.inner, sequence_number))
        if self._is_damaged and is_whole(self.inner, sequence_number):
            self._is_damaged = False
            self._judge.see_repaired(self._replica)

    def query(self, operation: bytes, context: Context) -> bytes | None:
        """The result of an operation that changes nothing."""
        try:
            return self._reports.query(operation, lambda: self.inner.query(operation, context))
        except NotReady:
            raise  # the operation is ordered instead
        except Exception as error:
            self._judge.see_raised(self._replica, operation, error)
            raise

    def only_reads(self, operation: bytes) -> bool:
        """Whether the operation is read-only."""
        return self.inner.only_reads(operation)

    def next_deadline(self) -> int | None:
        """When the service wants a tick."""
        return self.inner.next_deadline()

    def revert(self) -> None:
        """Roll back to the newest checkpoint, and drop the unreported executions after it.

        Those operations will either be executed again at the same position, or were never committed.
        """
        self.inner.revert()
        self._reports.forget_answers()
        self._unseen = [seen for seen in self._unseen if seen.context.sequence_number <= self._newest]
        self._position = (0, 0)

    def release(self, keep: Collection[int]) -> None:
        """Release all checkpoints except *keep*."""
        self.inner.release(keep)

    def fetch(self, sequence_number: int, path: Path) -> bytes | None:
        """A node of a held checkpoint's tree."""
        return self.inner.fetch(sequence_number, path)
