"""The attacks that cost most leave the promised share of the throughput. Time is virtual."""

import pytest
from benchmarks.attack_rates import GOAL, SILENCE, Case, Cluster, rate_of, share_kept

from quorate.core import view_change
from quorate.lab.adversary.registry import REPLICA_STRATEGIES
from support.samples import long_except

WORST = ("omit-f-backups", "partial-macs", "slow-primary")


@pytest.mark.parametrize("name", long_except(REPLICA_STRATEGIES, WORST))
def test_pp_7_and_timer_5_keep_the_rate_under_a_lying_primary(name):
    assert share_kept(Case(tuple(dict.fromkeys((name, SILENCE))))) >= GOAL


def test_the_rate_holds_with_seven_replicas_and_many_callers():
    assert share_kept(Case(("omit-f-backups", SILENCE), replicas=7, callers=64)) >= GOAL


@pytest.mark.long
@pytest.mark.parametrize("case", [Case(("partial-macs", SILENCE), "primary", 7, 64), Case(("improvise",), replicas=7)])
def test_a_primary_that_stalls_now_and_then_does_not_keep_the_rate_down(case):
    assert share_kept(case) >= GOAL


def test_a_rate_falls_if_backups_wait_for_proposals(monkeypatch):
    monkeypatch.setattr("quorate.core.missing_proposals.settle", lambda core: core.reach.vouched.clear())
    monkeypatch.setattr("quorate.core.retransmission.announce_decisions", lambda core: None)
    assert share_kept(Case(("omit-f-backups", SILENCE), seed=1)) < 0.2


def test_timer_5_a_held_commit_hides_no_delay():
    """The delay is that of `commit_delay_ms`, so each batch commits just before the next is proposed."""
    cluster = Cluster(Case(("slow-primary",)))
    (strategy,) = cluster._replicas[0]._strategies
    strategy._delay = 10_000
    while cluster.completed < 150:
        cluster.step()
    assert cluster.view == 1


def test_timer_5_a_primary_that_pauses_after_every_few_requests_is_left():
    """Its own core does not follow the batches that it forges, and so waits for DECIDED."""
    assert share_kept(Case(("duplicate-requests",), replicas=7)) >= GOAL


@pytest.mark.parametrize("replicas", [4, 7])
def test_dec_3_the_rate_holds_beside_a_backup_that_left_alone(replicas):
    """The primary does not hand over, and the client needs that backup's replies."""
    case = Case((SILENCE,), replicas=replicas)
    cluster = Cluster(case)
    for traitor in case.traitors:
        silence = cluster._replicas[traitor]._strategies[0]
        silence._is_silent, silence._has_victim = True, False
    view_change.start(cluster._replicas[3].core, 1, "its timer rang")
    while cluster.completed < 40:
        cluster.step()
    began = cluster.now
    while cluster.completed < 140:
        cluster.step()
    assert cluster.view == 0
    assert 100e6 / (cluster.now - began) >= GOAL * rate_of(case._replace(strategies=()))
