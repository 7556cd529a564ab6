"""How many more replicas may fail, by what they see of each other."""

from __future__ import annotations

from itertools import combinations
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.folders.folder import ClusterFolder
from quorate.monitor.disks import is_nearly_full
from quorate.monitor.health import describe_report
from quorate.monitor.links import can_form_quorums, fully_linked
from support.answers import SILENT, answers_of, cut, disk, health_of


def found(cluster: ClusterFolder, answers: list[Any]) -> Any:
    return health_of(cluster.configuration, answers)


def test_a_refused_link_takes_the_margin_and_is_named(cluster_folder: ClusterFolder) -> None:
    report = found(cluster_folder, cut(answers_of(4), (2, 3)))

    assert (report.healthy, report.faults_left) == (False, 0)
    assert report.as_json()["dead_links"] == [{"between": [2, 3], "reason": "replica 3 says: Connection refused"}]
    [problem] = report.problems
    assert problem.startswith("the link between replicas 2 and 3 is down (replica 3 says: Connection refused): check")


def test_a_link_that_carries_nothing_one_way_is_down(cluster_folder: ClusterFolder) -> None:
    answers = answers_of(4)
    answers[1]["peers"]["2"]["silent_seconds"] = 9.0
    report = found(cluster_folder, answers)
    assert report.faults_left == 0
    assert "replica 1 has heard nothing of replica 2 for 9 seconds" in report.problems[0]

    answers[1]["peers"]["2"]["brings_bytes"] = True
    report = found(cluster_folder, answers)
    assert report.faults_left == 0
    assert report.problems[0].startswith("the link between replicas 1 and 2 is overloaded")

    answers[2]["settings"] = {"status_interval_ms": 1000}
    assert found(cluster_folder, answers).healthy


@pytest.mark.parametrize(
    ("pairs", "missing", "faults_left", "words"),
    [
        ([], None, 1, "1 more may fail"),
        ([(0, 1), (2, 3)], None, 0, "it works, but stops if one more fails"),
        ([(0, 3), (1, 3), (2, 3)], None, 0, "it works, but stops if one more fails"),
        ([(2, 3)], 0, -1, "too many links between its replicas are down"),
        ([(0, 2), (0, 3), (1, 2), (1, 3)], None, -1, "too many links between its replicas are down"),
    ],
)
def test_what_dead_links_leave(
    cluster_folder: ClusterFolder, pairs: list[tuple[int, int]], missing: int | None, faults_left: int, words: str
) -> None:
    answers = [SILENT if place == missing else each for place, each in enumerate(cut(answers_of(4), *pairs))]
    report = found(cluster_folder, answers)

    assert report.faults_left == faults_left
    assert words in describe_report(report)


def test_a_liar_discredits_only_itself(cluster_folder: ClusterFolder) -> None:
    answers = answers_of(4)
    answers[0]["links"] = dict.fromkeys(("0", "1", "2", "3", "99"), "x" * 10_000)
    report = found(cluster_folder, answers)

    assert report.faults_left == 0
    [problem] = report.problems
    assert problem.startswith("the links between replica 0 and replicas 1, 2 and 3 are down")
    assert len(problem) < 500


@given(st.sets(st.sampled_from(list(combinations(range(7), 2))), max_size=6))
def test_the_margin_holds_whoever_fails(dead: set[tuple[int, int]]) -> None:
    spare = len(fully_linked(range(7), dead)) - 5
    for failed in combinations(range(7), spare) if spare >= 0 else ():
        assert can_form_quorums(set(range(7)) - set(failed), dead, 5)


def test_who_lags_counts_as_failed_and_stops_nothing(cluster_folder: ClusterFolder) -> None:
    answers = answers_of(4)
    answers[1]["lag"] = 149
    report = found(cluster_folder, answers)

    assert (report.healthy, report.faults_left) == (False, 0)
    assert report.problems[0].startswith("replica 1 is 149 batches behind")
    assert found(cluster_folder, [*answers[:3], SILENT]).faults_left == 0


def test_a_bad_disk_is_named_and_not_the_links_that_it_silences(cluster_folder: ClusterFolder) -> None:
    answers = answers_of(4)
    answers[3]["disk"] = disk(waiting_seconds=12.0)
    answers[2]["disk"] = disk(free_bytes=50 << 20)
    for other in answers[:3]:
        other["peers"]["3"]["silent_seconds"] = 12.0
    report = found(cluster_folder, answers)

    assert (report.faults_left, report.dead_links) == (0, {})
    assert report.problems[0].startswith("the disk of replica 3 has not finished a write for 12 seconds")
    assert report.notes == ["the disk of replica 2 has only 50 MB free: make room"]
    assert "its disk hangs" in found(cluster_folder, [*answers[:3], SILENT]).notes[0]


def test_who_only_this_client_cannot_reach_is_told_apart(cluster_folder: ClusterFolder) -> None:
    [note] = found(cluster_folder, [*answers_of(4)[:3], SILENT]).notes
    assert note.startswith("the others have heard replica 3 lately")


@pytest.mark.parametrize(
    ("free", "size", "is_full"),
    [(4, 100, True), (6, 100, False), (11, 10_000, False), (0.05, 0.5, True), (0.05, 0.06, False), (0, 0, False)],
)
def test_when_a_disk_is_nearly_full(free: float, size: float, is_full: bool) -> None:
    assert is_nearly_full(int(free * 2**30), int(size * 2**30)) is is_full


@pytest.mark.parametrize("interval", [10**400, -5, "soon", True])
def test_a_senseless_status_interval_breaks_nothing(cluster_folder: ClusterFolder, interval: object) -> None:
    answers = answers_of(4)
    answers[2]["settings"] = {"status_interval_ms": interval}
    assert found(cluster_folder, answers).dead_links == {}
