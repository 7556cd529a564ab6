"""The processor time of writing a large file on a mount, and of reading it, in turn with another installation."""

from __future__ import annotations

import os
import time
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks.files.cluster import PYTHON, running
from benchmarks.measurement import MeasurementFailed
from benchmarks.results import MountCosts, MountTransfers
from benchmarks.rounds import alternate

_PIECE_BYTES: Final = 1 << 20
_PIECES: Final = 128
_SETTLING_SECONDS: Final = 1.0
"""What replicas still do for a write after it is committed must not count for the read."""


def measure(directory: Path, rounds: int, baseline: Path | None) -> MountTransfers:
    """Each measurement has a new cluster. *baseline* is the Python of the other installation."""
    pythons = {"ours": PYTHON} | ({"baseline": baseline} if baseline else {})
    found = alternate({name: partial(_write_and_read, directory, python) for name, python in pythons.items()}, rounds)
    costs = {
        name: MountCosts(write=[write for write, _ in pairs], read=[read for _, read in pairs])
        for name, pairs in found.items()
    }
    return MountTransfers(ours=costs["ours"], baseline=costs.get("baseline"))


def _write_and_read(directory: Path, python: Path) -> tuple[float, float]:
    data, size = os.urandom(_PIECE_BYTES), _PIECES * _PIECE_BYTES
    with running(directory, python=python) as cluster:
        path = cluster.mount() / "large"
        path.write_bytes(data)  # the first write opens sessions and imports modules
        began = cluster.processor_seconds()
        with path.open("wb") as file:
            file.writelines([data] * _PIECES)
        time.sleep(_SETTLING_SECONDS)
        written = cluster.processor_seconds()
        with path.open("rb") as file:
            if any(file.read(_PIECE_BYTES) != data for _ in range(_PIECES)):
                raise MeasurementFailed("a read of the mount was wrong")
        return (written - began) / size, (cluster.processor_seconds() - written) / size
