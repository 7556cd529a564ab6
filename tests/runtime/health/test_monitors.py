"""The file of keys that may only ask how a replica is."""

from __future__ import annotations

from pathlib import Path

from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.folders.folder import ClusterFolder, load_client
from quorate.runtime.health.monitors import MONITORS_FILE, Monitors, line_for

KEY = bytes(range(32))


def test_the_file_is_followed_and_a_wrong_line_is_named_once(tmp_path: Path) -> None:
    now, warnings = [0], []
    monitors = Monitors(tmp_path, lambda: now[0], lambda level, event, fields: warnings.append(fields["why"]))

    def name_after(content: bytes) -> str | None:
        (tmp_path / MONITORS_FILE).write_bytes(content)
        now[0] += 1_000_000
        return monitors.name_of(KEY)

    line = line_for(KEY.hex(), "nagios").encode()
    assert monitors.name_of(KEY) is None
    assert name_after(b"# ours\n\n" + line + b"  # since May\r\n") == "nagios"
    assert monitors.name_of(bytes(32)) is None
    assert (name_after(b"#" + line), warnings) == (None, [])
    assert name_after(b"\xff\n" + line) == name_after(b"\xff\n" + line) == "nagios"
    assert len(warnings) == 1
    assert "line 1 is not a key and a name" in warnings[0]
    assert name_after(line + b"\n" * 100_000) is None


def test_a_monitor_is_added_without_the_cluster_and_only_once(cluster_folder: ClusterFolder, tmp_path: Path) -> None:
    command = ["client", "add", str(cluster_folder.path), "nagios", "--out", str(tmp_path / "nagios"), "--monitor"]
    (cluster_folder.replica(0) / MONITORS_FILE).write_text("# ours")

    assert CliRunner().invoke(cli, [*command, "--admin"]).exit_code == 2
    results = [CliRunner().invoke(cli, command) for _ in range(2)]

    line = line_for(load_client(tmp_path / "nagios")[0].public_key.hex(), "nagios")
    assert all(result.exit_code == 0 and line in result.stdout for result in results)
    files = [(folder / MONITORS_FILE).read_text() for folder in cluster_folder.replicas()]
    assert files == [f"# ours\n{line}\n", *[f"{line}\n"] * 3]
