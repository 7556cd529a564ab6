"""Where a backup is put: it is there whole or not at all, and it replaces nothing unasked."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from quorate.host.writing import put_in_place
from quorate.errors import ConfigurationError


@pytest.fixture(params=["links", "no links"])
def path(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A name in a folder, also in one where a file cannot have two names, as on a USB stick."""
    if request.param == "no links":

        def refuse(*_: object) -> None:
            raise OSError(errno.EPERM, os.strerror(errno.EPERM))

        monkeypatch.setattr(os, "link", refuse)
    return tmp_path / "backup"


def test_a_new_file_is_put_in_place(path: Path) -> None:
    with put_in_place(path, may_replace=False) as file:
        file.write(b"all")
        assert not path.exists()
    assert path.read_bytes() == b"all"
    assert path.stat().st_mode & 0o777 == 0o600
    assert list(path.parent.iterdir()) == [path]


def test_what_came_there_meanwhile_stays(path: Path) -> None:
    def write_backup() -> None:
        with put_in_place(path, may_replace=False) as file:
            file.write(b"all")
            path.write_bytes(b"of somebody else")

    with pytest.raises(ConfigurationError, match="cannot be written: File exists"):
        write_backup()
    assert path.read_bytes() == b"of somebody else"
    assert list(path.parent.iterdir()) == [path]


def test_a_file_is_replaced_on_request(path: Path) -> None:
    path.write_bytes(b"old")
    with pytest.raises(ConfigurationError, match="exists; choose another name"), put_in_place(path, may_replace=False):
        pass
    with put_in_place(path, may_replace=True) as file:
        file.write(b"new")
    assert path.read_bytes() == b"new"
