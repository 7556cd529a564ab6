"""Runs a turn with the Quorate of another checkout, in that checkout's virtual environment."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from pkgutil import resolve_name
from typing import Final

import msgspec

from benchmarks.measurement import MeasurementFailed, MissingPeer, Sample
from benchmarks.processes import ROOT
from benchmarks.rounds import Options

THIS: Final = "this checkout"
BASELINE: Final = "baseline"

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
