"""The answers of `quorate doctor`, also of a cluster that is down, and its bundle."""

from __future__ import annotations

import json
import logging
import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from click.testing import CliRunner

from quorate.cli.doctor import _write_bundle, exit_code
from quorate.cli.main import cli
from quorate.config import Settings
from quorate.core.quorum import quorums_of
from quorate.folders.creation import create_cluster
from quorate.folders.folder import ClusterFolder, load_replica
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.messages.access import AccessRow, Grant
from quorate.messages.codec import Envelope, encode, encode_envelope
from quorate.messages.protocol import Checkpoint, Commit
from quorate.monitor.bundle import events_in
from quorate.monitor.doctor import Evidence, Trial, examine
from quorate.net.handshake import Peer
from quorate.proofs.observations import REFUSALS_USUAL
from quorate.runtime.assembly import Assembly
from quorate.runtime.disk.durability import storage_of
from quorate.runtime.lifetime import hold_folder, mark_started
from quorate.runtime.telemetry import JsonFormatter, TextFormatter
from support.answers import SILENT, answers_of, cut, disk, health_of, parsed
from support.core.group import configuration_of


@pytest.fixture
def cluster_folder(tmp_path: Path) -> ClusterFolder:
    addresses = [(LOOPBACK, 7100 + place) for place in range(4)]
    return create_cluster(tmp_path / "cluster", addresses, "redis", Settings(durability="sync"))


def evidence_of(cluster: ClusterFolder, answers: list[Any]) -> Evidence:
    return Evidence(cluster.configuration, parsed(answers), Trial(True, []), Trial(False, []), {}, [], clients=[])


def denied(cluster: ClusterFolder, answers: list[Any]) -> tuple[int, dict[str, str]]:
    """The exit code, and by question that is answered with no its first finding."""
    checks = examine(evidence_of(cluster, answers))
    return exit_code(checks), {check.name: check.findings[0].text for check in checks if check.answer == "no"}


def test_a_healthy_cluster_leaves_only_its_backup_unknown(cluster_folder: ClusterFolder) -> None:
    checks = examine(evidence_of(cluster_folder, answers_of(4)))
    assert {check.name: check.answer for check in checks if check.answer != "yes"} == {"restore": "unknown"}
    assert exit_code(checks) == 0


def test_links_without_tls_are_not_called_unencrypted(cluster_folder: ClusterFolder) -> None:
    checks = examine(evidence_of(cluster_folder, answers_of(4)))
    [findings] = [check.findings for check in checks if check.name == "certificates"]
    assert [one.text for one in findings] == ["there are none, as the cluster does not use TLS"]


@pytest.mark.parametrize(
    ("change", "code", "questions", "words"),
    [
        ({"lag": 149}, 1, ["margin", "lag"], "replica 2 is 149 batches behind"),
        ({"needs_state": True}, 1, ["margin", "lag"], "replica 2 fetches the state"),
        ({"status": "view-change", "view": 1}, 1, ["margin", "replicas"], "replica 2 waits for view 1"),
        ({"view": 3}, 1, ["margin", "replicas"], "replica 2 is in view 3 without the others"),
        ({"status": "recovering", "votes_lost": "gone"}, 1, ["margin", "replicas"], "replica 2 has lost its votes"),
        (
            {"storage_trouble": "No space left"},
            1,
            ["replicas", "margin", "disks"],
            "replica 2: No space left; make room",
        ),
        ({"disk": disk(waiting_seconds=9.0)}, 1, ["replicas", "margin", "disks"], "replica 2 has not finished a write"),
        ({"damaged_files": ["store.mdb"]}, 1, ["disks"], "replica 2 has deleted or damaged files"),
        ({"disk": disk(sync_seconds=0.4)}, 3, ["disks"], "replica 2 takes 0.40 seconds"),
        ({"disk": disk(free_bytes=1 << 30)}, 3, ["disks"], "replica 2 has only 1,024 MB free"),
        ({"disk": disk(free_bytes=4096)}, 1, ["margin", "disks"], "the disk of replica 2 is full"),
        ({"checkpoints": {"128": "cd" * 32}}, 1, ["states"], "the state of replica 2 differs"),
        ({"clock_ahead_us": 3_000_000}, 3, ["clocks"], "the clock of replica 2 is 3.0 seconds ahead"),
        ({"clock_ahead_us": -9_000_000}, 1, ["clocks"], "the clock of replica 2 is 9.0 seconds behind"),
        ({"version": "2"}, 3, ["versions"], "1 at replicas 0, 1 and 3; 2 at replica 2"),
    ],
)
def test_the_replica_and_its_fault_are_named(
    cluster_folder: ClusterFolder, change: dict[str, Any], code: int, questions: list[str], words: str
) -> None:
    answers = answers_of(4)
    answers[2] |= change
    found_code, found = denied(cluster_folder, answers)

    assert (found_code, set(found)) == (code, set(questions))
    assert words in found[questions[-1]]


