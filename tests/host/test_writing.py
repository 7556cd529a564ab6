"""A file is there whole or not at all, in the place that was named, and it replaces nothing unasked."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.errors import ConfigurationError
from quorate.host.writing import put_in_place, replace_file
from support.needs import need_root

USER = 10002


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


def test_the_folder_is_synced_after_the_rename(tmp_path, monkeypatch):
    path, synced = tmp_path / "skipped", []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append((os.fstat(descriptor).st_ino, path.exists())))
    replace_file(path, "7\n", 0o600)
    assert synced == [(path.stat().st_ino, False), (tmp_path.stat().st_ino, True)]


def test_links_are_followed_and_stay(path):
    (disk := path.parent / "disk").mkdir()
    (disk / "newest").symlink_to("old")
    (disk / "old").write_bytes(b"old")
    path.symlink_to("disk/newest")
    with put_in_place(path, may_replace=True) as file:
        file.write(b"new")
    assert (path.is_symlink(), (disk / "newest").is_symlink(), (disk / "old").read_bytes()) == (True, True, b"new")


def test_a_loop_of_links_is_refused(path):
    path.symlink_to(path)
    with pytest.raises(OSError, match="Too many levels"):
        replace_file(path, "", 0o600)


@pytest.mark.parametrize("name", ["-", "pipe", "link"])
def test_a_file_that_is_read_back_is_no_stream(tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    os.mkfifo("pipe")
    os.symlink("/dev/fd/1", "link")
    with pytest.raises(ConfigurationError, match="not a regular file"), put_in_place(Path(name), may_replace=True):
        pass
    assert (sorted(os.listdir()), Path("pipe").is_fifo(), Path("link").is_symlink()) == (["link", "pipe"], True, True)


def test_a_pipe_gets_the_data_and_is_never_replaced(path):
    os.mkfifo(path)
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        with put_in_place(path, may_replace=False, may_stream=True) as file:
            file.write(b"all")
        assert reader.read() == b"all"
    with pytest.raises(OSError, match="not a regular file"):
        replace_file(path, "", 0o600)
    assert path.is_fifo()


@pytest.mark.parametrize("words", [("generals", "om", "--svg"), ("play", "figure-1", "--svg")])
def test_standard_output_has_nothing_but_the_data(tmp_path, monkeypatch, capfd, words):
    monkeypatch.chdir(tmp_path)
    os.symlink("/dev/fd/1", "stdout")
    said = CliRunner().invoke(cli, [*words, "file"]).stdout
    for name in ("-", "stdout"):
        result = CliRunner().invoke(cli, [*words, name])
        assert (result.exit_code, result.stdout, capfd.readouterr().out) == (0, "", Path("file").read_text())
        assert result.stderr.splitlines()[0] == said.splitlines()[0]
    assert sorted(os.listdir()) == ["file", "stdout"]


def test_what_root_adds_to_a_users_folder_is_that_users(path):
    need_root()
    os.chown(path.parent, USER, USER)
    with put_in_place(path, may_replace=False):
        pass
    assert (path.stat().st_uid, path.stat().st_gid) == (USER, USER)
    os.chown(path, USER + 1, USER)
    replace_file(path, "new", 0o600)
    assert path.stat().st_uid == USER + 1


def test_root_follows_a_users_link_only_into_that_users_folders(tmp_path):
    need_root()
    (home := tmp_path / "home").mkdir()
    (home / "link").symlink_to("../file")
    for path in (home, home / "link"):
        os.lchown(path, USER, USER)
    with pytest.raises(PermissionError, match="another user's link"):
        replace_file(home / "link", "new", 0o600)
    os.chown(tmp_path, USER, USER)
    replace_file(home / "link", "new", 0o600)
    assert (tmp_path / "file").read_text() == "new"
