"""A service manager restarts a process unless its exit code is 2."""

import errno
import os

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli


@pytest.mark.parametrize("command", ["replica", "gateway redis", "gateway nfs", "mount"])
@pytest.mark.parametrize(("number", "code"), [(errno.ENFILE, 1), (errno.EIO, 1), (errno.EACCES, 2)])
def test_only_a_lasting_error_prevents_a_restart(cluster_folder, tmp_path, monkeypatch, command, number, code):
    def fail(*_):
        raise OSError(number, os.strerror(number))

    folder = cluster_folder.replica(0) if command == "replica" else cluster_folder.client()
    monkeypatch.setattr("quorate.folders.folder.read_text", fail)
    monkeypatch.setattr("logging.basicConfig", lambda **_: None)
    mount_point = [str(tmp_path / "files")] if command == "mount" else []

    result = CliRunner().invoke(cli, [*command.split(), str(folder), *mount_point])

    assert (result.exit_code, os.strerror(number) in result.output) == (code, True)