@pytest.mark.parametrize(
    ("told", "code", "text"),
    [
        ({"dropped_calls": {"web": 1}}, 3, "calls of client web were dropped"),
        ({"suspended_calls": ["client web is suspended from Shop.sell"]}, 3, "client web is suspended"),
        ({"suspended_timers": ["Shop.ring"]}, 1, "the timers of `Shop.ring` are suspended"),
        ({"access_percent": 80}, 0, "the table of clients is 80 % full"),
    ],
)
def test_trouble_with_clients_is_believed_of_f_plus_1(cluster_folder: ClusterFolder, told, code, text) -> None:
    answers = answers_of(4)
    for replica, expected in enumerate([(0, False, False), (code, True, True)]):
        answers[replica] |= told
        checks, report = examine(evidence_of(cluster_folder, answers)), health_of(cluster_folder.configuration, answers)
        assert (exit_code(checks), text in str(checks), text in str(report.problems + report.notes)) == expected


def test_a_large_field_is_a_note_if_f_plus_1_report_it(cluster_folder: ClusterFolder) -> None:
    answers = answers_of(4)
    for replica, is_named in enumerate([False, True]):
        answers[replica] |= {"large_fields": [("Shop.orders", "Map")]}
        checks = examine(evidence_of(cluster_folder, answers))
        assert exit_code(checks) == 0
        assert bool(re.search("`Shop.orders` is so large.*`quorate.Map`", str(checks))) == is_named


@pytest.mark.parametrize(("version_format", "is_old"), [(None, False), (0, True), (6, True), (7, False)])
def test_classes_with_the_rules_of_an_old_format_are_named_if_f_plus_1_report_them(
    cluster_folder, version_format, is_old
):
    answers = answers_of(4)
    for replica, is_named in enumerate([False, is_old]):
        answers[replica] |= {"class_version_format": version_format, "state_format": 7}
        assert ("from before 0.7" in str(examine(evidence_of(cluster_folder, answers)))) == is_named


def test_a_file_that_is_not_written_again_yet_blocks_restarts(cluster_folder: ClusterFolder) -> None:
    health = health_of(cluster_folder.configuration, [one | {"damaged_files": ["store.mdb"]} for one in answers_of(4)])
    assert (health.healthy, len(health.restart_blockers)) == (False, 4)


def test_nothing_is_affirmed_of_a_replica_that_does_not_answer(cluster_folder: ClusterFolder) -> None:
    checks = examine(evidence_of(cluster_folder, [*answers_of(4)[:3], SILENT]))
    unknown = {check.name for check in checks if check.answer == "unknown"}
    assert unknown == {"lag", "disks", "clocks", "versions", "restore"}


def test_a_dead_link_is_named(cluster_folder: ClusterFolder) -> None:
    code, found = denied(cluster_folder, cut(answers_of(4), (2, 3)))
    assert (code, set(found)) == (1, {"links", "margin"})
    assert "between replicas 2 and 3" in found["links"]


def test_one_accuser_convicts_nobody(cluster_folder: ClusterFolder) -> None:
    answers = answers_of(4)
    answers[0]["refused"] = [{"peer": "replica 3", "reason": "malformed", "count": 5000}]
    assert denied(cluster_folder, answers) == (0, {})
    answers[1]["refused"] = answers[0]["refused"]
    assert "of replica 3 were refused by replicas 0 and 1" in denied(cluster_folder, answers)[1]["refusals"]


def test_older_replicas_leave_questions_open(cluster_folder: ClusterFolder) -> None:
    answers = [{name: each[name] for name in each.keys() - {"peers", "disk"}} for each in answers_of(4)]
    checks = examine(evidence_of(cluster_folder, answers))
    assert (exit_code(checks), [check.name for check in checks if check.answer != "yes"]) == (0, ["disks", "restore"])


@pytest.mark.parametrize(("hosts", "code"), [("aabc", 3), ("abcd", 0), ("a", 0)])
def test_more_than_f_replicas_must_not_share_a_host(tmp_path: Path, hosts: str, code: int) -> None:
    addresses = [(host, 7100 + place) for place, host in enumerate(hosts)]
    cluster = create_cluster(tmp_path / "cluster", addresses, "counter", Settings())
    assert denied(cluster, answers_of(len(hosts)))[0] == code


