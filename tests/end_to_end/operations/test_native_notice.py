"""Whoever runs without the native extension is told so once, with the command that installs it."""

from __future__ import annotations

import json
import os
import shlex
import socket
import sys

import pytest

from quorate.cli.common.native_notice import TOLD, install_command
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports


@pytest.fixture
def without_extension(tmp_path, monkeypatch):
    """New processes find no extension."""
    (tmp_path / "quorate_native.py").write_text("raise ModuleNotFoundError(name='quorate_native')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.delenv("QUORATE_NATIVE", raising=False)
    monkeypatch.delenv(TOLD, raising=False)


@pytest.mark.processes
def test_a_cluster_says_it_once_and_json_stays_json(without_extension, start_cluster, helpers, monkeypatch):
    cluster = start_cluster().wait_until_up()
    bench = ("bench", str(cluster.directory), "--seconds", "0.1", "--clients", "1", "--json")
    told = helpers.quorate(*bench)
    assert (told.stderr.count("-m pip install"), json.loads(told.stdout)["clients"]) == (1, 1)
    monkeypatch.setenv("QUORATE_NATIVE", "0")
    assert helpers.quorate(*bench).stderr == ""
    cluster.end()
    assert cluster.output.count("-m pip install") == 1
    assert "without its native extension, several times slower: it is not installed" in "\n".join(cluster.errors)


@pytest.mark.processes
def test_a_replica_by_itself_says_it_in_its_log(without_extension, tmp_path, helpers):
    folder = create_cluster(tmp_path / "cluster", [(LOOPBACK, port) for port in free_ports(4)], "counter")
    with socket.create_server((LOOPBACK, folder.configuration.replicas[0].port)):  # so that it ends at once
        ended = helpers.quorate("replica", str(folder.replica(0)), "--log-format", "json")
    line = json.loads(ended.stderr.splitlines()[0])
    assert (line["event"], line["reason"]) == ("native-extension-missing", "it is not installed")
    assert "-m pip install" in line["install"]


@pytest.mark.parametrize(
    ("origin", "wanted"),
    [
        (
            {"url": "https://example.org/q.git", "vcs_info": {"vcs": "git", "commit_id": "abc"}},
            ["quorate-native @ git+https://example.org/q.git@abc#subdirectory=native"],
        ),
        ({"url": "file:///a%20b", "dir_info": {"editable": True}}, ["/a b/native"]),
        (
            {"url": "file:///dist/quorate-0.2.0-py3-none-any.whl", "archive_info": {}},
            ["--no-index", "--find-links", "/dist", "quorate-native"],
        ),
        (None, ["--no-index", "--find-links", "FOLDER_OF_THE_WHEELS", "quorate-native"]),
    ],
)
def test_the_extension_is_installed_from_where_quorate_came(origin, wanted, monkeypatch):
    pip = [sys.executable, "-m", "pip", "install"]
    monkeypatch.delitem(sys.modules, "quorate_native", raising=False)
    assert shlex.split(install_command(json.dumps(origin))) == [*pip, *wanted]
    monkeypatch.setitem(sys.modules, "quorate_native", sys)  # one that was built for another version
    assert shlex.split(install_command(json.dumps(origin))) == [*pip, "--force-reinstall", *wanted]
