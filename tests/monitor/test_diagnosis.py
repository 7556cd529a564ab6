"""What `quorate status` finds by comparing the replicas' answers."""

from __future__ import annotations

from typing import Any

import pytest

from quorate.admin.supervisor import describe_failed_switch
from quorate.cli.status import _print
from quorate.errors import RequestFailed, RequestTimeout
from quorate.folders.folder import ClusterFolder
from quorate.messages.reasons import Code
from quorate.monitor.answers import NoAnswer
from quorate.monitor.diagnosis import who_lacks_format
from quorate.monitor.health import describe_report
from quorate.runtime.health.agreement import describe_cause
from support.answers import health_of
from support.health_answers import SILENT, answer

HOUR = 3_600_000_000


def found(cluster: ClusterFolder, *changes: dict[str, Any]) -> Any:
    """The document for four replicas that are well, but for what each of these says besides."""
    return health_of(cluster.configuration, [answer(**change) for change in [*changes, {}, {}, {}, {}][:4]])


def test_a_cluster_that_is_well_has_no_problems(cluster_folder: ClusterFolder) -> None:
    report = found(cluster_folder)
    assert (report.healthy, report.problems, report.notes, report.voting) == (True, [], [], [0, 1, 2, 3])


def test_a_cluster_that_orders_nothing_is_not_healthy(cluster_folder: ClusterFolder) -> None:
    """One replica alone may lie, or have heard of a request that nobody else knows."""
    waits = {"stalled_seconds": 12.5}
    assert found(cluster_folder, waits).healthy
    report = found(cluster_folder, waits, waits)
    assert not report.healthy
    assert report.problems == ["nothing was executed for 12 seconds, though requests wait"]
    assert describe_report(report) == "n=4 f=1; it has stopped, and answers no client"


def test_views_that_change_for_ever_are_not_health(cluster_folder: ClusterFolder) -> None:
    restless = {"recent_view_changes": 9}
    assert "the view changed 9 times within the last minute" in found(cluster_folder, restless, restless).problems[0]


def test_replicas_whose_states_differ_are_named(cluster_folder: ClusterFolder) -> None:
    right, wrong = {"checkpoints": {"128": "a"}}, {"checkpoints": {"128": "b"}}
    report = found(cluster_folder, right, wrong, right, right)
    assert not report.healthy
    assert report.problems == [
        "the state of replica 1 differs from that of replicas 0, 2 and 3 at sequence number 128: "
        "a machine has another version of Quorate, other settings or bad memory; "
        "`quorate repair DIR` shows the calls that differ, and repairs the cluster"
    ]


def test_members_with_other_settings_are_named(cluster_folder: ClusterFolder) -> None:
    usual = {"settings": {"checkpoint_interval": 128, "tentative_execution": True}}
    other = {"settings": {"checkpoint_interval": 64, "tentative_execution": True}}
    report = found(cluster_folder, usual, usual, usual, other)
    assert not report.healthy
    assert report.problems == [
        "cluster.toml differs: checkpoint_interval is 128 at replicas 0, 1 and 2; 64 at replica 3: "
        "make the files equal, and start who had another one again"
    ]


@pytest.mark.parametrize(("ahead", "healthy"), [(900_000, True), (2_000_000, True), (12_000_000, False)])
def test_a_clock_that_is_wrong_is_named(cluster_folder: ClusterFolder, ahead: int, healthy: bool) -> None:
    """Beyond `clock_skew_ms` the replicas refuse each other's times."""
    clocks = [{"clock_ahead_us": HOUR + offset} for offset in (0, 10_000, ahead, -10_000)]
    report = found(cluster_folder, *clocks)
    assert report.healthy is healthy
    lines = [*report.problems, *report.notes]
    assert [line.partition(" ahead")[0] for line in lines] == (
        [f"the clock of replica 2 is {ahead / 1e6:.1f} seconds"] if ahead > 1_000_000 else []
    )


