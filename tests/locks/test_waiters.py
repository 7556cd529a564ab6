"""Waiters for a `Lock` or `Semaphore` are served in order, and a free one is not stored."""

import asyncio
from contextlib import ExitStack
from datetime import timedelta

import pytest

import quorate
from quorate.client.local_queue import local_queue
from quorate.locks import waiters
from quorate.objects.proxy.opened import WithTicket, wait_call
from quorate.testing import LocalCluster
from support.objects.old_client import fall_back_to_untyped

HOUR = 3_600_000_000


@quorate.replicated
class CountingLock(quorate.Lock):
    grants: int = 0

    def acquire(self, seconds: float) -> quorate.batteries.Grant | None:
        grant = super().acquire(seconds)
        self.grants += grant is not None
        return grant


@quorate.replicated
class Planner:
    def widen_later(self) -> None:
        quorate.call_later(60, quorate.open_object(quorate.Semaphore, "x").resize, 5)

    def take(self) -> bool:
        return quorate.open_object(quorate.Lock, "x").acquire(1) is not None


@pytest.fixture
def cluster():
    return LocalCluster()


@pytest.fixture(params=[quorate.Lock, quorate.Semaphore])
def cls(request):
    return request.param


@pytest.fixture
def lock(cluster, cls):
    return cluster.open(cls, "x")


def join(cluster, lock, *tickets):
    """Whether it is the turn of each waiter."""
    return cluster.together(*(wait_call(lock, ticket, is_waiting=True) for ticket in tickets))


def set_time_back(cluster):
    cluster.clock.time -= HOUR
    cluster.clock.service.time_set_back(HOUR)


async def let_others_run():
    for _ in range(30):
        await asyncio.sleep(0)


@pytest.mark.parametrize("cls", [quorate.Lock, quorate.Semaphore, CountingLock])
def test_eight_busy_workers_take_turns(cluster, cls, lock):
    turns = []

    async def work(number):
        for _ in range(4):
            grant = lock.acquire(30) or await lock.hold(renew=False).__aenter__()
            turns.append(number)
            await let_others_run()
            lock.release(grant.token)  # and the next try comes before any waiter hears of it

    async def main():
        await asyncio.gather(*map(work, range(8)))

    asyncio.run(main())
    assert turns == [*range(8)] * 4
    assert cls is not CountingLock or next(cluster.watch(lock)).grants == 32


@pytest.mark.parametrize("meanwhile", [lambda _: None, set_time_back])
def test_dead_waiters_lose_their_places_together(cluster, lock, meanwhile):
    join(cluster, lock, *range(20))
    meanwhile(cluster)
    start = cluster.now
    assert (lock.available(), lock.acquire(1)) == (0, None)
    assert lock.acquire(1, wait=60)
    assert cluster.now - start == timedelta(seconds=4)


def test_a_renewal_keeps_the_place(cluster, lock):
    lock.acquire(10)
    join(cluster, lock, 1, 2)
    for _ in range(10):
        assert join(cluster, lock, 2, 1) == [False, False]
        cluster.advance(1)
    assert join(cluster, lock, 2, 1) == [False, True]


@pytest.mark.parametrize("how", ["timeout", "cancellation", "interrupt"])
def test_a_waiter_that_gives_up_leaves_at_once(cluster, lock, how, monkeypatch):
    async def cancel():
        task = asyncio.create_task(quorate.aio(lock.acquire)(1, wait=None))
        await let_others_run()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    def interrupt(*_, **__):
        raise KeyboardInterrupt

    grant = lock.acquire(60)
    if how == "timeout":
        assert lock.acquire(1, wait=2) is None
    elif how == "cancellation":
        asyncio.run(cancel())
    else:
        monkeypatch.setattr(cluster, "watch", interrupt)
        with pytest.raises(KeyboardInterrupt):
            lock.acquire(1, wait=2)
    assert (lock.release(grant.token), lock.available()) == (True, 1)


