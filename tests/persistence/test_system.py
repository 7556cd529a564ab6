"""The substitutes in `quorate.host.system` do what Linux's own calls do."""

import errno
import fcntl
import os
from unittest.mock import Mock

import pytest

from quorate.host import system


@pytest.fixture(params=[True, False], ids=["own", "substitute"])
def each_system(request, monkeypatch):
    monkeypatch.setattr(system, "IS_LINUX", system.IS_LINUX and request.param)


@pytest.mark.usefixtures("each_system")
def test_allocating_keeps_the_contents_and_never_shrinks(tmp_path):
    with open(system.anonymous_file(tmp_path), "r+b") as file:
        os.pwrite(file.fileno(), b"kept", 0)
        system.allocate(file.fileno(), 0, 1_500_000)
        system.allocate(file.fileno(), 1_500_000, 10)
        system.allocate(file.fileno(), 0, 2)
        assert file.read() == b"kept".ljust(1_500_010, b"\0")
        assert list(tmp_path.iterdir()) == []


@pytest.mark.usefixtures("each_system")
def test_only_a_running_process_has_a_file_open(tmp_path):
    with (tmp_path / "lock").open("w"):
        assert system.may_have_open(os.getpid(), tmp_path / "lock")
        assert not system.may_have_open(2**30, tmp_path / "lock")


def test_the_umask_is_found_without_proc_and_stays(monkeypatch):
    monkeypatch.setattr(system, "_status", lambda task: {})
    before = os.umask(0o027)
    assert (system.umask(), os.umask(before)) == (0o027, 0o027)


def test_a_full_sync_falls_back_only_where_it_is_unsupported(monkeypatch):
    """Linux has no F_FULLFSYNC, so its answers are simulated."""
    full, plain = Mock(side_effect=[0, OSError(errno.EIO, "failed"), OSError(errno.ENOTSUP, "unsupported")]), Mock()
    monkeypatch.setattr(system, "IS_LINUX", False)
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", full)
    monkeypatch.setattr(os, "fsync", plain)
    system.sync_data(7)
    full.assert_called_once_with(7, 51)
    with pytest.raises(OSError, match="failed"):
        system.sync_data(7)
    plain.assert_not_called()
    system.sync_data(7)
    plain.assert_called_once_with(7)
