"""What serves data refuses the folder of a monitor, whose requests nobody would answer."""

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli


@pytest.mark.parametrize(
    ("service", "command"),
    [
        *(
            ("redis", command)
            for command in ("gateway redis eye", "invoke eye PING", "client list eye", "backup eye b")
        ),
        *(("redis", command) for command in ("bench eye", "upgrade eye", "redis scripts eye", "redis export r eye")),
        *(("files", command) for command in ("gateway nfs eye", "mount eye shared", "files ls eye")),
    ],
)
def test_it_is_refused_at_once(tmp_path, monkeypatch, service, command):
    monkeypatch.chdir(tmp_path)
    run = CliRunner().invoke
    assert run(cli, ["init", "c", "--service", service]).exit_code == 0
    assert run(cli, ["client", "add", "c", "eye", "--monitor", "--out", "eye"]).exit_code == 0
    result = run(cli, command.split())
    assert "eye is a monitor's folder" in result.output + str(result.exception)
