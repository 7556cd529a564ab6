"""What one turn of a measurement returns, and how it can fail."""

from __future__ import annotations

import math
from collections.abc import Iterable
from enum import StrEnum


class MissingPeer(Exception):
    """A program is not installed. The message says how to install it."""


class MeasurementFailed(Exception):
    """A system did not start, or did not answer as it should."""


class Metric(StrEnum):
    """A measured quantity. Its value is the unit that the result file shows."""

    RATE = "a second"
    P50 = "ms at the median"
    P99 = "ms at the 99th percentile"
    CPU = "µs of CPU time"
    """Per operation, at the average server."""
    DISK = "bytes to disk"
    """Per operation, at the average server."""
    MILLISECONDS = "ms"
    SECONDS = "s"
    MEGABYTES = "MB"
    WRITTEN = "MB/s written"
    READ = "MB/s read"
    VIEWS = "views"
    ROUND_TRIPS = "round trips"
    TRANSFERS = "transfers"


Sample = dict[Metric, float]


def percentiles(seconds: Iterable[float]) -> Sample:
    """The median and the 99th percentile of latencies, by nearest rank."""
    ordered = sorted(seconds)
    shares = {Metric.P50: 0.5, Metric.P99: 0.99}
    return {metric: 1000 * ordered[math.ceil(share * len(ordered)) - 1] for metric, share in shares.items()}
