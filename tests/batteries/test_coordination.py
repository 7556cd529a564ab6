"""The batteries in time: timers, waiting, `with` blocks, and workers that die."""

import asyncio
import threading
from contextlib import suppress
from datetime import timedelta
from itertools import product
from random import Random
from types import SimpleNamespace
from unittest.mock import create_autospec

import msgspec
import pytest

import quorate
from quorate.legacy.format_2.classes import Method as Format2Method
from quorate.messages.access import STATE_FORMAT
from quorate.objects.declaration.classes import class_info
from quorate.testing import LocalCluster
from support.objects.coordination_model import Worker, judge
from support.samples import short_and_long

LEASED = [quorate.Lock, quorate.Semaphore]
WAYS = {
    "Lock.acquire": (quorate.Lock, lambda it, seconds: it.acquire(seconds).token),
    "Semaphore.acquire": (quorate.Semaphore, lambda it, seconds: it.acquire(seconds).token),
    "Election.stand": (quorate.Election, lambda it, seconds: it.stand("a", seconds).term),
    "Queue.take": (quorate.Queue[str], lambda it, seconds: it.put("x") and it.take(seconds).number),
}
RENEWALS = {f"{cls.__name__}.renew": (cls, lambda it, seconds: it.renew(1, seconds)) for cls in LEASED}


@pytest.fixture
def cluster():
    return LocalCluster()


@pytest.fixture(params=[6, STATE_FORMAT], ids="format {}".format)
def any_cluster(request, cluster):
    cluster.clock.state_format = request.param
    return cluster


def seconds_since(start, cluster):
    return (cluster.now - start).total_seconds()


@pytest.mark.parametrize("seeds", short_and_long(range(1), range(1, 40)))
def test_workers_that_die_are_told_what_the_model_says(seeds):
    for seed in seeds:
        cluster, random = LocalCluster(), Random(seed)
        workers = [Worker(cluster.client(str(number)), 10 * seed + number, unit=1) for number in range(4)]
        for _ in range(600):
            random.choice(workers).step()
            cluster.advance(random.choice([0, 0, 0.25, 1]))
        queue, seen = judge(workers, are_timers_exact=True)
        assert len(seen) >= 19, "all calls but `put` and `stand` were seen to fail too"
        cluster.advance(30)
        queue.pass_to(cluster.now)
        jobs = workers[0].objects["Queue"]
        assert (jobs.available(), [number for number, _ in jobs.failed()]) == (len(queue.waiting), queue.dead)
        assert cluster.clock.service.next_deadline() is None


def test_a_late_worker_acknowledges_no_later_delivery(cluster):
    jobs = cluster.open(quorate.Queue[str], "jobs")
    number, earlier = jobs.put("x"), []
    for _ in range(5):
        earlier.append(jobs.take(1))
        assert [jobs.done(late.number) for late in earlier[:-1]] == [False] * (len(earlier) - 1)
        cluster.advance(1)
    assert (earlier[0].number, jobs.failed(), jobs.retry(number)) == (number, [(number, "x")], True)
    owner = jobs.take(1)
    assert [jobs.done(one.number) for one in (*earlier, owner)] == [False] * 5 + [True]
    assert {one.id for one in (*earlier, owner)} == {number}


@pytest.mark.parametrize("way", WAYS)
def test_tokens_outlast_a_deletion_and_timers_do_not(cluster, way):
    cls, get = WAYS[way]
    it = cluster.open(cls, "x")
    first = get(it, 10)
    cluster.delete(it)
    assert get(it, 60) > first
    watch = cluster.watch(it if cls is quorate.Election else quorate.call(it.available), timeout=59)
    next(watch)
    with pytest.raises(quorate.WatchTimeout):
        next(watch)


@pytest.mark.parametrize("way", WAYS | RENEWALS)
def test_seconds_that_are_no_length_are_refused(cluster, way):
    cls, get = (WAYS | RENEWALS)[way]
    for seconds in (-1, float("nan"), float("inf"), 1e11, 10**400):
        with pytest.raises(ValueError, match="`seconds` has to be a number from 0 to"):
            get(cluster.open(cls, "x"), seconds)


