"""Instrumented runs: branch coverage of the core, and counts of invariant checks."""

from __future__ import annotations

import json
import tempfile
import time
import warnings
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from importlib.util import find_spec
from pathlib import Path
from types import FunctionType
from typing import Any, Final, NamedTuple

from quorate.lab.campaign.sources import ROOT
from quorate.lab.campaign.summary import Arcs, Counts
from quorate.lab.sim.changing_world import world_of
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.explore import Campaign, SeedReport

CORE: Final = (ROOT / "core").resolve()


def can_observe() -> bool:
    """Whether the core runs as Python source. Compiled code cannot be traced."""
    return isinstance(Judge.check_bounds, FunctionType)


def can_trace() -> bool:
    """Whether the branch coverage package is installed."""
    return find_spec("coverage") is not None


@contextmanager
def traced(arcs: Arcs) -> Iterator[None]:
    """Add the core's line-to-line jumps in this thread to *arcs* during the block. Does nothing without `coverage`."""
    if not can_trace():
        yield
        return
    from coverage import Coverage

    tracer = Coverage(data_file=None, branch=True, config_file=False, include=[str(CORE / "*")], messages=False)
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # about modules already imported, or no data collected
        tracer.start()
        try:
            yield
        finally:
            tracer.stop()
        data = tracer.get_data()
    for file in data.measured_files():
        arcs.setdefault(_name(Path(file)), set()).update(data.arcs(file) or ())
    data.close(force=True)


def _name(file: Path) -> str:
    """A file's name within the core, for example `suspicion/timers.py`."""
    return file.relative_to(CORE).as_posix()


def run_observed(seed: int, campaign: Campaign, checks: Counts) -> SeedReport:
    """Run a seed, and add the number of invariant checks of each kind to *checks*."""
    plan = campaign.plan(seed)
    world = world_of(plan)
    count_looks(world.judge, checks)
    started = time.perf_counter()
    with closing(world):
        outcome = world.run()
    return SeedReport(campaign, plan, outcome, time.perf_counter() - started)


def count_looks(judge: Judge, looks: Counts) -> None:
    """Instrument the invariant checker *judge* to count its checks in *looks*, by method or trace event type."""

    def counted(name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **named: Any) -> Any:
            look = name if name != "hear" else f"traced {arguments[1]}"
            looks[look] = looks.get(look, 0) + 1
            return method(*arguments, **named)

        return call

    for name in dir(judge):
        if name == "hear" or name.startswith(("see_", "check_")):
            setattr(judge, name, counted(name.partition("_")[2].replace("_", " ") or name, getattr(judge, name)))


class FileBranches(NamedTuple):
    """Branch coverage of one file."""

    file: str
    taken: int
    total: int
    untaken: tuple[tuple[int, int], ...]
    """The missed branches, as (from line, to line). A negative line is the exit of the function that begins there."""


def branches_of(arcs: Arcs) -> list[FileBranches]:
    """Compute the core's branch coverage per file from *arcs*. Empty without `coverage`."""
    if not arcs or not can_trace():
        return []
    from coverage import Coverage

    files = {_name(path): str(path) for path in CORE.rglob("*.py")}
    report = Coverage(data_file=None, branch=True, config_file=False, messages=False)
    with tempfile.TemporaryDirectory() as folder, warnings.catch_warnings():
        warnings.simplefilter("ignore")
        data = report.get_data()
        data.add_arcs({files[name]: sorted(taken) for name, taken in arcs.items() if name in files})
        data.touch_files(files.values())
        file = Path(folder) / "branches.json"
        report.json_report(outfile=str(file))
        data.close(force=True)  # coverage keeps it in an SQLite connection, and Python warns of one that stays open
        content: dict[str, Any] = json.loads(file.read_bytes())
    found = []
    for name, entry in content["files"].items():
        total = entry["summary"]["num_branches"]
        if total:
            untaken = tuple((start, end) for start, end in entry["missing_branches"])
            found.append(FileBranches(_name(Path(name).resolve()), total - len(untaken), total, untaken))
    return sorted(found)
