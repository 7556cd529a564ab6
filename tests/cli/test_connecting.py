"""Commands wait for the replicas as long as `--timeout` says."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.local.addresses import free_ports


@pytest.mark.parametrize(
    "command",
    [
        "audit DIR",
        "client list DIR",
        "client revoke DIR application",
        "invoke DIR add",
        "member cancel DIR",
        "member list DIR",
        "member remove DIR 3",
        "proposal approve DIR 1",
        "proposal list DIR",
        "reset-time DIR",
        "settings DIR",
        "upgrade DIR",
    ],
)
def test_the_timeout_covers_connecting(tmp_path: Path, command: str) -> None:
    cluster = create_cluster(tmp_path / "c", [("127.0.0.1", port) for port in free_ports(4)], "counter", Settings())
    words = [str(cluster.path) if word == "DIR" else word for word in command.split()]

    result = CliRunner().invoke(cli, [*words, "--timeout", "0.05"])

    assert result.exit_code == 1
    assert "could be reached within 0.05 seconds" in result.output