def test_a_semaphore_keeps_one_permit_for_each_waiter(cluster):
    semaphore = cluster.open(quorate.Semaphore, "x")
    semaphore.resize(2)
    assert join(cluster, semaphore, 1, 2, 3) == [True, True, False]
    grants = cluster.together(*(WithTicket(quorate.call(semaphore.acquire, 9), ticket) for ticket in (3, 2, 3, 1)))
    assert list(map(bool, grants)) == [False, True, False, True]
    semaphore.resize(4)
    assert semaphore.available() == 1
    cluster.advance(9)
    assert semaphore.available() == 4, "its size is kept while it is free"


def test_a_method_does_not_overtake_waiters(cluster):
    join(cluster, cluster.open(quorate.Lock, "x"), 1)
    assert not cluster.open(Planner, "a").take()


def test_a_waiter_without_room_in_the_queue_comes_last(cluster, lock, monkeypatch):
    monkeypatch.setattr(waiters, "PLACES_MAX", 1)
    assert join(cluster, lock, 1, 2) == [True, False]
    cluster.together(wait_call(lock, 1, is_waiting=False))
    assert (lock.available(), join(cluster, lock, 2)) == (1, [True])


def test_a_process_admits_its_waiters_in_order():
    with ExitStack() as stack:
        with local_queue("lock"):
            others = [stack.enter_context(local_queue("lock")) for _ in range(17)]
            assert [one.done() for one in others] == [True] * 15 + [False] * 2
        assert [one.done() for one in others[15:]] == [True, False]


@pytest.mark.parametrize("ticket", ["text", 1 << 70, None])
def test_a_bad_ticket_is_refused(cluster, lock, ticket):
    with pytest.raises(TypeError, match="ticket"):
        join(cluster, lock, ticket)


def test_free_locks_leave_no_rows(cluster, cls):
    sizes = set()
    for number in range(3):
        released, expired, awaited = (cluster.open(cls, f"{name}{number}") for name in "abc")
        released.release(released.acquire(1).token), expired.acquire(1), join(cluster, awaited, 1)
        assert cluster.names(cls) == [f"b{number}", f"c{number}"]
        cluster.advance(4)
        assert (cluster.names(cls), cluster.clock.service.next_deadline()) == ([], None)
        sizes.add(len(cluster.clock.service.table))
    assert len(sizes) == 1


def test_deleting_a_lock_deletes_its_queue(cluster, lock):
    join(cluster, lock, 1)
    assert (cluster.delete(lock), lock.available()) == (True, 1)


def test_a_listing_cannot_continue_after_a_freed_lock(cluster, cls, lock):
    grant, later = lock.acquire(9), cluster.open(cls, "y")
    later.acquire(9), cluster.delete(later), lock.release(grant.token)
    for name in "xy":
        with pytest.raises(LookupError, match="from the beginning"):
            cluster.names(cls, after=name)


def test_a_users_timer_outlasts_a_release(cluster):
    cluster.open(Planner, "a").widen_later()
    with (semaphore := cluster.open(quorate.Semaphore, "x")):
        pass
    cluster.advance(60)
    assert semaphore.available() == 5


def test_tokens_grow_across_an_upgrade_a_time_reset_and_a_restore(cluster, cls, lock, monkeypatch):
    fall_back_to_untyped(monkeypatch)
    host, other, tokens = cluster.clock, cluster.open(cls, "other"), []

    def use():
        with lock as held:
            tokens.append(held.token)

    for host.state_format in (2, 3):
        use(), other.release(0)
    assert cluster.names(cls) == ["x", "other"]
    with pytest.raises(LookupError, match="has no method"):
        join(cluster, lock, 1)
    host.state_format = 4
    use(), other.release(0), use()
    assert cluster.names(cls) == []
    host.service.checkpoint(1)
    use()
    host.service.revert()
    host.service.raise_token_floor(host.time)
    use(), set_time_back(cluster), use()
    assert tokens == sorted(set(tokens))
