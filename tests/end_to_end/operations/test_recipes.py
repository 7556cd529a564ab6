"""The recipes of deploy/ and of the operations manual, on real replicas."""

import json
import re
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest
import yaml

from quorate.folders.folder import load_configuration
from quorate.local.addresses import LOOPBACK, free_ports
from support.clusters import eventually
from support.deadlines import scaled
from support.members import done

pytestmark = [pytest.mark.processes, pytest.mark.real_starts]

DEPLOY = Path(__file__).parents[3] / "deploy"


def systemd_job(client, home):
    shutil.copytree(client, home / "client")
    unit = dict(re.findall(r"^(\w+)=(.*)", (DEPLOY / "systemd/quorate-backup.service").read_text(), re.MULTILINE))
    return f"{unit['Environment']}; {unit['ExecStart'].removeprefix('/opt/quorate/bin/')}"


def kubernetes_job(client, home):
    for file in shutil.copytree(client, home / "secret").iterdir():
        file.chmod(0o644)
    (home / "client").mkdir()
    _, job = yaml.safe_load_all((DEPLOY / "kubernetes/backup.yaml").read_text())
    return job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]["command"][-1].replace(" /", " ")


@pytest.mark.parametrize("job", [systemd_job, kubernetes_job])
def test_a_scheduled_backup_displaces_the_oldest_only_if_it_succeeds(start_cluster, tmp_path, job):
    def run_job():
        code = subprocess.run(["sh", "-ec", script], cwd=tmp_path, timeout=scaled(60), check=False).returncode
        return code, sorted((tmp_path / "backups").glob("[!.]*"))

    cluster = start_cluster("--replicas", "1", with_redis=False).wait_until_up()
    script = job(cluster.directory / "client", tmp_path).replace("quorate ", f"{sys.executable} -m quorate ")
    _, [first] = run_job()
    old = [shutil.copy(first, first.with_name(first.name.replace("-000001-", f"-{n:06}-"))) for n in range(2, 8)]
    done("invoke", cluster.directory, "--", "SET", "key", "value")

    code, files = run_job()
    assert (code, files[:-1]) == (0, old)
    assert json.loads(done("verify", files[-1], "--keys", cluster.directory, "--certified", "--json"))["keys"] == 1
    cluster.end()
    script = script.replace("quorate backup", "quorate backup --timeout 1")
    assert run_job() == (1, files)


@pytest.mark.parametrize("was_reconfigured", [pytest.param(False, marks=pytest.mark.long), True])
def test_all_replicas_get_new_addresses(start_cluster, tmp_path, was_reconfigured):
    cluster = start_cluster("--tls").wait_until_up()
    directory, asleep = cluster.directory, shutil.copytree(cluster.directory / "client", tmp_path / "asleep")
    assert cluster.redis().incr("n") == 1
    if was_reconfigured:
        done("member", "move", directory, 1, f"{LOOPBACK}:{free_ports(1)[0]}")
    done("backup", directory, tmp_path / "before")
    cluster.end()

    done("join", asleep, directory / "replica-0/cluster.toml")
    ports = {one.port: free_ports(1)[0] for one in load_configuration(asleep).replicas}
    for file in tmp_path.rglob("cluster.toml"):
        text = file.read_text().replace(LOOPBACK, "127.0.0.2")
        file.write_text(re.sub(r"\bport = (\d+)", lambda old: f"port = {ports[int(old[1])]}", text))

    again = start_cluster(directory=directory).wait_until_up()
    assert again.redis().incr("n") == 2
    done("settings", directory, "view_change_timeout_ms=4000")
    assert done("invoke", asleep, "--", "INCR", "n").strip() == "3"
    assert [one["address"] for one in again.status()["replicas"]] == [f"127.0.0.2:{port}" for port in ports.values()]
    done("backup", directory, tmp_path / "after")
    done("verify", tmp_path / "before", "--keys", directory)


def test_a_pod_replaces_a_replica_at_its_address_and_stays_ready_after_it_has_left(start_cluster, tmp_path, helpers):
    def get(path):
        with suppress(OSError), build_opener(ProxyHandler({})).open(f"http://{metrics}{path}", timeout=5) as reply:
            return reply.read()

    cluster = start_cluster(with_redis=False).wait_until_up()
    client, folder, metrics = cluster.directory / "client", tmp_path / "replica-4", f"{LOOPBACK}:{free_ports(1)[0]}"
    *_, stateful_set = yaml.safe_load_all((DEPLOY / "kubernetes/quorate.yaml").read_text())
    here = {"/data/replica": str(folder), "0.0.0.0:9710": metrics}
    words = [here.get(word, word) for word in stateful_set["spec"]["template"]["spec"]["containers"][0]["args"]]

    cluster.kill_replica(2)
    address = load_configuration(client).replicas[2].address
    done("member", "prepare", folder, "--address", address, "--cluster", client / "cluster.toml")
    pod = helpers.quorate_in_background(*words)
    done("member", "replace", client, "replica-2", folder / "member.toml")
    eventually(lambda: get("/readyz"), "the new member")

    done("member", "remove", client, "replica-4")
    for is_restarted in (False, True):
        pod = helpers.quorate_in_background(*words) if is_restarted else pod
        eventually(lambda: (text := get("/metrics")) and b"quorate_" not in text, "an idle process")
        assert get("/livez") == get("/readyz") == b"ok\n"
        assert not (folder / "private.key").exists()
        pod.terminate()
        assert pod.wait(scaled(20)) == 4
