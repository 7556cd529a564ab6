"""`quorate gateway nfs` says at its start what it cannot work with."""

import socket

import pytest
from click.testing import CliRunner

from quorate.cli.gateway import gateway
from quorate.config import Settings
from quorate.errors import ConfigurationError
from quorate.folders.folder import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from support.clusters import run_quorate


def client_of(tmp_path, service, settings):
    return str(create_cluster(tmp_path / "cluster", [(LOOPBACK, *free_ports(1))], service, settings).client())


@pytest.mark.parametrize(
    ("service", "settings", "complaint"),
    [
        ("counter", Settings(), "quorate init DIR --service files"),
        ("quorate.files", Settings(request_bytes_max=4096), "request_bytes_max is too small"),
    ],
    ids=["another service", "small requests"],
)
def test_a_cluster_that_cannot_serve_nfs_is_refused(tmp_path, service, settings, complaint):
    words = ["nfs", client_of(tmp_path, service, settings), "--listen", f"{LOOPBACK}:{free_ports(1)[0]}"]

    with pytest.raises(ConfigurationError, match=complaint):
        CliRunner().invoke(gateway, words, catch_exceptions=False)


def test_a_taken_port_is_told_without_waiting_for_the_cluster(tmp_path):
    with socket.create_server((LOOPBACK, 0)) as taken:
        address = f"{LOOPBACK}:{taken.getsockname()[1]}"
        done = run_quorate("gateway", "nfs", client_of(tmp_path, "quorate.files", Settings()), "--listen", address)

    assert (done.returncode, done.stdout) == (2, "")
    assert "name another address" in done.stderr
