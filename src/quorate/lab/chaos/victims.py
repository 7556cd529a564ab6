"""Tracks which replicas are faulty or recovering, and so which fault may start next."""

from __future__ import annotations

from quorate.core.quorum import Quorums, quorums_of
from quorate.lab.chaos.plan import Change, ChangeKind, Fault, Step


class FaultBudget:
    """Keeps the number of faulty or recovering replicas at or below f.

    Killing all at once is always allowed, since it loses no data. During a membership change, the lower f of the two
    groups applies. An endless call overlaps with nothing, since a drop needs all replicas (STUCK-3).
    """

    def __init__(self, quorums: Quorums) -> None:
        self._count = quorums.replica_count
        self._change: Change | None = None
        self._held: dict[Step, set[int]] = {}
        """The unfinished steps, each with the replicas that have not yet recovered from it."""

    @property
    def afflicted(self) -> set[int]:
        """The replicas under a fault or still recovering."""
        return {replica for held in self._held.values() for replica in held}

    def may_begin(self, step: Step | Change) -> bool:
        """Whether a step's fault or reconfiguration may start now."""
        afflicted, change = self.afflicted, self._change
        if ChangeKind.ENDLESS_CALL in (step.fault, change and change.fault):
            return change is None and not afflicted
        if isinstance(step, Change):
            return change is None and afflicted.isdisjoint(step.leaving) and len(afflicted) <= self._faults(step)
        if step.fault is Fault.KILL_ALL:
            return all(other.fault is not Fault.KILL_ALL for other in self._held)
        hit = set(step.replicas)
        if change is not None and hit.intersection(change.joining):  # one that loses its disk never joins (MEMBER-11)
            return False
        return not hit or (not afflicted & hit and len(afflicted | hit) <= self._faults(change))

    def _faults(self, change: Change | None) -> int:
        return quorums_of(self._count + (0 if change is None else min(0, change.growth))).faults

    def begin(self, step: Step | Change) -> None:
        """Record the start of a fault or a change."""
        assert self.may_begin(step)
        if isinstance(step, Change):
            self._change = step
        else:
            self._held[step] = set(step.replicas)

    def finish(self, change: Change) -> None:
        """Record that a change is complete, and its newcomers vote."""
        self._count, self._change = self._count + change.growth, None

    def release(self, step: Step, replica: int) -> None:
        """Record that a replica has recovered from a step."""
        held = self._held[step]
        held.discard(replica)
        if not held:
            del self._held[step]
