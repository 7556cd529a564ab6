"""Fixtures for backups."""

from __future__ import annotations

import gc
from pathlib import Path

import pytest

from quorate.backup.history import collection
from quorate.folders.folder import ClusterFolder
from support.backups import Made, make_backup, make_cluster
from support.core.history import Shop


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


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """A counter with history, whose folder has a first full backup."""
    monkeypatch.setattr(collection, "PAUSE_SECONDS", 0)
    shop = Shop(tmp_path)
    shop.back_up()
    return shop
