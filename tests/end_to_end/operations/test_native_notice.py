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
            ["--no-cache-dir", "git+https://example.org/q.git@abc"],
        ),
        ({"url": "file:///a%20b", "dir_info": {}}, ["/a b"]),
        ({"url": "file:///a", "dir_info": {"editable": True}}, ["--editable", "/a"]),
        ({"url": "file:///dist/quorate-0.2.0-py3-none-any.whl", "archive_info": {}}, ["/PATH/OF/A/CLONE"]),
        (None, ["/PATH/OF/A/CLONE"]),
    ],
)
def test_quorate_is_installed_again_from_where_it_came(origin, wanted):
    pip = [sys.executable, "-m", "pip", "install", "--force-reinstall", "--no-deps"]
    assert shlex.split(install_command(json.dumps(origin))) == [*pip, *wanted]