def test_watches_hear_when_a_time_is_up(cluster):
    lock, election = cluster.open(quorate.Lock, "x"), cluster.open(quorate.Election, "x")
    jobs, start = cluster.open(quorate.Queue[str], "x"), cluster.now
    lock.acquire(1), election.stand("a", 2), jobs.put("x"), jobs.take(3)
    locks, leaders, sizes = (cluster.watch(one, timeout=9) for one in (lock, election, quorate.call(jobs.size)))
    assert (next(locks).token, next(leaders).leader.name, next(sizes)) == (1, "a", 1)
    assert (next(locks).until, seconds_since(start, cluster)) == (None, 1)
    assert (next(leaders).leader, seconds_since(start, cluster)) == (None, 2)
    assert (next(sizes), seconds_since(start, cluster)) == (1, 3)


def test_what_is_renewed_or_given_back_leaves_nothing_behind(cluster):
    election, jobs = cluster.open(quorate.Election, "x"), cluster.open(quorate.Queue[str], "x")
    rows = []
    for _ in range(3):
        for it in (cluster.open(cls, "x") for cls in LEASED):
            assert it.release(it.renew(it.acquire(10).token, 20).token)
        election.stand("a", 10), election.stand("a", 20), election.resign("a")
        jobs.put("x"), jobs.done(jobs.take(10).number)
        assert cluster.clock.service.next_deadline() is None
        rows.append(len(cluster.clock.service.table))
    assert len(set(rows)) == 1


def test_an_item_comes_back_without_a_look_at_the_others(cluster, monkeypatch):
    jobs = cluster.open(quorate.Queue[int], "x")
    cluster.together(*[quorate.call(*call) for _ in range(300) for call in ((jobs.put, 0), (jobs.take, 100))])
    jobs.put(1), jobs.take(1)
    looked_at, value = [], quorate.Map._value
    monkeypatch.setattr(quorate.Map, "_value", lambda *arguments: looked_at.append(1) or value(*arguments))
    cluster.advance(1)
    assert jobs.take(1).item == 1
    assert 0 < len(looked_at) < 20


def test_the_special_methods_are_those_of_python(any_cluster):
    for value_type, values in ((int, [0, 1]), (int | None, [None, 1])):
        ours, plain, random = any_cluster.open(quorate.Dict[str, value_type], str(value_type)), {}, Random(1)
        for _ in range(100):
            code = random.choice(["d[k]", "d[k] = v", "del d[k]", "r = k in d", "r = len(d), list(d), bool(d)"])
            names, outcomes = {"k": random.choice("abc"), "v": random.choice(values), "r": None}, []
            for d in (ours, plain):
                try:
                    exec(f"r = {code}" if code == "d[k]" else code, own := names | {"d": d})  # noqa: S102
                    outcomes.append(own["r"])
                except KeyError as error:
                    outcomes.append((KeyError, error.args))
            assert outcomes[0] == outcomes[1], code
    names, jobs = any_cluster.open(quorate.Set[str], "x"), any_cluster.open(quorate.Queue[str], "x")
    names.add("b"), names.add("a"), jobs.put("x")
    assert ("a" in names, "c" in names, len(names), list(names), len(jobs)) == (True, False, 2, ["b", "a"], 1)
    assert asyncio.run(quorate.aio(names.__contains__)("a"))


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("cls", [*LEASED, quorate.Queue[str]])
def test_a_call_waits_as_long_as_it_is_told_to(any_cluster, cls, is_async):
    it, start = any_cluster.open(cls, "x"), any_cluster.now
    method = it.acquire if cls in LEASED else it.put("x") and it.take
    get = (lambda *arguments, **named: asyncio.run(quorate.aio(method)(*arguments, **named))) if is_async else method
    assert get(10) is not None
    assert (get(10), seconds_since(start, any_cluster)) == (None, 0)
    assert (get(10, wait=4), seconds_since(start, any_cluster)) == (None, 4)
    assert get(10, wait=None).until == start + timedelta(seconds=20)
    for wait in (-1, float("nan")):
        with pytest.raises(ValueError, match="number of seconds"):
            get(10, wait=wait)
    with pytest.raises(quorate.RequestTimeout), quorate.timeout(5):
        get(10, wait=9)


def test_a_waiter_in_a_queue_sends_one_ordered_call_a_second(cluster):
    lock = cluster.open(quorate.Lock, "x")
    lock.acquire(60)
    before = cluster.clock.sequence_number
    assert lock.acquire(1, wait=None)
    assert cluster.clock.sequence_number - before == 60 + 4, "besides two tries, and the two checks of the lease"


