"""Aggregate statistics shared by seed runs and Twins runs."""

from __future__ import annotations

from typing import Protocol


class Counts(Protocol):
    """The counters in every simulation outcome."""

    @property
    def messages(self) -> int: ...
    @property
    def time(self) -> int: ...
    @property
    def views(self) -> int: ...
    @property
    def executed(self) -> int: ...
    @property
    def completed(self) -> int: ...


class Sums:
    """Totals over many simulation runs."""

    def __init__(self) -> None:
        self.messages = 0
        self.virtual_time = 0
        self.views = 0
        self.executed = 0
        self.completed = 0
        self.seconds = 0.0

    def count(self, outcome: Counts, seconds: float) -> None:
        """Add the outcome of a run that took *seconds*."""
        self.messages += outcome.messages
        self.virtual_time += outcome.time
        self.views += outcome.views
        self.executed += outcome.executed
        self.completed += outcome.completed
        self.seconds += seconds
