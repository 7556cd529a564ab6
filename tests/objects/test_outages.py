"""Leases get a grace period after an outage, in which the agreed time passes without any batch."""

import pytest

import quorate
from quorate.testing import LocalCluster

NAMES = ["Lock", "Semaphore", "Election", "Queue"]


class Lease:
    """A lease of 30 seconds on an object of a ready-made class."""

    def __init__(self, cluster, cls, name="x"):
        it = cluster.open(quorate.Queue[str] if cls == "Queue" else getattr(quorate, cls), name)
        if cls == "Election":
            it.stand("holder", 30)
            self.is_free, self.finish = lambda: it.stand("rival", 30).name == "rival", lambda: it.resign("holder")
        elif cls == "Queue":
            it.put("job")
            taken = it.take(30)
            self.is_free, self.finish = lambda: bool(it.take(30)), lambda: it.done(taken.number)
        else:
            grant = it.acquire(30)
            self.is_free, self.finish = lambda: bool(it.acquire(30)), lambda: it.release(grant.token)


@pytest.fixture
def cluster():
    return LocalCluster()


def outage(cluster, seconds):
    """The first batch afterwards has one tick."""
    cluster.clock.time += seconds * 1_000_000
    cluster.clock.step(cluster.clock.time)


@pytest.mark.parametrize("seconds", [29, 31, 3600])
@pytest.mark.parametrize("cls", NAMES)
def test_a_holder_keeps_its_lease(cluster, cls, seconds):
    lease = Lease(cluster, cls)
    outage(cluster, seconds)
    cluster.advance(29)
    assert not lease.is_free()
    assert lease.finish()
    assert cluster.clock.service.next_deadline() is None


@pytest.mark.parametrize("cls", NAMES)
@pytest.mark.parametrize("wait", [LocalCluster.advance, outage])
def test_a_dead_holder_gets_one_grace_period(cluster, cls, wait):
    lease = Lease(cluster, cls)
    outage(cluster, 40)
    wait(cluster, 40)
    assert lease.is_free()
    assert not lease.finish()


@pytest.mark.parametrize("cls", NAMES)
def test_a_lease_is_kept_while_its_timer_waits_behind_others(cluster, cls, monkeypatch):
    monkeypatch.setattr("quorate.services.objects._TIMERS_A_TICK", 1)
    leases = [Lease(cluster, cls, name) for name in "abcdef"]
    outage(cluster, 40)
    assert not leases[-1].is_free()
    assert leases[-1].finish()


def test_only_the_permit_that_was_renewed_outlasts_a_second_outage(cluster):
    semaphore = cluster.open(quorate.Semaphore, "x")
    semaphore.resize(2)
    live, dead = semaphore.acquire(30), semaphore.acquire(30)
    outage(cluster, 40)
    assert semaphore.renew(live.token, 30)
    outage(cluster, 40)
    assert [semaphore.release(dead.token), semaphore.release(live.token)] == [False, True]
    assert cluster.clock.service.next_deadline() is None


@pytest.mark.parametrize("cls", NAMES)
def test_format_4_has_no_grace_period(cluster, cls):
    cluster.clock.state_format = 4
    lease = Lease(cluster, cls)
    outage(cluster, 40)
    assert lease.is_free()
