"""`status` and `doctor` name a replica that runs twice, and folders that are old copies."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.monitor.doctor import Evidence, Trial, examine
from support.answers import answers_of, cut, health_of, parsed
from support.core.group import Group, configuration_of

CONFIGURATION = configuration_of(4)


def denied(answers):
    checks = examine(Evidence(CONFIGURATION, parsed(answers), Trial(True, []), Trial(True, []), {}, []))
    return {check.name: check.findings[0].text for check in checks if check.answer == "no"}


@pytest.mark.parametrize("is_linked", [True, False], ids=["the original has the links", "the copy has them"])
@pytest.mark.parametrize(("twice", "reporters"), [(1, "replica 0"), (3, "replicas 0, 1 and 2")])
def test_a_replica_that_runs_twice_is_named_and_counts_as_failed(twice, reporters, is_linked):
    answers = cut(answers_of(4), *([] if is_linked else [(lower, twice) for lower in range(twice)]))
    for lower in range(twice):
        answers[lower]["duplicates"] = [twice]

    health = health_of(CONFIGURATION, answers)

    [problem] = health.problems
    assert f"replica {twice} runs twice, according to {reporters}:" in problem
    assert health.faults_left == 0
    assert denied(answers)["links"] == problem


def test_a_liar_that_accuses_everybody_counts_as_one_fault():
    answers = answers_of(4)
    answers[1]["duplicates"] = [0, 1, 2, 3, 99]

    health = health_of(CONFIGURATION, answers)

    assert (list(health.dead_links), health.faults_left) == ([(1, 2), (1, 3)], 0)
    assert all("according to replica 1:" in problem for problem in health.problems)


@pytest.mark.parametrize(
    ("old", "stalled_seconds", "remedy"),
    [([2], 0, "`quorate recover`"), ([2], 30, "disaster recovery"), ([0, 2], 0, "disaster recovery")],
)
def test_old_copies_are_recovered_one_by_one_only_while_the_others_work(old, stalled_seconds, remedy):
    answers = [one | {"stalled_seconds": stalled_seconds} for one in answers_of(4)]
    for replica in old:
        answers[replica]["forgotten_checkpoint"] = 256

    problem = health_of(CONFIGURATION, answers).problems[-1]

    assert "an old copy" in problem
    assert remedy in problem
    assert denied(answers)["disks"] == problem


@pytest.mark.parametrize(
    ("is_old", "lost_votes", "forgotten"),
    [(True, False, 4), (False, False, 0), (True, True, 0)],
    ids=["old copy", "restart", "recovery"],
)
def test_a_replica_knows_an_old_copy_by_its_own_signature(is_old, lost_votes, forgotten):
    group = Group(settings=Settings(checkpoint_interval=4))
    session = group.open_session()
    snapshot = list(group.records[1])
    for timestamp in range(1, 4):
        group.submit(group.request((b"add 1",), session, timestamp))
    group.advance(100)
    [signed] = [frame for signer, _, frame in group.core(0).checkpoints.vouchers.newest() if signer == 1]
    replica = group.restart(1, snapshot if is_old else None, lost_votes)

    group.receive(1, signed)

    assert replica.report().forgotten_checkpoint == forgotten
    group.advance(20_000)
    assert lost_votes or replica.report().last_executed >= 4
    assert replica.report().forgotten_checkpoint == forgotten, "catching up does not bring its votes back"
