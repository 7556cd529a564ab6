"""The harness forks a command only if that is faithful, and leaves no process behind."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from support.clusters import RunningCluster, eventually, is_alive, run_quorate
from support.fork_server import INJECT_CODE, ForkServer
from support.members import TALLY

pytestmark = [pytest.mark.processes, pytest.mark.real_starts]


@pytest.fixture(scope="module", autouse=True)
def server():
    with pytest.MonkeyPatch.context() as patch:
        for name in (*INJECT_CODE, "PYTHONHASHSEED"):
            patch.delenv(name, raising=False)
        server = ForkServer()
        yield server
    server.close()


@pytest.fixture(autouse=True)
def _installed(server, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    server.install()
    yield
    server.uninstall()


def is_forked(pid):
    return b"fork_server" in eventually(Path(f"/proc/{pid}/cmdline").read_bytes, "a command line")


def forks(**options):
    command = [sys.executable, "-m", "quorate", "status", "--passphrase-file", "/dev/stdin"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, **options) as waiting:
        try:
            return is_forked(waiting.pid)
        finally:
            waiting.kill()


def test_output_and_exit_code_equal_those_of_a_real_start(server):
    forked = run_quorate("status", "nowhere")
    server.uninstall()
    assert vars(forked) == vars(run_quorate("status", "nowhere"))


def test_other_conditions_get_a_real_start():
    assert forks()
    assert not forks(env=os.environ | {"TZ": "Pacific/Chatham"})
    assert not forks(env=os.environ | {"PYTHONHASHSEED": "1"})
    assert not forks(umask=0o027)
    previous = os.umask(0o037)
    try:
        assert not forks()
    finally:
        os.umask(previous)
    with pytest.raises(FileNotFoundError):
        forks(cwd="missing")
    Path("click.py").write_text("input()")
    assert not forks()


@pytest.mark.parametrize(("number", "service"), [(signal.SIGTERM, "tally"), (signal.SIGKILL, "redis")])
def test_up_forks_its_replicas_and_nothing_outlives_it(tmp_path, number, service):
    Path("tally.py").write_text(TALLY)
    cluster = RunningCluster(tmp_path / "cluster", "--service", service)
    try:
        up = cluster.wait_until_up().process.pid
        children = set(map(int, Path(f"/proc/{up}/task/{up}/children").read_text().split()))
        assert children > set(cluster.all_pids())
        assert all(map(is_forked, children))
        cluster.end(number)
        eventually(lambda: not any(map(is_alive, children)), "the end of all children")
    finally:
        cluster.destroy()
