"""The text of the result file, and of the README's headline table. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from statistics import median
from typing import Final

from benchmarks.rounds import Row

NOT_MEASURED: Final = "Not measured."
_HEAD: Final = "| workload | median (range) | p50 / p99, ms | ratio (range) | ratio of |\n|---|---|---|---|---|"
_PROBLEM_LENGTH: Final = 300
_HEADLINE_BLOCK: Final = re.compile(r"(?<=<!-- headline -->\n).*?(?=<!-- end -->)", re.DOTALL)
IN_FLIGHT: Final = (1, 64, 1000)
REDIS_BENCHMARK_CONNECTIONS: Final = 50
REDIS_BENCHMARK: Final = f"redis-benchmark, SETs of {REDIS_BENCHMARK_CONNECTIONS} connections"


def title_of(kind: str, in_flight: int, system: str) -> str:
    """The title by which the headline finds a row."""
    return f"{kind}, {in_flight:,} in flight: {system}"


def _titles(kind: str, system: str) -> list[str | None]:
    return [title_of(kind, in_flight, system) for in_flight in IN_FLIGHT]


_HEADLINE: Final[dict[str, list[str | None]]] = {
    "**Quorate**, Redis SET from its Python client": _titles("writes", "Quorate"),
    f"**Quorate**, Redis SET from redis-benchmark, only {REDIS_BENCHMARK_CONNECTIONS} in flight": [
        None,
        f"{REDIS_BENCHMARK}: Quorate",
        None,
    ],
    "**Quorate**, the class `Account` above": _titles("writes", "Account"),
    "**Quorate**, a class with `Decimal`, a dataclass and a `Map`": _titles("writes", "Shop"),
    "CometBFT, a transaction": _titles("writes", "CometBFT"),
    "etcd, put": _titles("writes", "etcd"),
    "etcd, up to 64 puts per transaction": _titles("writes", "etcd with transactions"),
    "**Quorate**, Redis GET from its Python client": _titles("reads", "Quorate"),
    "etcd, get": _titles("reads", "etcd"),
    "etcd, up to 64 gets per transaction": _titles("reads", "etcd with transactions"),
}
"""For each row of the README's table, the result in each column. None leaves a cell empty."""


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 20 else f"{value:.2f}"


def _spread(values: Sequence[float], unit: str = "") -> str:
    if not values:
        return ""
    middle = f"{_number(median(values))} {unit}".strip()
    return f"{middle} ({_number(min(values))} to {_number(max(values))})" if len(values) > 1 else middle


def line_of(row: Row) -> str:
    """A row in Markdown. A problem stands in place of the figure or the ratio that it has prevented."""
    problem = " ".join(row.problem.replace("|", "/").split())[:_PROBLEM_LENGTH]
    figure = _spread(row.values, row.unit) or problem
    ratio = _spread(row.ratios) or (problem if row.values else "")
    return f"| {row.title} | {figure} | {' / '.join(map(_number, row.latencies))} | {ratio} | {row.ratio_of} |"


def section(note: str, rows: Sequence[Row]) -> str:
    """The text below a part's heading."""
    return "\n".join([note, "", _HEAD, *map(line_of, rows)])


def render(commit: str, machine: str, sections: Mapping[str, str]) -> str:
    """The whole file."""
    head = (
        "# Benchmark results\n\n"
        "`make bench` writes this file. The manual explains the [method](../docs/operations/performance.md#method) and "
        "the [workloads](../docs/reference/measurements.md).\nA figure without a range was measured once.\n\n"
        f"Commit `{commit}`. {machine}\n"
    )
    return head + "".join(f"\n## {heading}\n\n{text}\n" for heading, text in sections.items())


def sections_of(page: str, commit: str) -> dict[str, str]:
    """The sections of a result file by heading, or none if it is of another commit."""
    head, *parts = page.split("\n## ")
    if f"Commit `{commit}`." not in head:
        return {}
    return {heading: text.strip() for heading, _, text in (part.partition("\n") for part in parts)}


def with_headline(readme: str, page: str) -> str:
    """The README with the medians of the result file in its table."""
    medians = dict(re.findall(r"^\| ([^|]+) \| ([\d,.]+) ", page, re.MULTILINE))
    table = [["operations a second", *(f"{n:,} in flight" for n in IN_FLIGHT)], ["---", *["---:"] * len(IN_FLIGHT)]]
    for label, titles in _HEADLINE.items():
        table.append([label, *(medians.get(title, "not measured") if title else "" for title in titles)])
    return _HEADLINE_BLOCK.sub("\n" + "".join(f"| {' | '.join(cells)} |\n" for cells in table) + "\n", readme)
