"""Administration from Python, watched through the events of `quorate up --json`."""

import asyncio
import signal

import pytest

from quorate.admin.members import change_members, change_settings, move_member
from quorate.admin.watching import Options
from quorate.errors import ConfigurationError
from quorate.local.addresses import LOOPBACK, free_ports

pytestmark = pytest.mark.processes


def test_the_library_refuses_what_the_commands_refuse(start_cluster, capsys):
    cluster = start_cluster(with_redis=False).wait_until_up()
    options = Options(cluster.directory)
    cluster.kill_replica(3)
    exited = cluster.event("replica-exited")
    assert (exited["pid"], exited["exit_code"]) == (cluster.pids()[3], -signal.SIGKILL)

    with pytest.raises(ConfigurationError, match="first repair or remove replica-3"):
        asyncio.run(change_members(options, leaving=["1"]))
    with pytest.raises(ConfigurationError, match="would stop"):
        asyncio.run(move_member(options, "1", LOOPBACK, free_ports(1)[0]))
    for name, value in {"request_bytes_max": 5000, "durability": "memory", "unknown": 1}.items():
        with pytest.raises(ConfigurationError, match=name):
            asyncio.run(change_settings(options, {name: value}))

    assert asyncio.run(change_members(options, leaving=["3"], count=1)).number == 1
    assert cluster.event("configuration")["names"][3] == cluster.event("newcomer-started")["name"] == "replica-4"
    assert capsys.readouterr().out == ""
    assert (cluster.end(), cluster.events[-1]["event"]) == (0, "stopped")


def test_what_a_service_prints_is_no_event(start_cluster, tmp_path, monkeypatch):
    source = "import quorate\nprint('imported')\n@quorate.replicated\nclass Noisy:\n    def get(self): return 1\n"
    (tmp_path / "noisy.py").write_text(source)
    monkeypatch.chdir(tmp_path)
    cluster = start_cluster("--service", "noisy", "--replicas", "1", with_redis=False).wait_until_up()
    cluster.end()
    assert "imported" in cluster.errors
