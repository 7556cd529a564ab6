"""Checks what a service reports about its changes. The runtime relies on it for watches and for the state log."""

from __future__ import annotations

from collections.abc import Callable

from quorate.contract.hooks import Hooks
from quorate.contract.tracking import UNTRACKED
from quorate.lab.sim.disk import Leaves
from quorate.messages.rows import RowChanges, apply_rows


class ChangeReports:
    """Checks a service's `read_tracker` and `record_changes` hooks against its actual state changes.

    It only observes, and makes no extra calls to the service.
    """

    def __init__(self, hooks: Hooks, accuse: Callable[[str, str], None]) -> None:
        self._hooks = hooks
        self._accuse = accuse
        self._answers: dict[bytes, tuple[bytes, tuple[int, ...]]] = {}
        """The last answer to each query, and its dependencies."""
        self._recorded: Leaves = {}
        self._changes = RowChanges()
        if hooks.record_changes is not None:
            hooks.record_changes(self._changes)

    def query(self, operation: bytes, run: Callable[[], bytes | None]) -> bytes | None:
        """Run a query with dependency tracking, as a watch would (RO-9), and return its result.

        Report a violation if the result changed although none of its dependencies did.
        """
        if (tracker := self._hooks.read_tracker) is None:
            return run()
        self._answers = {key: one for key, one in self._answers.items() if tracker.changed.isdisjoint(one[1])}
        tracker.changed.clear()
        tracker.start()
        try:
            answer = run()
        finally:
            dependencies = tracker.stop()
        if answer is not None and UNTRACKED not in dependencies:
            tracker.watched.update(dependencies)
            if self._answers.setdefault(operation, (answer, dependencies))[0] != answer:
                self._accuse("reported changes", f"a watch of {operation!r} would have missed a change")
        return answer

    def forget_answers(self) -> None:
        """Drop the recorded answers after the state was replaced, which wakes every watch."""
        self._answers.clear()

    def check_leaves(self, sequence_number: int, leaves: Leaves) -> None:
        """Check that the recorded changes add up to the leaves of this checkpoint."""
        while self._changes:
            path, change = self._changes.popitem()
            self._recorded[path] = apply_rows(self._recorded[path], change[:1]) if isinstance(change, tuple) else change
        recorded = {path: data for path, data in self._recorded.items() if data}
        if self._hooks.record_changes is not None and recorded != leaves:
            self._accuse("reported changes", f"the state log would not hold checkpoint {sequence_number}")
