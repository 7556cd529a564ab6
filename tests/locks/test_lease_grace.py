"""Leases get a grace period after an outage, in which the agreed time passes without any batch."""

from random import Random

import pytest

import quorate
from quorate.testing import LocalCluster
from support.objects.coordination_model import Worker, judge
from support.samples import short_and_long

NAMES = ["Lock", "Semaphore", "Election", "Queue"]


class Lease:
    """A lease of 30 seconds on an object of a battery."""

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
    monkeypatch.setattr("quorate.objects.storage.timers.TIMERS_PER_TICK", 1)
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


@pytest.mark.parametrize("seeds", short_and_long(range(1), range(1, 10)))
def test_workers_are_told_what_the_model_says_across_outages(seeds):
    for seed in seeds:
        cluster, random, outages = LocalCluster(), Random(seed), []
        workers = [Worker(cluster.client(str(number)), 10 * seed + number, unit=1) for number in range(4)]
        for step in range(1, 400):
            random.choice(workers).step()
            cluster.advance(random.choice([0, 0.25, 1, 2]))
            if step % 25 == 0:
                begin = cluster.now
                outage(cluster, random.choice([4, 6, 15, 40]))
                outages.append((begin, cluster.now))
        judge(workers, are_timers_exact=True, outages=outages)
        judge(workers, are_timers_exact=False)
        with pytest.raises((AssertionError, ValueError)):
            judge(workers, are_timers_exact=True)  # so grace periods made a difference
