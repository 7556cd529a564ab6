"""Fixtures for backups."""

from __future__ import annotations

import gc
from pathlib import Path

import pytest

from quorate.folders.folder import ClusterFolder
from support.backups import Made, make_backup, make_cluster


@pytest.fixture(scope="module", autouse=True)
def _small_heap() -> None:
    """A restore collects garbage. Scanning all that earlier tests have left in this process would take seconds."""
    gc.freeze()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> ClusterFolder:
    """The folder of a cluster that replicates a counter; tests leave it as it is."""
    return make_cluster(tmp_path_factory.mktemp("backup") / "shop")


@pytest.fixture(scope="module")
def made(cluster: ClusterFolder) -> Made:
    """A small backup of it."""
    return make_backup(cluster)


@pytest.fixture
def file(made: Made, tmp_path: Path) -> Path:
    """That backup in a file."""
    path = tmp_path / "shop.backup"
    path.write_bytes(made.data)
    return path
