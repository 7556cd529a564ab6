"""The batteries on a real cluster, while workers and replicas are killed."""

import asyncio
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

import quorate
from quorate.batteries import blocking
from quorate.client import awaits, clean_ups, steps
from support.objects.coordination_model import Worker, judge
from support.samples import short_and_long

pytestmark = pytest.mark.processes

HOLDER = """
import sys, quorate
cluster = quorate.connect_sync(sys.argv[1], wait_seconds=60)
with cluster.open(quorate.Lock, "killed").hold(1) as held:
    print(held.token, flush=True)
    sys.stdin.read()
"""
WAITER = """
import sys, quorate
cluster = quorate.connect_sync(sys.argv[1], wait_seconds=60)
watch = cluster.watch
cluster.watch = lambda *given, **named: print("queued", flush=True) or watch(*given, **named)
cluster.open(quorate.Lock, "fair").acquire(3600, wait=None)
"""


@pytest.mark.parametrize("kills", short_and_long(1, 8))
def test_workers_are_told_what_the_model_says_while_replicas_are_killed(start_cluster, helpers, kills):
    cluster = start_cluster("--service", "objects", with_redis=False).wait_until_up()
    pids, stop = cluster.pids(), threading.Event()

    def work(worker):
        while not stop.wait(0.02):
            worker.step()

    def let_them_work():
        goal = sum(len(worker.history) for worker in workers) + 100
        helpers.eventually(lambda: sum(len(worker.history) for worker in workers) >= goal, "more calls", 120)

    with ThreadPoolExecutor() as pool, quorate.connect_sync(cluster.directory / "client", wait_seconds=60) as client:
        workers = [Worker(client, seed, unit=0.05) for seed in range(4)]
        running = [pool.submit(work, worker) for worker in workers]
        try:
            let_them_work()
            for victim in (number % 4 for number in range(kills)):  # the primary, and then its successors
                helpers.kill(pids[victim])
                let_them_work()
                pids[victim] = helpers.quorate_in_background(
                    "replica", str(cluster.directory / f"replica-{victim}")
                ).pid
                helpers.eventually(lambda: all(one["reachable"] for one in cluster.status()["replicas"]), "all", 120)
                let_them_work()
        finally:
            stop.set()
        for one in running:
            one.result(120)
    _, seen = judge(workers, are_timers_exact=False)
    assert {("Lock", "acquire", False), ("Queue", "take", True), ("Election", "stand", True)} <= seen


def test_blocks_renew_and_those_who_wait_take_over(start_cluster, helpers, monkeypatch):
    monkeypatch.setattr(awaits, "AWAIT_SECONDS", 600.0)  # so that nothing is found out by asking again
    folder = (
        start_cluster("--service", "objects", "--replicas", "1", with_redis=False).wait_until_up().directory / "client"
    )

    async def in_tasks(client):
        lock, jobs = client.open(quorate.Lock, "tasks", timeout=60), client.open(quorate.Queue[str], "tasks")
        tokens = []

        async def work():
            async with lock as held:
                tokens.append(held.token)
                await quorate.aio(jobs.put)("x")
                tokens.append(held.token)

        taken, *_ = await asyncio.gather(quorate.aio(jobs.take)(60, wait=60), work(), work(), work())
        assert tokens == sorted(tokens)
        assert await quorate.aio(jobs.done)(taken.number)
        await client.delete(jobs) if isinstance(client, quorate.AsyncClient) else client.delete(jobs)

    async def with_the_other_client():
        async with quorate.connect(folder, wait_seconds=60) as client, asyncio.timeout(120):
            await in_tasks(client)
            with pytest.raises(quorate.LeaseLost):
                await lose_after_a_renewal(client, client.open(quorate.Lock, "renewed"))

    async def lose_after_a_renewal(client, lock):
        async with lock.hold(3) as held:
            first = held.until
            while held.until == first:
                await asyncio.sleep(0.05)
            await client.delete(lock)

    with quorate.connect_sync(folder, wait_seconds=60) as client:
        lock, jobs = client.open(quorate.Lock, "killed"), client.open(quorate.Queue[str], "jobs")
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen([sys.executable, "-c", HOLDER, str(folder)], **pipes) as holder:
            token, watch = int(holder.stdout.readline()), client.watch(lock, timeout=60)
            assert next(watch).until != next(watch).until, "it is renewed"
            holder.kill()
        with lock.hold(60, wait=60) as held:
            assert held.token > token

        with ExitStack() as stack:
            stack.enter_context(lock)
            with quorate.timeout(0):
                stack.close()
        assert lock.available() == 1, "it is released although the time for calls is up"

        jobs.put("x")
        late, owner = jobs.take(0.2), jobs.take(60, wait=60)
        assert [jobs.done(late.number), jobs.done(owner.number), jobs.take(1, wait=0.05)] == [False, True, None]
        asyncio.run(in_tasks(client))
    asyncio.run(with_the_other_client())