def test_the_folders_of_a_cluster_that_is_down_are_read_and_not_changed(tmp_path: Path) -> None:
    addresses = [(LOOPBACK, port) for port in free_ports(5)]
    cluster = create_cluster(tmp_path / "cluster", addresses, "counter", Settings(durability="sync"))
    for path in cluster.replicas()[:2]:
        Assembly(load_replica(path)).found.keeper.close()
        mark_started(path, cluster.configuration.incarnation)
    (storage_of(load_replica(cluster.replica(1))) / "votes.log").write_bytes(bytes(range(256)) * 32)
    (cluster.replica(2) / "private.key").chmod(0o644)

    def files() -> dict[Path, int]:
        return {path: path.stat().st_mtime_ns for path in cluster.path.rglob("*")}

    with hold_folder(cluster.replica(3)):
        before = files()
        result = CliRunner().invoke(cli, ["doctor", str(cluster.path), "--timeout", "0.05"])
        assert files() == before

    assert result.exit_code == 1
    for words in (
        *("replica-0 does not run; its votes are intact", "replica-1 does not run; its votes are damaged"),
        *("replica-2 would not start", "replica-3 runs, pid"),
        "replica-4 was never started here: if a copy of it has ever run, start that copy",
        *("unknown Do the clocks agree?", "Act now."),
    ):
        assert words in result.stdout


def test_a_bundle_has_no_values_and_no_keys(cluster_folder: ClusterFolder, tmp_path: Path) -> None:
    answers = [*answers_of(4)[:3], SILENT]
    answers[1] |= {"service_trouble": "KeyError: 'secret'", "compiled_parts": "the process crashed: secret"}
    answers[1]["codes"] = {"the process crashed: secret": "native_crashed"}
    fields = {"replica": 1, "operation": 'SET "secret" view=secret', "peer": "client secret", "total": 3}
    own = logging.makeLogRecord({"msg": "service-raised", "levelname": "ERROR", "fields": fields})
    of_the_service = logging.makeLogRecord({"msg": "secret", "levelname": "INFO"})
    lines = [kind().format(record) for kind in (TextFormatter, JsonFormatter) for record in (own, of_the_service)]
    log, bundle = tmp_path / "replica.log", tmp_path / "bundle.json"
    log.write_text("\n".join([*lines, "KeyError: 'secret'", "[" * 5000]))

    _write_bundle(bundle, evidence_of(cluster_folder, answers), {"log": events_in(log)})

    assert "secret" not in bundle.read_text().replace(str(tmp_path), "")
    content = json.loads(bundle.read_text())
    assert [(event["event"], event["total"]) for event in content["logs"]["log"]] == [("service-raised", "3")] * 2
    assert content["doctor"]["exit_code"] == 1


@pytest.mark.parametrize("period", [None, "key_refresh_ms", "recovery_interval_ms"])
@pytest.mark.parametrize("reason", ["Commit is not authentic", "malformed"])
def test_what_is_refused_at_each_change_of_keys_accuses_nobody(cluster_folder, period, reason):
    answers = answers_of(4)
    for answer in answers[:2]:
        answer["refused"] = [{"peer": "replica 3", "reason": reason, "count": 1000}]
        answer["codes"] = {"Commit is not authentic": "wrong_session_key"}
    for answer in answers:
        answer["settings"] = {period: 5000} if period else {}
    is_accused = "faulty or compromised" in str(denied(cluster_folder, answers))
    assert is_accused == (period is None or reason == "malformed")


@pytest.mark.parametrize("votes_lost", [None, "they were in memory"])
def test_replicas_that_join_have_lost_their_votes_only_if_they_say_so(cluster_folder, votes_lost):
    answers = [one | {"status": "joining", "needs_state": True, "votes_lost": votes_lost} for one in answers_of(4)]
    said = str(denied(cluster_folder, answers))
    assert ("has lost its votes" in said, "like too many others" in said) == (bool(votes_lost),) * 2


@pytest.mark.parametrize("count", [3, 4, 6, 7])
def test_a_cluster_has_stalled_only_if_no_quorum_goes_on(count):
    spare = count - quorums_of(count).quorum
    for stalled in (spare, spare + 1):
        answers = [one | {"stalled_seconds": 60 * (at < stalled)} for at, one in enumerate(answers_of(count))]
        assert bool(health_of(configuration_of(count), answers).stalled_seconds) == (stalled > spare)


@pytest.mark.parametrize(
    ("message", "authentication", "is_accused"),
    [
        (Commit(0, 1, bytes(32), 3), "mac", False),
        (Commit(0, 1, bytes(32), 2), "mac", True),
        (Commit(0, 1, bytes(32), 3), "signature", True),
        (Checkpoint(128, bytes(32), replica=3, epoch=0), "mac", True),
    ],
    ids=["an outdated MAC", "a MAC in another's name", "a signed vote", "a checkpoint"],
)
def test_key_rotation_excuses_no_forgery(tmp_path, message, authentication, is_accused):
    settings = Settings(durability="memory", key_refresh_ms=5000, replica_authentication=authentication)
    cluster = create_cluster(tmp_path / "cluster", [(LOOPBACK, 7100 + at) for at in range(4)], "counter", settings)
    assembly = Assembly(load_replica(cluster.replica(0)))
    link = SimpleNamespace(peer=Peer(public_key=b"", replica_id=3, name="replica 3"))
    for _ in range(REFUSALS_USUAL + 1):
        assembly.node._reception.open(link, encode_envelope(Envelope(encode(message), bytes(64))))
    report = json.loads(msgspec.json.encode(assembly.inspector.report()))
    assert ("refusals" in denied(cluster, [report, report, SILENT, SILENT])[1]) == is_accused


