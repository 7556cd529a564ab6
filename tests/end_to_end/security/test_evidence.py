"""Evidence and observations of real replicas and clients."""

import asyncio
import json
import shutil
from contextlib import suppress
from pathlib import Path

import pytest
import redis

from quorate.lab.attack.control import Lie, ask
from quorate.local.addresses import LOOPBACK, free_ports
from support.clusters import eventually, run_quorate
from support.members import done
from support.scraping import scrape

pytestmark = pytest.mark.processes


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def lie(cluster, replica, strategy):
    asyncio.run(ask(cluster.directory / f"replica-{replica}", Lie((strategy,), 0)))


def listed(folder):
    return json.loads(run_quorate("evidence", "list", str(folder), "--json").stdout)


def denied_by_doctor(folder):
    checks = json.loads(run_quorate("doctor", str(folder), "--json").stdout)["checks"]
    return {check["name"]: check["findings"][0]["text"] for check in checks if check["answer"] == "no"}


def test_evidence_is_fetched_exported_and_verified_and_outlasts_the_cluster(start_cluster):
    cluster = start_cluster("--lab", with_redis=False).wait_until_up()
    remote = shutil.copytree(cluster.directory / "client", "remote")  # it has no replica's folder
    assert "Evidence, which anybody can check: none" in done("evidence", "list", remote)
    lie(cluster, 3, "heavy-flood")
    found = eventually(lambda: listed(remote)["evidence"], "evidence")
    assert {(one["replica"], one["is_member"]) for one in found} == {(3, True)}
    said = done("evidence", "list", remote, code=3)
    assert all(words in said for words in (found[0]["key"], "replica-3", "folder was copied", "member replace"))
    assert "the key of replica-3 signed" in denied_by_doctor(remote)["evidence"]
    files = done("evidence", "export", remote, "found").split()
    assert cluster.end() == 0

    assert found[0]["key"] in done("evidence", "verify", *files, "--keys", remote)
    Path("cut.json").write_bytes(Path(files[0]).read_bytes()[:500])
    assert "cut.json is not valid" in done("evidence", "verify", files[0], "cut.json", "--keys", remote, code=1)
    assert found[0]["key"] in done("evidence", "list", cluster.directory, "--timeout", "0.1", code=3)


@pytest.mark.parametrize(("strategy", "question"), [("wrong-replies", "answers"), ("phantom-vote", "refusals")])
def test_a_lie_without_proof_is_observed(start_cluster, strategy, question):
    cluster = start_cluster("--lab").wait_until_up()
    lie(cluster, 3, strategy)

    def observed():
        with cluster.redis() as client:
            for _ in range(50):
                client.incr("n")
        found = listed(cluster.directory)
        assert found["evidence"] == []
        return [one["replica"] for one in found["observations"] if one["is_corroborated"]]

    assert eventually(observed, "an observation", 60) == [3]
    assert "replica 3" in denied_by_doctor(cluster.directory)[question]


def test_a_gateway_counts_whom_it_outvotes(start_cluster, helpers):
    cluster = start_cluster("--lab", with_redis=False).wait_until_up()
    lie(cluster, 3, "wrong-replies")
    port, metrics = free_ports(2)
    addresses = "--listen", f"{LOOPBACK}:{port}", "--metrics", f"{LOOPBACK}:{metrics}"
    helpers.quorate_in_background("gateway", "redis", str(cluster.directory / "client"), *addresses)

    def outvoted():
        with suppress(redis.ConnectionError), redis.Redis(LOOPBACK, port) as client:
            for _ in range(50):
                client.incr("n")
            counts = (one for one in scrape(metrics) if one.name == "quorate_gateway_outvoted_total")
            return [one.labels["peer"] for one in counts if one.value]

    assert eventually(outvoted, "an outvoted answer", 60) == ["3"]
