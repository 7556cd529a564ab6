"""The first steps need nothing that only Linux has (see `support.without_linux`)."""

import json
import signal
import subprocess
import sys

import pytest
import redis

from support.clusters import eventually, is_alive, run_quorate
from support.without_linux import hide_linux_from_children

pytestmark = [pytest.mark.processes, pytest.mark.default_settings, pytest.mark.real_starts]

BANK = """
import quorate

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance
"""
DEPOSIT = "import bank, quorate; print(quorate.connect_sync('data').open(bank.Account, 'a').deposit(5))"
EXECUTES_ITSELF = """
import os, sys, time
from quorate.local.parent import end_with_parent
end_with_parent()
if len(sys.argv) == 1:
    os.execv(sys.executable, [*sys.orig_argv, "again"])
print(os.getpid(), flush=True)
time.sleep(60)
"""
PARENT = f"""
import sys
from subprocess import DEVNULL, PIPE, Popen
from quorate.local.parent import environment_of_child
child = Popen([sys.executable, "-c", {EXECUTES_ITSELF!r}], env=environment_of_child(), stdout=PIPE, stderr=DEVNULL)
print(int(child.stdout.readline()))
"""


@pytest.fixture(autouse=True)
def without_linux(tmp_path, monkeypatch):
    hide_linux_from_children(tmp_path, monkeypatch)
    monkeypatch.chdir(tmp_path)


def python(program):
    return subprocess.check_output([sys.executable, "-c", program], text=True).strip()


def test_the_names_are_gone():
    program = "import os, quorate.host.system as s; print(hasattr(os, 'fdatasync'), s.IS_LINUX, s.thread_statuses(1))"
    assert python(program) == "False False {}"


def test_redis_survives_its_primary_and_ends_with_up(start_cluster):
    cluster = start_cluster(with_metrics=True).wait_until_up()
    with cluster.redis() as client, pytest.raises(redis.ResponseError, match="DENIED") as refusal:
        client.ping()  # only Linux tells which user has connected
    subprocess.run(str(refusal.value).partition("run: ")[2], shell=True, check=True)
    eventually(lambda: "password-changed" in cluster.output, "the password")
    with cluster.redis(password=(cluster.directory / "client/redis.password").read_text().strip()) as client:
        assert [client.incr("hits") for _ in range(150)][-1] == 150  # past a checkpoint
        assert client.info()["gateway_memory_peak"] > 0
        status = json.loads(run_quorate("status", str(cluster.directory), "--json").stdout)
        assert status["problems"] == []
        assert all(replica["disk"]["sync_seconds"] is not None for replica in status["replicas"])
        cluster.kill_replica(0)
        assert client.incr("hits") == 151
    cluster.end(signal.SIGKILL)
    eventually(lambda: not any(map(is_alive, cluster.all_pids())), "the end of all children")
    assert "Traceback" not in cluster.output


def test_classes_keep_their_state_over_a_restart(start_cluster, tmp_path):
    (tmp_path / "bank.py").write_text(BANK)
    for balance in ("5", "10"):
        cluster = start_cluster("--service", "bank", "--replicas", "1", directory=tmp_path / "data", with_redis=False)
        cluster.wait_until_up()
        assert python(DEPOSIT) == balance
        assert cluster.end() == 0


def test_the_lab_runs_in_a_deep_folder(start_cluster, tmp_path):
    cluster = start_cluster("--lab", directory=tmp_path / ("deep" * 30), with_redis=False).wait_until_up()
    for words in (("attack", "equivocate", str(cluster.directory), "--seconds", "0.5"), ("sim", "--seed", "1")):
        completed = run_quorate(*words, seconds=120)
        assert completed.returncode == 0, completed.stdout + completed.stderr


def test_a_child_ends_with_its_parent_also_after_exec():
    """A replica executes itself again for a proactive recovery."""
    child = int(python(PARENT))
    eventually(lambda: not is_alive(child), "the end of the child")


def test_all_commands_load_and_mount_says_what_it_needs():
    assert run_quorate("--help").returncode == 0
    assert run_quorate("init", "data", "--service", "files").returncode == 0
    refused = run_quorate("mount", "data/client", "shared")
    assert (refused.returncode, "needs Linux" in refused.stderr) == (2, True), refused.stderr
