"""Programs on a FUSE mount of four replicas, and on a mount of one."""

from __future__ import annotations

import os
import time
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks import andrew
from benchmarks.measurement import MeasurementFailed, Metric, Sample
from benchmarks.rounds import Options, Rows, alternate
from benchmarks.systems.quorate import cluster_of
from benchmarks.systems.system import need_command

_FILE_MEGABYTES: Final = 64
_FOUR, _ONE, _LOCAL = "four replicas", "one replica", "local disk"


def mounted(options: Options) -> Rows:
    """The Andrew benchmark, and a large file."""
    need_command("fusermount3", "apt-get install fuse3")
    with (
        cluster_of("files") as four,
        cluster_of("files", replicas=1) as one,
        four.mount() as replicated,
        one.mount() as single,
    ):
        local = one.processes.folder
        source, places = andrew.make_tree(local / "source"), {_FOUR: replicated, _ONE: single, _LOCAL: local}
        with four.in_one_view():
            found = alternate({name: partial(andrew.run, source, places[name]) for name in places}, options.slow_rounds)
        for name in places:
            yield found.row(
                f"the Andrew benchmark: {name}", name, Metric.SECONDS, None if name == _FOUR else (_FOUR, name)
            )
        with four.in_one_view():
            found = alternate({name: partial(_large_file, places[name]) for name in (_FOUR, _ONE)}, options.slow_rounds)
        for verb, metric in {"writing": Metric.WRITTEN, "reading": Metric.READ}.items():
            yield found.row(f"{verb} a file of {_FILE_MEGABYTES} MB", _FOUR, metric, (_FOUR, _ONE))


def _large_file(place: Path) -> Sample:
    data, path = os.urandom(_FILE_MEGABYTES * 1_000_000), place / "large"
    began = time.perf_counter()
    with path.open("wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
    writing = time.perf_counter() - began
    time.sleep(1)  # what replicas still do for the write must not count for the read
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        began = time.perf_counter()
        if file.read() != data:
            raise MeasurementFailed("a read of the mount was wrong")
        reading = time.perf_counter() - began
    return {Metric.WRITTEN: _FILE_MEGABYTES / writing, Metric.READ: _FILE_MEGABYTES / reading}
