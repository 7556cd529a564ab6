"""Short measurements that alternate, so that a change in the machine's speed affects both sides of a ratio."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from statistics import median
from typing import Final, TypeVar

from benchmarks.plan import in_turn
from benchmarks.summary import spread

_Found = TypeVar("_Found")
HEAD: Final = "| what | ratio: median (range) | medians |\n|---|---:|---|"


def alternate(measures: Mapping[str, Callable[[], _Found]], rounds: int) -> dict[str, list[_Found]]:
    """By name what each measurement found in each round. Each round begins with another one."""
    found: dict[str, list[_Found]] = {name: [] for name in measures}
    for number in range(rounds):
        for name in in_turn(list(measures), number):
            found[name].append(measures[name]())
    return found


def ratio_row(title: str, values: Sequence[float], others: Sequence[float], unit: str) -> str:
    """A row of the table that begins with HEAD. The ratio is taken within each round."""
    ratio = spread([value / other for value, other in zip(values, others, strict=True)])
    medians = f"{median(values):,.0f} against {median(others):,.0f} {unit}"
    return f"| {title} | {ratio.median:.2f} ({ratio.low:.2f} to {ratio.high:.2f}) | {medians} |"