def test_an_agreed_time_ahead_of_the_clocks_is_noted(cluster_folder: ClusterFolder) -> None:
    ahead = {"agreed_time_ahead_us": HOUR}
    report = found(cluster_folder, ahead, ahead, ahead, ahead)
    assert report.healthy
    assert report.notes[0].startswith("the agreed time is 3600 seconds ahead of the replicas' clocks")


def test_a_certificate_that_ends_soon_is_noted(cluster_folder: ClusterFolder) -> None:
    assert "replica 0 ends in 29 days" in found(cluster_folder, {"certificate_days": 29}).notes[0]
    assert found(cluster_folder, {"certificate_days": 30}).notes == []


def test_a_newer_format_is_noted_once_all_replicas_know_it(cluster_folder: ClusterFolder) -> None:
    new = {"version": "0.2", "state_format": 7, "newest_state_format": 8}
    assert found(cluster_folder, new, new, new, new).notes == [
        "all replicas know format 8 of the state, and use 7: `quorate upgrade DIR` raises it"
    ]
    assert found(cluster_folder, new, new, new).notes == [
        "the replicas have different versions: 0.2 at replicas 0, 1 and 2; older at replica 3"
    ]


def test_a_format_that_clients_refuse_is_a_problem_but_stops_no_restart(cluster_folder: ClusterFolder) -> None:
    old, served = {"state_format": 5}, {"state_format": 6}
    report = found(cluster_folder, old, old, old, served)
    assert (report.healthy, report.restart_blockers) == (False, [])
    assert report.problems == ["the state has format 5, which clients and gateways refuse: run `quorate upgrade DIR`"]
    assert found(cluster_folder, old, served, served, served).healthy


def test_a_replica_that_does_not_know_the_format_in_use_is_named(cluster_folder: ClusterFolder) -> None:
    """It cannot take part, whatever it says of itself."""
    new = {"version": "0.2", "state_format": 8, "newest_state_format": 8}
    report = found(cluster_folder, new, new, new)
    assert (report.state_format, report.healthy) == (8, False)
    assert report.problems == [
        "replica 3 runs a version of Quorate that does not know format 8 of the state: install the newer one there, "
        "and start it again"
    ]


def test_the_format_is_raised_only_where_all_replicas_are_known_to_know_it(cluster_folder: ClusterFolder) -> None:
    new = answer(newest_state_format=8)
    all_new: Any = health_of(cluster_folder.configuration, [new] * 4)
    assert list(who_lacks_format(all_new.replicas, 8)) == []
    some: Any = health_of(cluster_folder.configuration, [new, SILENT, answer(), new])
    assert [text.partition(":")[0] for text in who_lacks_format(some.replicas, 8)] == [
        "replica 1 cannot be asked what it knows",
        "replica 2 runs a version of Quorate that does not know format 8 of the state",
    ]


@pytest.mark.parametrize("code", [Code.OWN_KEY_REFUSED, Code.TOO_MANY_CONNECTIONS, Code.TOO_MANY_FILES])
def test_a_client_that_is_refused_is_not_told_that_the_cluster_has_stopped(cluster_folder, code):
    report = health_of(cluster_folder.configuration, [NoAnswer("refused", code)] * 4)
    assert "the replicas refuse this client" in describe_report(report)
    gone = health_of(cluster_folder.configuration, [SILENT] * 4)
    assert describe_report(gone) == "n=4 f=1; it has stopped, or this machine reaches none of its replicas"


def test_replicas_between_two_views_are_not_called_stopped(cluster_folder: ClusterFolder) -> None:
    answers = [answer(), answer(), answer(1, "view-change"), answer(1, "view-change")]
    assert "changing the view" in describe_report(health_of(cluster_folder.configuration, answers))


