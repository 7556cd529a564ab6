"""Builds a process's Prometheus metrics at scrape time, from counters that the process keeps anyway."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from prometheus_client.metrics_core import Metric

from quorate.config import ClusterConfiguration

_CLUSTER_DIGITS: Final = 8


class Families:
    """A builder of Prometheus metric families, which adds the `quorate_` prefix and this process's labels."""

    def __init__(self, configuration: ClusterConfiguration, **labels: str) -> None:
        self._labels = {"cluster_id": configuration.cluster_id[:_CLUSTER_DIGITS], **labels}
        self._metrics: dict[str, Metric] = {}

    def gauge(self, name: str, text: str, value: float | None, **labels: str) -> None:
        """Add a sample of a gauge. A value that is not known is left out."""
        self._add(name, "gauge", "", text, value, labels)

    def counter(self, name: str, text: str, value: float | None, **labels: str) -> None:
        """Add a sample of a counter, whose name gets `_total`."""
        self._add(name, "counter", "_total", text, value, labels)

    def histogram(self, name: str, text: str, at_most: Mapping[float, int], count: int, total: float) -> None:
        """Add a histogram from its cumulative counts by upper bound, its total count, and its sum."""
        for bound, so_many in at_most.items():
            self._add(name, "histogram", "_bucket", text, so_many, {"le": repr(bound)})
        self._add(name, "histogram", "_bucket", text, count, {"le": "+Inf"})
        self._add(name, "histogram", "_count", text, count, {})
        self._add(name, "histogram", "_sum", text, total, {})

    def certificate(self, expires: int, is_refused: bool, **labels: str) -> None:
        """Add the metrics of a certificate. Replicas and gateways share their names, so one alert covers both."""
        self.gauge("certificate_expiry_timestamp_seconds", "When its TLS certificate ends.", expires, **labels)
        self.gauge("certificate_refused", "1 while it refuses its changed certificate files.", is_refused, **labels)

    def all(self) -> list[Metric]:
        """Return all metrics added so far."""
        return list(self._metrics.values())

    def _add(self, name: str, kind: str, suffix: str, text: str, value: float | None, labels: dict[str, str]) -> None:
        if value is None:
            return
        if name not in self._metrics:
            self._metrics[name] = Metric(f"quorate_{name}", text, kind)
        self._metrics[name].add_sample(f"quorate_{name}{suffix}", self._labels | labels, float(value))
