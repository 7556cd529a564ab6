"""Many connections and processes with one client key, on real replicas."""

import asyncio
import subprocess
import sys
from contextlib import AsyncExitStack

import pytest

import quorate
from quorate.host.system import allow_open_files
from support.clusters import eventually, run_quorate
from support.deadlines import scaled

pytestmark = [pytest.mark.processes, pytest.mark.slow]
FULL = [pytest.mark.long, pytest.mark.timeout(1800)]
WORKERS = """
import asyncio, multiprocessing, sys
import quorate
from quorate import Counter, connect

folder, (processes, calls) = sys.argv[1], map(int, sys.argv[2:])

async def connection():
    async with connect(folder, wait_seconds=60) as client:
        totals = []
        for call in range(calls):
            await asyncio.sleep(2 if call else 0)
            totals.append(await quorate.aio(client.open(Counter, "calls").add)(1))
        return totals

async def connections():
    return sum(await asyncio.gather(*(connection() for _ in range(4))), [])

def worker(_):
    return asyncio.run(connections())

with multiprocessing.get_context("fork").Pool(processes) as pool:
    print(*sum(pool.map(worker, range(processes), 1), []))
"""


@pytest.fixture
def cluster(start_cluster):
    return start_cluster("--service", "objects", with_redis=False).wait_until_up()


@pytest.mark.parametrize(("processes", "calls"), [(4, 4), pytest.param(50, 150, marks=FULL)], ids=["small", "full"])
def test_each_call_counts_once_while_the_primary_is_killed(cluster, processes, calls):
    folder, total = cluster.directory / "client", 4 * processes * calls
    command = [sys.executable, "-c", WORKERS, folder, str(processes), str(calls)]
    with (
        quorate.connect_sync(folder, wait_seconds=scaled(20)) as client,
        subprocess.Popen(command, stdout=subprocess.PIPE) as workers,
    ):
        counter = client.open(quorate.Counter, "calls")
        eventually(lambda: counter.value() >= total // 4, "a quarter of the calls", 30 + calls)
        cluster.kill_replica(client.inspect(1, scaled(20))["primary"])
        assert sorted(map(int, workers.communicate()[0].split())) == list(range(1, total + 1))
        assert counter.value() == total


@pytest.mark.parametrize(
    "limit",
    [pytest.param(80, marks=pytest.mark.cluster_settings(sessions_per_client=5)), pytest.param(1024, marks=FULL)],
    ids=["small", "full"],
)
def test_a_key_carries_its_connections_and_only_the_next_is_refused(cluster, tmp_path, limit):
    folder, patience = tmp_path / "web", scaled(60)
    added = run_quorate("client", "add", str(cluster.directory), "web", "--out", str(folder))
    assert added.returncode == 0, added.stderr
    allow_open_files(16 * limit)

    async def connect(stack):
        client = await stack.enter_async_context(quorate.connect(folder, wait_seconds=patience))
        while len(client.connected) < 4:
            await asyncio.sleep(0.1)
        return client

    async def scenario(stack):
        clients = []
        while len(clients) < limit:  # in groups, as this one process has to finish each handshake in time
            clients += await asyncio.gather(*(connect(stack) for _ in range(16)))
        counters = [client.open(quorate.Counter, "calls", timeout=patience) for client in clients]
        totals = await asyncio.gather(*(quorate.aio(counter.add)(1) for counter in counters))
        before = [dict(client.counters) for client in clients]

        with pytest.raises(quorate.ClusterUnreachable, match="raise sessions_per_client"):
            await stack.enter_async_context(quorate.connect(folder, wait_seconds=scaled(1)))
        note = "client web is at its limit"
        await asyncio.to_thread(eventually, lambda: note in str(cluster.status()["notes"]), note)

        totals += await asyncio.gather(*(quorate.aio(counter.add)(1) for counter in counters))
        assert sorted(totals) == list(range(1, 2 * limit + 1))
        assert set(await asyncio.gather(*(quorate.aio(counter.value)() for counter in counters))) == {2 * limit}
        assert [client.counters for client in clients] == before
        clients[0].close()
        assert await quorate.aio((await connect(stack)).open(quorate.Counter, "calls").add)(1) == 2 * limit + 1

    async def main():
        async with AsyncExitStack() as stack:
            await scenario(stack)

    asyncio.run(main())
