"""The batteries while a cluster has state format 1 or 2, and when it leaves that."""

import pytest

import quorate
from legacy.objects.recorded_calls import record
from quorate.messages.access import STATE_FORMAT
from quorate.testing import LocalCluster
from support.objects.old_client import fall_back_to_untyped

RECORDED = {
    (1, 1): "cea0ff2d148722f7",
    (2, 2): "d36ae54c45d877eb",
    (3, 2): "9426c96c38e2933a",
    (4, 3): "e5ac9695d2a4a8b5",
}
"""What `recorded_calls.py` prints with commit af37676, and for format 3 with 49bf786."""


@pytest.mark.parametrize(("seed", "state_format"), RECORDED)
def test_answers_and_digests_are_those_of_older_replicas(seed, state_format):
    assert record(seed, state_format) == RECORDED[seed, state_format]


@pytest.fixture
def clusters(monkeypatch):
    """A cluster of format 2, and what raises its format."""
    cluster = LocalCluster()
    cluster.clock.state_format = 2
    fall_back_to_untyped(monkeypatch)
    return cluster, lambda: setattr(cluster.clock, "state_format", STATE_FORMAT)


@pytest.mark.parametrize("cls", [quorate.Lock, quorate.Semaphore])
def test_leases_go_on(clusters, cls):
    cluster, upgrade = clusters
    kept, left, expired = (cluster.open(cls, name) for name in ("kept", "left", "expired"))
    grant, abandoned, _ = kept.acquire(10), left.acquire(20), expired.acquire(1)
    cluster.advance(5)
    upgrade()
    assert [one.available() for one in (kept, left, expired)] == [0, 0, 1]
    assert kept.renew(grant.token, 100).token == grant.token
    assert (left.acquire(1, wait=60).token, cluster.now) == (2, abandoned.until)
    assert (kept.acquire(1), kept.release(grant.token), cluster.delete(expired)) == (None, True, True)
    assert expired.acquire(1).token == 2


def test_a_leader_goes_on(clusters):
    cluster, upgrade = clusters
    election = cluster.open(quorate.Election, "x")
    leader = election.stand("a", 10)
    upgrade()
    watch = cluster.watch(election, timeout=60)
    assert next(watch).leader == election.stand("b", 10) == leader
    assert next(one for one in watch if one.leader is None)
    assert (cluster.now, election.stand("b", 10).term) == (leader.until, 2)


def test_items_go_on(clusters):
    cluster, upgrade = clusters
    jobs = cluster.open(quorate.Queue[str], "x")
    dead = jobs.put("dead")
    for _ in range(5):
        assert jobs.take(0).id == dead
    for item in ("finished", "abandoned", "late", "waiting"):
        jobs.put(item)
    finished, abandoned, late = jobs.take(10), jobs.take(20), jobs.take(1)
    cluster.advance(5)
    upgrade()
    assert (jobs.size(), jobs.available(), jobs.failed()) == (4, 2, [(dead, "dead")])
    assert (jobs.done(finished.number), jobs.retry(dead)) == (True, True)
    rest = [jobs.take(100, wait=60) for _ in range(4)]
    assert [(one.item, one.tries) for one in rest] == [("waiting", 1), ("late", 2), ("dead", 1), ("abandoned", 2)]
    assert (cluster.now, rest[-1].id) == (abandoned.until, abandoned.number)
    assert [jobs.done(one.number) for one in (late, abandoned, *rest)] == [False] * 2 + [True] * 4
    assert (jobs.size(), cluster.clock.service.next_deadline()) == (0, None)
