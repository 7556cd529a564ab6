"""`quorate gateway nfs` says at its start what it cannot work with."""

import socket

import pytest
from click.testing import CliRunner

from quorate.cli.gateway import gateway
from quorate.config import Settings
from quorate.errors import ConfigurationError
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from support.clusters import run_quorate
from support.needs import need_root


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


@pytest.mark.parametrize("option", ["--read-only", "--subdir=/a"])
def test_mount_options_are_refused_without_a_mount(option):
    assert "need --mount" in CliRunner().invoke(gateway, ["nfs", "client", option]).output


def test_a_mount_needs_the_word_that_it_is_the_only_one(tmp_path):
    done = CliRunner().invoke(gateway, ["nfs", "client", "--mount", str(tmp_path)])
    assert done.exit_code == 2
    assert "Add --single-mount" in done.output


@pytest.mark.parametrize(("target", "complaint"), [("cluster", "not empty"), ("link", "cannot be used")])
def test_a_wrong_mount_point_is_told_without_waiting_for_the_cluster(tmp_path, target, complaint):
    """`make nfs-guest ARGS=own_mount` tests the mount itself, which needs NFS in the kernel."""
    need_root()
    (tmp_path / "link").symlink_to(target)
    words = ["nfs", client_of(tmp_path, "quorate.files", Settings()), "--listen", f"{LOOPBACK}:{free_ports(1)[0]}"]

    with pytest.raises(ConfigurationError, match=complaint):
        CliRunner().invoke(
            gateway, [*words, "--single-mount", "--mount", str(tmp_path / "link")], catch_exceptions=False
        )
