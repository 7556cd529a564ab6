"""Runs a turn with the Quorate of another checkout, in that checkout's virtual environment."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from pkgutil import resolve_name
from typing import Final

import msgspec

from benchmarks.measurement import MeasurementFailed, MissingPeer, Sample
from benchmarks.processes import ROOT, temporary_processes
from benchmarks.rounds import Options

THIS: Final = "this checkout"
BASELINE: Final = "baseline"
_START_SECONDS: Final = 120.0

Turn = Callable[[Options], Sample]
"""A function of a module that starts its own cluster."""


def turns_of(turn: Turn, options: Options) -> dict[str, Callable[[], Sample]]:
    """The turn of this checkout, and that of the baseline if there is one."""
    baseline = {BASELINE: partial(_in_checkout, options.baseline, turn, options)} if options.baseline else {}
    return {THIS: partial(turn, options), **baseline}


def python_of(checkout: str) -> Path:
    """The interpreter of a checkout's virtual environment."""
    if not (python := Path(checkout, ".venv/bin/python")).exists():
        raise MissingPeer(f"{python} does not exist; make it with `make -C {checkout} native`")
    return python


@contextmanager
def started_by_up(python: str, *options: str) -> Iterator[tuple[Path, list[int]]]:
    """Start a cluster with `quorate up`, which every release has. Yield its folder and the ids of its processes."""
    with temporary_processes() as processes:
        folder, events = processes.folder / "cluster", processes.log_of("up")
        process = processes.start("up", [python, "-m", "quorate", "up", str(folder), "--json", *options])
        try:
            processes.wait_until(lambda: '"ready"' in events.read_text(), _START_SECONDS, "starting the cluster")
            yield folder, sorted({int(pid) for pid in re.findall(r'"pid": ?([0-9]+)', events.read_text())})
        finally:
            processes.end(process)


def _in_checkout(checkout: str, turn: Turn, options: Options) -> Sample:
    python = python_of(checkout)
    command = [str(python), "-m", __name__, f"{turn.__module__}:{turn.__name__}", msgspec.json.encode(options).decode()]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if done.returncode:
        raise MeasurementFailed(f"the baseline failed: {done.stderr.strip().splitlines()[-1:]}")
    return msgspec.json.decode(done.stdout, type=Sample)


if __name__ == "__main__":
    sample = resolve_name(sys.argv[1])(msgspec.json.decode(sys.argv[2], type=Options))
    sys.stdout.buffer.write(msgspec.json.encode(sample))