@pytest.mark.parametrize("lost", range(5))
def test_disaster_recovery_is_suggested_only_without_a_quorum(cluster_folder: ClusterFolder, lost: int) -> None:
    checks = examine(evidence_of(cluster_folder, [*answers_of(4)[: 4 - lost], *[SILENT] * lost]))

    assert any("disaster recovery" in finding.text for check in checks for finding in check.findings) == (lost > 1)


@pytest.mark.parametrize(("needed", "questions"), [((3, 3, 3, 1), ["approvals"]), ((3, 1, 1, 1), [])])
def test_approvals_without_multi_party_are_a_problem(cluster_folder, needed, questions):
    answers = [one | {"approvals_needed": count} for one, count in zip(answers_of(4), needed, strict=True)]
    assert list(denied(cluster_folder, answers)[1]) == questions


SET, REQUIRE = "settings DIR multi_party=true", "proposal require DIR 2"


@pytest.mark.parametrize(
    ("owners", "has_dealer", "is_multi_party", "needed", "state_format", "commands"),
    [
        (["", ""], True, False, 1, 7, []),
        (["", "a"], True, False, 1, 7, []),
        (["a", "a"], False, True, 1, 7, []),
        (["a", "b", "c"], False, True, 2, 7, []),
        (["a", "b", "c"], True, False, 1, 7, [SET, REQUIRE]),
        (["a", "b", "c"], False, True, 1, 7, [REQUIRE]),
        (["a", "b", "c"], False, False, 2, 7, [SET]),
        (["", ""], False, False, 1, 4, ["upgrade DIR", SET, REQUIRE]),
    ],
)
def test_an_organisation_that_can_act_alone_is_urgent(
    cluster_folder, owners, has_dealer, is_multi_party, needed, state_format, commands
):
    rows = [AccessRow(Grant(b"%32d" % at, f"admin-{at}", True, owner=owner)) for at, owner in enumerate(owners)]
    rows += [AccessRow(Grant(b"a" * 32, "gone", True, owner="x"), 5), AccessRow(Grant(b"b" * 32, "tenant", owner="y"))]
    settings = Settings(durability="sync", multi_party=is_multi_party)
    configuration = msgspec.structs.replace(cluster_folder.configuration, has_dealer=has_dealer, settings=settings)
    answers = [one | {"approvals_needed": needed, "state_format": state_format} for one in answers_of(4)]

    checks = examine(evidence_of(cluster_folder, answers)._replace(configuration=configuration, clients=rows))

    [findings] = [check.findings for check in checks if check.name == "approvals"]
    assert [one.urgency for one in findings] == ["now"] * bool(commands)
    assert [command for one in findings for command in re.findall("`quorate (.*?)`", one.text)] == commands


@pytest.mark.parametrize(
    ("administrators", "answer", "code", "is_named"),
    [([0], "yes", 0, False), ([7, 0], "yes", 0, False), ([7], "no", 3, True), ([], "yes", 0, True)],
    ids=["present", "replaced", "revoked", "never had one"],
)
def test_keys_of_an_organisation_without_an_administrator_are_named(
    cluster_folder, administrators, answer, code, is_named
):
    rows = [AccessRow(Grant(b"%32d" % at, "lima", True, owner="lima"), at) for at in administrators]
    rows += [AccessRow(Grant(b"a" * 32, "shop", owner="lima")), AccessRow(Grant(b"b" * 32, "old", owner="lima"), 5)]
    rows += [AccessRow(Grant(b"c" * 32, "nobodys")), AccessRow(Grant(b"d" * 32, "gone", owner="bern"), 5)]

    checks = examine(evidence_of(cluster_folder, answers_of(4))._replace(clients=rows))

    [check] = [check for check in checks if check.name == "organisations"]
    assert (check.answer, exit_code(checks), len(check.findings)) == (answer, code, is_named)
    assert all("(shop)" in one.text and "--owner lima" in one.text for one in check.findings)


def test_organisations_are_unknown_without_the_access_table(cluster_folder):
    checks = examine(evidence_of(cluster_folder, answers_of(4))._replace(clients=None))
    assert {check.name for check in checks if check.answer == "unknown"} == {"restore", "approvals", "organisations"}
