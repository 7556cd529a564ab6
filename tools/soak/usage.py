"""Samples what the processes of a soak run use, judges its growth, and plots it."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from html import escape
from pathlib import Path
from statistics import median

RATE, MEMORY, DESCRIPTORS, DISK = "writes a second", "memory in MiB", "descriptors", "disk in MiB"
BOUNDS = {MEMORY: (1.1, 8), DESCRIPTORS: (1.0, 8), DISK: (1.25, 16)}
"""The median of the last quarter may be this factor times the peak of the first half, plus this much. Logs fill and
are cut again, so the first half has to show one such cycle."""
_MIB = 1 << 20
_COLOURS = ("#2f6fd0", "#c0322b", "#1a7f4b", "#d08a00", "#8250df", "#0a9396", "#555555")
_WIDTH, _HEIGHT = 800, 160

Points = list[tuple[float, float]]


class Usage:
    """Time series by measure and by process."""

    def __init__(self) -> None:
        self.series: defaultdict[str, defaultdict[str, Points]] = defaultdict(lambda: defaultdict(list))

    def sample(self, seconds: float, rate: float, pids: Mapping[str, int], folders: Mapping[str, Path]) -> None:
        self.series[RATE]["all"].append((seconds, rate))
        for name, pid in pids.items():
            with suppress(FileNotFoundError, ProcessLookupError, KeyError):  # it has just been killed
                status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
                kibibytes = sum(int(status[field].split()[0]) for field in ("RssAnon", "VmSwap"))
                self.series[MEMORY][name].append((seconds, kibibytes / 1024))
                self.series[DESCRIPTORS][name].append((seconds, len(os.listdir(f"/proc/{pid}/fd"))))
        for name, folder in folders.items():
            self.series[DISK][name].append((seconds, _bytes_in(folder) / _MIB))

    def growth(self) -> list[tuple[str, bool]]:
        """A line for each measure of each process, and whether it is within its bound."""
        end, lines = self.series[RATE]["all"][-1][0], []
        for measure, (factor, slack) in BOUNDS.items():
            for name, points in self.series[measure].items():
                early = [value for seconds, value in points if seconds <= end / 2]
                late = [value for seconds, value in points if seconds >= end * 3 / 4]
                if not early or not late:
                    lines.append((f"{measure} of {name}: too few samples", False))
                    continue
                bound = factor * max(early) + slack
                text = f"{measure} of {name}: {max(early):.0f} at first, {median(late):.0f} at last, bound {bound:.0f}"
                lines.append((text, median(late) <= bound))
        return lines

    def page(self) -> str:
        charts = "".join(_chart(measure, series) for measure, series in self.series.items())
        return f'<!doctype html><meta charset="utf-8"><title>Soak</title><body style="font-family: sans-serif">{charts}'


def cpu_seconds(pid: int) -> float:
    """The CPU time of all threads of a process."""
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def _bytes_in(folder: Path) -> int:
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                total += Path(parent, name).stat().st_blocks * 512
    return total


def _chart(measure: str, series: Mapping[str, Points]) -> str:
    end, top = (max(point[axis] for points in series.values() for point in points) or 1 for axis in (0, 1))
    lines = legend = ""
    for (name, points), colour in zip(series.items(), _COLOURS, strict=False):
        places = " ".join(f"{_WIDTH * x / end:.1f},{_HEIGHT * (1 - y / top):.1f}" for x, y in points)
        lines += f'<polyline fill="none" stroke="{colour}" points="{places}"/>'
        legend += f'<span style="color: {colour}">{escape(name)}</span> '
    frame = f'width="{_WIDTH}" height="{_HEIGHT}" style="border: 1px solid #ccc; padding: 4px"'
    return f"<h3>{measure}: 0 to {top:,.0f}, over {end / 60:.1f} minutes</h3><svg {frame}>{lines}</svg><p>{legend}</p>"
