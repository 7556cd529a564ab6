"""Small files through fsspec. It uses only what every release has."""

from __future__ import annotations

import os
import sys
from typing import Final

import fsspec

from benchmarks.baseline import BASELINE, THIS, started_by_up, turns_of
from benchmarks.machine import Snapshot
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.rounds import Options, Rows, alternate

_FILES, _FILE_BYTES = 50, 4096
_REPEATS: Final = 10


def read(_: Options) -> Sample:
    """The CPU time of four replicas and their client, for each file that it opens and reads."""
    with started_by_up(sys.executable, "--service", "files", "--no-gateway") as (folder, pids):
        files = fsspec.filesystem("quorate", client=str(folder / "client"))
        contents = {f"tree/folder/{number}": os.urandom(_FILE_BYTES) for number in range(_FILES)}
        files.pipe(contents)
        before = Snapshot.take(pids := [os.getpid(), *pids])
        for path, expected in [*contents.items()] * _REPEATS:
            with files.open(path) as file:
                if file.read() != expected:
                    raise MeasurementFailed(f"{path} has other contents")
        sample = Snapshot.take(pids).since(before, _REPEATS * _FILES)
        files.close()
    return {Metric.CPU: sample[Metric.CPU] * len(pids)}


def small_files(options: Options) -> Rows:
    """Reads of small files, beside the baseline if there is one."""
    found = alternate(turns_of(read, options), options.slow_rounds)
    ratio = (THIS, BASELINE) if options.baseline else None
    yield found.row("reading a file of 4 KiB through fsspec, in all processes", THIS, Metric.CPU, ratio)
