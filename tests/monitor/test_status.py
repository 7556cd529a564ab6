"""`quorate status`: what it imports, what it advises, and that no report makes it or `doctor` fail."""

import asyncio
import json
import socket
import subprocess
import sys

import msgspec
import pytest

from quorate.admin.standing import ClusterStatus
from quorate.cli import doctor, status
from quorate.client.from_folder import connect
from quorate.config import Settings
from quorate.errors import ClusterUnreachable
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.messages.reasons import Code
from quorate.messages.report import Report, read_report
from quorate.monitor.answering import can_vote
from quorate.monitor.answers import NoAnswer
from quorate.monitor.doctor import Evidence, Trial, examine
from quorate.monitor.health import assess, describe_report, suggest_disaster_recovery
from quorate.monitor.rolling import doubt
from quorate.monitor.survey import survey
from quorate.runtime.lifetime import hold_folder, mark_started
from support.answers import SILENT, answers_of, disk, health_of, parsed
from support.deadlines import scaled

NOT_NEEDED = {
    *("quorate.backup", "quorate.core.replica", "quorate.files", "quorate.lab.sim", "quorate.objects", "quorate.redis"),
    *("quorate.runtime.disk", "quorate.services", "quorate.state", "quorate.persistence", "quorate.store"),
    *("lmdb", "lupa", "prometheus_client", "pydantic", "rich"),
}
LARGEST = 2**63 - 1
LIES = [
    *(None, True, 0, -1, LARGEST, 10**400, 1e15, "", "unreachable", "[/x]\x1b", [], ["x"], {}),
    *({"1": "x"}, {"x": LARGEST}, {"status_interval_ms": "x"}, disk(free_bytes=None)),
    {"1": {"silent_seconds": 99, "view": None, "last_executed": None}},
    {"sequence_number": 1, "nodes": 1, "size": 1, "outstanding": 1, "more": 1},
    {"since": 1, "membership": "x", "unready": [], "border": 0},
    [{"peer": "replica 9", "reason": "", "count": LARGEST}],
]


def test_it_imports_neither_the_replica_nor_any_service(tmp_path):
    cluster = create_cluster(tmp_path / "cluster", [(LOOPBACK, *free_ports(1))], "redis", Settings())
    command = [sys.executable, "-X", "importtime", "-m", "quorate", "status", cluster.path, "--json", "--timeout", "1"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    imported = {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}
    assert "quorate.monitor.health" in imported
    assert not imported & NOT_NEEDED
    assert "start the cluster" in json.loads(done.stdout)["notes"][0]
    assert "disaster recovery" in json.loads(done.stdout)["notes"][1]


def test_a_replica_that_is_too_busy_to_answer_is_not_taken_for_lost(tmp_path):
    async def ask():
        async with asyncio.timeout(scaled(20)), connect(cluster.path, wait_seconds=0) as client:
            while (answers := await survey(client, 0.05))[0].code is Code.OTHER:
                pass
            with pytest.raises(ClusterUnreachable, match="busy with a long call"):
                await client.wait_connected(0.01)
            return assess(cluster.configuration, answers)

    with socket.create_server((LOOPBACK, 0)) as listener:  # the kernel accepts for a process that runs a long call
        cluster = create_cluster(tmp_path / "cluster", [listener.getsockname()], "redis", Settings())
        health = asyncio.run(ask())
    assert not health.healthy
    assert "long call" in describe_report(health)
    assert "is it running" not in health.replicas[0].reason
    assert not list(suggest_disaster_recovery(health))


def test_it_names_a_folder_to_start_only_if_that_has_run(cluster_folder):
    configuration, refused = cluster_folder.configuration, NoAnswer("", Code.CONNECTION_REFUSED)
    mark_started(cluster_folder.replica(0), configuration.incarnation)
    health = health_of(configuration, [refused, refused, SILENT, answers_of(4)[3]])
    assert status._starting(cluster_folder.path, configuration, health.replicas) == []
    down = [replica.id for replica in health.replicas if not replica.reachable]
    with hold_folder(cluster_folder.replica(down[0])):
        assert status._starting(cluster_folder.path, configuration, health.replicas) == down[:1]
    assert len([*status._how_to_start(cluster_folder.path, configuration, health.replicas, down[:1])]) == 1
    here, elsewhere = status._how_to_start(cluster_folder.path, configuration, health.replicas, [])
    assert here.endswith(f" replica {cluster_folder.replica(0)}`")
    assert elsewhere.endswith(" replica DIR/replica-1`")


def test_a_lie_in_any_field_costs_one_replica_at_most(cluster_folder, monkeypatch):
    for command in (status, doctor):
        monkeypatch.setattr(command, "print_table", lambda *table: None)  # hundreds of layouts take seconds
    configuration, (liar, *others) = cluster_folder.configuration, answers_of(4)
    for lie in ({field: value} for field in Report.__struct_fields__ for value in LIES):
        try:
            answers = parsed([liar | lie, *others])
        except msgspec.ValidationError:
            continue
        standing = ClusterStatus(configuration, answers)
        health, evidence = standing.report, Evidence(configuration, answers, Trial(True, []), Trial(True, []), {}, [])
        status._print(configuration, health, None)
        doctor._print(examine(evidence), health)
        json.dumps([health.as_json(), doubt(health), can_vote(answers[0], configuration)])
        assert (health.faults_left >= 0, standing.coming, standing.settings) == (True, [], configuration.settings), lie


def test_a_liars_false_does_not_pass_for_zero(cluster_folder):
    answers = answers_of(4)
    answers[0]["settings"] = {"key_refresh_ms": False}
    assert (
        ClusterStatus(cluster_folder.configuration, parsed(answers)).settings == cluster_folder.configuration.settings
    )


@pytest.mark.parametrize(
    ("more", "code"),
    [
        ({"codes": {"STORAGE: x": "storage_damaged"}}, Code.STORAGE_DAMAGED),
        ({"codes": {}}, Code.OTHER),
        ({"codes": {"STORAGE: x": "of_a_later_release"}}, Code.OTHER),
    ],
)
def test_a_code_counts_and_not_the_wording(more, code):
    assert read_report({"incidents": {"STORAGE: x": 1}, **more}).code_of("STORAGE: x") is code
