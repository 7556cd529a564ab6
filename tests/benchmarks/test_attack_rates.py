"""The attacks that cost most leave the promised share of the throughput. Time is virtual."""

import pytest
from benchmarks.attack_rates import GOAL, SILENCE, Case, Cluster, share_kept

from quorate.lab.adversary.registry import REPLICA_STRATEGIES
from support.samples import long_except

WORST = ("omit-f-backups", "partial-macs", "slow-primary")


@pytest.mark.parametrize("name", long_except(REPLICA_STRATEGIES, WORST))
def test_pp_7_and_timer_5_keep_the_rate_under_a_lying_primary(name):
    assert share_kept(Case(tuple(dict.fromkeys((name, SILENCE))))) >= GOAL


def test_the_rate_holds_with_seven_replicas_and_many_callers():
    assert share_kept(Case(("omit-f-backups", SILENCE), replicas=7, callers=64)) >= GOAL


def test_a_rate_falls_if_backups_wait_for_proposals(monkeypatch):
    monkeypatch.setattr("quorate.core.missing_proposals.settle", lambda core: core.reach.vouched.clear())
    assert share_kept(Case(("omit-f-backups", SILENCE), seed=1)) < 0.2


def test_timer_5_a_held_commit_hides_no_delay():
    """The delay is that of `commit_delay_ms`, so each batch commits just before the next is proposed."""
    cluster = Cluster(Case(("slow-primary",)))
    (strategy,) = cluster._replicas[0]._strategies
    strategy._delay = 10_000
    while cluster.completed < 150:
        cluster.step()
    assert cluster.view == 1
