"""Which replicas are hit or recover, and so which ones may be hit next. Without side effects."""

from __future__ import annotations

from quorate.core.quorum import Quorums, quorums_of
from quorate.lab.chaos.plan import Change, Fault, Step


class Ledger:
    """Lets never more than f replicas be hit, those that have not recovered included. But all may be killed at any
    time, since that takes nothing from them. During a change the lower f of both groups holds."""

    def __init__(self, quorums: Quorums) -> None:
        self._count = quorums.replica_count
        self._change: Change | None = None
        self._held: dict[Step, set[int]] = {}
        """The steps that are not over, and which replicas each of them still holds."""

    @property
    def afflicted(self) -> set[int]:
        """The replicas that are hit or have not recovered."""
        return {replica for held in self._held.values() for replica in held}

    def may_begin(self, step: Step | Change) -> bool:
        """Whether a step may hit its replicas now, or a change may begin."""
        afflicted, change = self.afflicted, self._change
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
        """A step hits its replicas now, or a change begins."""
        assert self.may_begin(step)
        if isinstance(step, Change):
            self._change = step
        else:
            self._held[step] = set(step.replicas)

    def finish(self, change: Change) -> None:
        """A change is made, and its newcomers vote."""
        self._count, self._change = self._count + change.growth, None

    def release(self, step: Step, replica: int) -> None:
        """A replica has recovered from a step."""
        held = self._held[step]
        held.discard(replica)
        if not held:
            del self._held[step]
