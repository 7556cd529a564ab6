"""A signal that ends a backup or a restore leaves nothing unfinished."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.backup import backup, restore
from quorate.folders.folder import ClusterFolder


@pytest.fixture(params=[signal.SIGTERM, signal.SIGHUP], ids=lambda number: number.name)
def number(request: pytest.FixtureRequest) -> Iterator[int]:
    """A signal that fails the test unless the command handles it."""
    before = signal.signal(request.param, lambda *_: pytest.fail("the signal would have killed the process"))
    yield request.param
    signal.signal(request.param, before)


def test_a_backup_leaves_no_file(
    cluster: ClusterFolder, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    async def interrupted(*_: object) -> None:
        assert list(tmp_path.iterdir())
        signal.raise_signal(number)

    monkeypatch.setattr("quorate.admin.backups.Backups._run", interrupted)
    done = CliRunner().invoke(backup, [str(cluster.path), str(tmp_path / "file")])
    assert (done.exit_code, done.stderr.strip()) == (1, "Aborted!")
    assert not list(tmp_path.iterdir())


def test_a_restore_leaves_no_folder(
    cluster: ClusterFolder, file: Path, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    monkeypatch.setattr("quorate.backup.restore.sync_all", lambda _: signal.raise_signal(number))
    done = CliRunner().invoke(restore, [str(file), str(file.parent / "new"), "--keys", str(cluster.path), "--yes"])
    assert (done.exit_code, done.stderr.split()[-1]) == (1, "Aborted!")
    assert list(file.parent.iterdir()) == [file]
