"""The measured span of a turn."""

from __future__ import annotations

from array import array

from benchmarks.load.order import Order
from benchmarks.machine import Snapshot
from benchmarks.measurement import MeasurementFailed, Sample, percentiles


class Window:
    """Collects latencies between two snapshots of the servers."""

    def __init__(self, order: Order) -> None:
        self.latencies = array("d")
        self.failures = 0
        self.first: Snapshot | None = None
        self.last: Snapshot | None = None
        self._order = order

    def open(self) -> float:
        """Start measuring, and return the time."""
        self.first = Snapshot.take(self._order.pids)
        return self.first.moment

    def close(self) -> None:
        """Stop measuring."""
        if self.last is None:
            self.last = Snapshot.take(self._order.pids)

    def result(self) -> Sample:
        """The figures. Raises MeasurementFailed after a wrong answer, or without any."""
        if self.failures:
            raise MeasurementFailed(f"{self.failures} wrong answers")
        if self.first is None or self.last is None or not self.latencies:
            raise MeasurementFailed(f"too few answers in {self._order.seconds:g} s to measure")
        return self.last.since(self.first, len(self.latencies)) | percentiles(self.latencies)
