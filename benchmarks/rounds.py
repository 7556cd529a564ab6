"""The method: short turns that alternate, so that a change in the machine's speed affects both sides of a ratio."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from statistics import median

from benchmarks.measurement import Metric, MissingPeer, Sample


@dataclass(frozen=True)
class Options:
    """The size of a run. The defaults are those of the published one."""

    rounds: int = 5
    seconds: float = 0.7
    keys: int = 1_000_000
    full: bool = False
    baseline: str | None = None
    """Another checkout, with which some workloads run too."""

    @property
    def slow_rounds(self) -> int:
        """Number of rounds for workloads whose turn takes many seconds."""
        return self.rounds if self.full else 1


@dataclass(frozen=True)
class Row:
    """One workload in the result file, with a value and a ratio for each round."""

    title: str
    values: Sequence[float] = ()
    unit: str = ""
    ratios: Sequence[float] = ()
    ratio_of: str = ""
    latencies: Sequence[float] = ()
    """The median and the 99th percentile, in milliseconds."""
    problem: str = ""
    has_failed: bool = False

    @classmethod
    def of_error(cls, title: str, error: Exception) -> Row:
        """A row without figures. A missing peer is not a failure."""
        if isinstance(error, MissingPeer):
            return cls(title, problem=f"not measured: {error}")
        return cls(title, problem=f"failed: {type(error).__name__}: {error}", has_failed=True)


Rows = Iterator[Row]


@dataclass
class Rounds:
    """The samples of each contender, or the error that ended its turns."""

    samples: dict[str, list[Sample]] = field(default_factory=dict)
    errors: dict[str, Exception] = field(default_factory=dict)

    def values(self, name: str, metric: Metric) -> list[float]:
        """One value for each round."""
        return [sample[metric] for sample in self.samples[name]]

    def row(self, title: str, name: str, metric: Metric, ratio: tuple[str, str] | None = None) -> Row:
        """The figure of the contender *name*. *ratio* names a numerator and a denominator."""
        if name in self.errors:  # its earlier rounds would flatter it
            return Row.of_error(title, self.errors[name])
        row = Row(title, self.values(name, metric), metric)
        if metric is Metric.RATE and Metric.P50 in self.samples[name][0]:
            row = replace(row, latencies=[median(self.values(name, each)) for each in (Metric.P50, Metric.P99)])
        if ratio is None:
            return row
        compared = self.ratio(title, metric, *ratio)
        return replace(compared, values=row.values, unit=row.unit, latencies=row.latencies)

    def ratio(self, title: str, metric: Metric, numerator: str, denominator: str) -> Row:
        """A row with only a ratio, which is taken within each round."""
        if error := self.errors.get(numerator) or self.errors.get(denominator):
            row = Row.of_error(title, error)
        else:
            pairs = zip(self.values(numerator, metric), self.values(denominator, metric), strict=True)
            row = Row(title, ratios=[value / other for value, other in pairs if other])
        return replace(row, ratio_of=f"{numerator} / {denominator}")


def alternate(turns: Mapping[str, Callable[[], Sample]], rounds: int) -> Rounds:
    """Give each contender one turn per round. Each round begins with the next one. One that fails drops out."""
    found, names = Rounds(), list(turns)
    for number in range(rounds):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            if name in found.errors:
                continue
            try:
                found.samples.setdefault(name, []).append(turns[name]())
            except Exception as error:  # noqa: BLE001 - reported in its row
                found.errors[name] = error
    return found