def test_eight_workers_get_equal_turns_behind_a_killed_waiter(start_cluster):
    folder = start_cluster("--service", "objects", with_redis=False).wait_until_up().directory / "client"
    turns = []

    def work(number, client):
        while len(turns) < 8 * 40:
            with client.open(quorate.Lock, "fair").hold(120, wait=120):
                turns.append(number)

    with ThreadPoolExecutor(8) as pool, ExitStack() as stack:
        clients = [stack.enter_context(quorate.connect_sync(folder, wait_seconds=60)) for _ in range(8)]
        with clients[0].open(quorate.Lock, "fair").hold(120):
            assert not any(client.open(quorate.Lock, "fair").acquire(1) for client in clients)
            with subprocess.Popen([sys.executable, "-c", WAITER, str(folder)], stdout=subprocess.PIPE) as waiter:
                assert waiter.stdout.readline() == b"queued\n"
                waiter.kill()
            working = pool.map(work, range(8), clients)
        list(working)
        assert clients[0].names(quorate.Lock) == []
    assert [turns.count(number) for number in range(8)] == pytest.approx([len(turns) / 8] * 8, rel=0.1)


def test_many_who_wait_make_few_tries(start_cluster, monkeypatch):
    cluster = start_cluster("--service", "objects", "--replicas", "1", with_redis=False).wait_until_up()
    count, tries, with_ticket = 100, [], blocking.WithTicket
    monkeypatch.setattr(blocking, "WithTicket", lambda *given: tries.append(1) or with_ticket(*given))

    def work(lock):
        with lock.hold(120, wait=120) as held:
            time.sleep(0.005)
        return held.token

    async def work_later(lock):
        async with lock.hold(120, wait=120) as held:
            await asyncio.sleep(0.005)
        return held.token

    async def in_tasks(lock):
        with lock.hold(120):
            gone = [asyncio.create_task(work_later(lock)) for _ in range(2)]
            assert await quorate.aio(lock.acquire)(1, wait=0.2) is None
            for task in gone:
                task.cancel()
        return await asyncio.gather(*(work_later(lock) for _ in range(count)))

    with quorate.connect_sync(cluster.directory / "client", wait_seconds=60) as client:
        locks = [client.open(quorate.Lock, "many") for _ in range(count)]
        with ThreadPoolExecutor(count) as pool:
            tokens = [*pool.map(work, locks), *asyncio.run(in_tasks(locks[0]))]
    assert len(set(tokens)) == 2 * count
    assert 0 < len(tries) < 20 * count


def test_a_burst_wakes_as_many_as_it_has_items_with_one_look(start_cluster, monkeypatch):
    cluster = start_cluster("--service", "objects", "--replicas", "1", with_redis=False).wait_until_up()
    count, looks, watch = 100, [], steps._watch_later
    monkeypatch.setattr(steps, "_watch_later", lambda *given: looks.append(1) or watch(*given))

    async def burst():
        async with quorate.connect(cluster.directory / "client", wait_seconds=60) as client:
            jobs = client.open(quorate.Queue[int], "burst")
            workers = [asyncio.create_task(quorate.aio(jobs.take)(600, wait=120)) for _ in range(count)]
            while not looks:
                await asyncio.sleep(0.05)
            await client.together(*(quorate.call(jobs.put, number) for number in range(count)))
            return await asyncio.gather(*workers)

    assert sorted(taken.item for taken in asyncio.run(burst())) == list(range(count))
    assert len(looks) < 10


def test_a_cancellation_that_also_closes_the_client_gives_the_lock_back(start_cluster, monkeypatch):
    folder = start_cluster("--service", "objects", "--replicas", "1", with_redis=False).wait_until_up().directory
    monkeypatch.setattr(clean_ups, "_WAIT_SECONDS", 120)

    async def main():
        task, call_later = asyncio.current_task(), steps._call_later

        async def cancel_before_the_reply(step):
            monkeypatch.setattr(steps, "_call_later", call_later)
            grant = await call_later(step)
            task.cancel()
            return grant

        monkeypatch.setattr(steps, "_call_later", cancel_before_the_reply)
        async with quorate.connect(folder / "client", wait_seconds=60) as client:
            await quorate.aio(client.open(quorate.Lock, "export", timeout=120).acquire)(3600)

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(main())
    with quorate.connect_sync(folder / "client", wait_seconds=60) as client:
        assert client.open(quorate.Lock, "export", timeout=120).available() == 1