def test_a_replica_with_other_classes_is_named_and_not_counted(cluster_folder: ClusterFolder) -> None:
    old, new = {"class_version": "0a"}, {"class_version": "1b"}
    report = found(cluster_folder, old, old, old, new)
    assert (report.healthy, report.faults_left, report.voting) == (False, 0, [0, 1, 2])
    (problem,) = report.problems
    assert "version 1b at replica 3, but 0a at replicas 0, 1 and 2" in problem
    assert "quorate recover DIR/replica-3 --clean" in problem

    report = health_of(cluster_folder.configuration, [answer(**old), SILENT, answer(**old), answer(**new)])
    assert "it has stopped" in describe_report(report)
    report = found(cluster_folder, old, old, new, new)
    assert report.faults_left == -1
    assert "recover" not in report.problems[0]


def test_an_upgrade_under_way_and_an_older_replica_are_no_other_classes(cluster_folder: ClusterFolder) -> None:
    old, new = {"class_version": "0a"}, {"class_version": "1b", "last_executed": 131}
    assert found(cluster_folder, old, old, new, {}).healthy


def test_up_does_not_say_that_a_stopped_cluster_goes_on(cluster_folder: ClusterFolder) -> None:
    stopped = {"service_trouble": "version 0a cannot be used"}
    said = describe_failed_switch(found(cluster_folder, stopped, stopped), RequestTimeout("late"))
    assert said == "the cluster has stopped, and answers no client: version 0a cannot be used"
    assert "continues" not in describe_failed_switch(found(cluster_folder), RequestTimeout("late"))
    assert "continues" in describe_failed_switch(found(cluster_folder), RequestFailed("replica 3 lacks it"))


def test_a_long_remark_keeps_its_remedy(cluster_folder: ClusterFolder, capsys: pytest.CaptureFixture[str]) -> None:
    remedy = f"remove its /{'folder/' * 30}results"
    report = found(cluster_folder, {"service_trouble": "x" * 5000 + remedy})
    _print(cluster_folder.configuration, report, None)
    (line,) = [line for line in capsys.readouterr().out.splitlines() if "xxx" in line]
    assert line.endswith(remedy)
    assert len(line) < 1100


@pytest.mark.parametrize("status", ["view-change", "joining", "recovering", "lost-votes"])
def test_a_replica_that_does_not_vote_is_named_below_the_table(cluster_folder, capsys, status) -> None:
    report = found(cluster_folder, {"status": status, "view": 1})
    _print(cluster_folder.configuration, report, None)
    assert not report.healthy
    assert any(line.startswith("replica 0 ") for line in capsys.readouterr().out.splitlines())


def test_a_service_of_the_user_may_be_why_states_differ() -> None:
    assert "bank is not deterministic" in describe_cause("bank")
    assert all("`quorate repair DIR`" in describe_cause(name) for name in ("bank", "shop:Shop", "redis"))
    assert "deterministic" not in describe_cause("quorate.files")


def test_failed_timers_and_unfinished_indexes_are_named_if_a_correct_replica_reports_them(cluster_folder) -> None:
    def told(done):
        indexes = [("Shop.by_day", f"is being built, and has {done} of 9 entries"), ("Shop.by_id", "cannot be unique")]
        return {"failed_timers": [("Shop.close", "KeyError", done)], "unfinished_indexes": indexes}

    assert not found(cluster_folder, told(1)).problems
    timer, index = (findings := found(cluster_folder, told(1), told(2))).problems
    assert "a timer of `Shop.close` has failed with KeyError" in timer
    assert index == "the index `Shop.by_id` cannot be unique"
    assert "the index `Shop.by_day` is being built, and has 1 of 9 entries" in findings.notes


def test_suspended_timers_are_named_if_a_correct_replica_reports_them(cluster_folder: ClusterFolder) -> None:
    told = {"suspended_timers": ["Shop.loop"]}
    assert not found(cluster_folder, told).problems
    (problem,) = found(cluster_folder, told, told).problems
    assert "the timers of `Shop.loop` are suspended" in problem