def test_waiting_without_a_queue_sends_nothing_that_is_ordered(cluster):
    cluster.clock.state_format = 3
    lock = cluster.open(quorate.Lock, "x")
    lock.acquire(3600)
    before = cluster.clock.sequence_number
    assert lock.acquire(1, wait=None)
    assert cluster.clock.sequence_number - before == 4, "two tries, the refused call to join, and the timer"


@pytest.mark.parametrize("cls", LEASED)
def test_a_block_keeps_its_lease_and_releases_it(cluster, cls):
    it = cluster.open(cls, "x")
    with it as held:
        cluster.advance(1000)
        held.check()
        assert (held.token, it.acquire(1), held.until > cluster.now) == (1, None, True)
        start = cluster.now
        with pytest.raises(quorate.WatchTimeout, match="did not become free"), cluster.open(cls, "x", timeout=7):
            pytest.fail("it is held")
        assert seconds_since(start, cluster) == 7
    with pytest.raises(quorate.LeaseLost):
        held.check()
    with pytest.raises(ZeroDivisionError), it.hold(5, wait=0):
        _ = 1 / 0
    assert (it.available(), cluster.clock.service.next_deadline(), cluster.clock._repeated) == (1, None, {})


@pytest.mark.parametrize("cls", LEASED)
def test_a_lost_lease_is_reported(any_cluster, cls):
    def lose(hold, how, then=lambda: None):
        with hold as held:
            held.check()
            how()
            any_cluster.advance(10)
            with pytest.raises(quorate.LeaseLost):
                held.check()
            then()

    it = any_cluster.open(cls, "x")
    with pytest.raises(quorate.LeaseLost, match="ended before the block did"):
        lose(it.hold(10, renew=False), lambda: None)
    with pytest.raises(quorate.LeaseLost, match="ended before the block did"):
        lose(it.hold(10), lambda: any_cluster.delete(it))
    with pytest.raises(ZeroDivisionError) as caught:
        lose(it.hold(10, renew=False), lambda: None, lambda: 1 / 0)
    assert "LeaseLost" in caught.value.__notes__[0]


def test_a_block_releases_although_its_task_is_cancelled(cluster):
    lock = cluster.open(quorate.Lock, "x")

    async def main():
        async with lock:
            asyncio.current_task().cancel()
            await asyncio.sleep(0)

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(main())
    assert lock.available() == 1


@pytest.mark.parametrize("turns", range(1, 6))
@pytest.mark.parametrize("cls", LEASED)
def test_a_block_that_is_cancelled_while_its_answer_is_on_the_way_leaves_no_lease(cluster, monkeypatch, cls, turns):
    it = cluster.open(cls, "x")

    async def ask_later(operation, only_reads, timeout=None):
        answer = cluster.ask(operation, only_reads)
        for _ in range(3):
            await asyncio.sleep(0)
        return answer

    async def work():
        async with it:
            await asyncio.Event().wait()

    async def main():
        task = asyncio.create_task(work())
        for turn in range(30):
            await asyncio.sleep(0)
            if turn == turns:
                task.cancel()
        assert task.cancelled()

    monkeypatch.setattr(cluster, "ask_later", ask_later)
    asyncio.run(main())
    assert it.available() == 1


def test_a_child_that_is_forked_inside_a_block_does_not_release(cluster, monkeypatch):
    lock = cluster.open(quorate.Lock, "x")
    with lock:
        monkeypatch.setattr("quorate.batteries.blocking.os", SimpleNamespace(getpid=lambda: -1))
    assert lock.available() == 0


def test_tasks_share_one_opened_semaphore(cluster):
    semaphore, inside, most, start = cluster.open(quorate.Semaphore, "x"), set(), [], cluster.now
    semaphore.resize(2)

    async def work(turns):
        async with semaphore as held:
            inside.add(held.token)
            for _ in range(turns):
                await asyncio.sleep(0)
                held.check()
                most.append(len(inside))
            inside.remove(held.token)

    async def main():
        await asyncio.gather(*map(work, [9, 30, 2, 14, 5]))

    asyncio.run(main())
    assert (max(most), semaphore.available(), cluster.now) == (2, 2, start)


def test_only_a_client_can_wait_or_hold(cluster):
    with pytest.raises(TypeError, match="only a client can wait"), quorate.pretend():
        quorate.Lock().acquire(1, wait=1)
    with pytest.raises(TypeError, match="only a client can hold"), quorate.Lock():
        pass
    with pytest.raises(TypeError, match="'wait'"):
        quorate.call(cluster.open(quorate.Lock, "x").acquire, 1, wait=1)


def test_generators_that_share_a_semaphore_release_their_own_permits():
    with LocalCluster() as cluster:
        semaphore = cluster.open(quorate.Semaphore, "shared")
        semaphore.resize(2)

        def dependency():
            with semaphore as held:
                yield held

        blocks = [dependency(), dependency()]
        first, second = map(next, blocks)
        next(blocks[0], None)
        assert [bool(semaphore.renew(one.token, 30)) for one in (first, second)] == [False, True]
        next(blocks[1], None)
        assert semaphore.available() == 2


@pytest.mark.parametrize("cls", LEASED)
@pytest.mark.parametrize("late", [1, 100])
def test_no_block_begins_with_a_lease_that_has_ended(cluster, monkeypatch, cls, late):
    ask, delays = cluster.ask, [3] * late

    def slowly(*arguments):
        answer = ask(*arguments)
        cluster.advance(delays.pop() if delays else 0)
        return answer

    monkeypatch.setattr(cluster, "ask", slowly)
    entered = []
    with suppress(quorate.LeaseLost), cluster.open(cls, "a").hold(2) as held:
        entered.append(held.until > cluster.now)
    assert entered == ([True] if late == 1 else [])


def test_get_takes_a_default(any_cluster):
    ours, judge = any_cluster.open(quorate.Dict[str, int | None], "d"), {"one": 1, "none": None}
    for key, value in judge.items():
        ours[key] = value
    for arguments in product(["one", "none", "absent"], [None, 0]):
        assert ours.get(*arguments) == judge.get(*arguments)


@pytest.mark.parametrize("block", [lambda it: it, lambda it: it.hold(10)], ids=["plain", "hold"])
@pytest.mark.parametrize("cls", LEASED)
def test_a_block_that_is_interrupted_while_its_renewals_start_leaves_no_lease(cluster, monkeypatch, cls, block):
    """Starting a thread waits for it, so gevent's `Timeout` and signals can strike there."""
    it, threads, start = cluster.open(cls, "x"), [], threading.Thread.start

    def interrupted(thread):
        start(thread)
        threads.append(thread)
        raise KeyboardInterrupt

    for module in ("batteries.blocking", "client.steps"):
        monkeypatch.setattr(f"quorate.{module}.clock_of", lambda _: None)
    monkeypatch.setattr(threading.Thread, "start", interrupted)
    with pytest.raises(KeyboardInterrupt), block(it):
        pass
    assert it.available() == 1
    threads[0].join()


def test_renewals_end_with_a_block_whose_exit_has_not_run(cluster, monkeypatch):
    for module in ("batteries.blocking", "client.steps"):
        monkeypatch.setattr(f"quorate.{module}.clock_of", lambda _: None)
    others, held = set(threading.enumerate()), cluster.open(quorate.Lock, "x").hold(3).__enter__()
    [renewing] = set(threading.enumerate()) - others
    del held
    renewing.join(60)
    assert not renewing.is_alive()


@pytest.mark.parametrize(
    ("cls", "name", "parameter"),
    [
        (quorate.Lock, "acquire", "wait"),
        (quorate.Semaphore, "acquire", "wait"),
        (quorate.Queue, "take", "wait"),
        (quorate.Dict, "get", "default"),
    ],
)
def test_a_client_side_parameter_is_in_the_signature_but_unknown_to_replicas(cls, name, parameter):
    mock = getattr(create_autospec(cls, instance=True), name)
    mock(5, **{parameter: 1})
    mock.assert_called_once_with(5, **{parameter: 1})
    assert parameter not in class_info(cls).methods[name].types
    with pytest.raises(TypeError, match="length"):
        Format2Method(cls, name, getattr(cls, name)).read_arguments(msgspec.msgpack.encode([5, 1]))


@pytest.mark.parametrize("cls", [*LEASED, quorate.Queue[str]])
def test_a_cancelled_call_gives_back_what_it_got(cluster, monkeypatch, cls):
    it = cluster.open(cls, "x")
    method = it.acquire if cls in LEASED else it.put("job") and it.take

    async def main():
        async def ask_later(operation, only_reads, timeout=None):
            answer = cluster.ask(operation, only_reads)
            task.cancel()
            await asyncio.sleep(0)
            return answer

        monkeypatch.setattr(cluster, "ask_later", ask_later)
        task = asyncio.create_task(quorate.aio(method)(300))
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(others)
        assert task.cancelled()

    asyncio.run(main())
    assert it.available() == 1
    assert cls in LEASED or it.take(1).tries == 1
