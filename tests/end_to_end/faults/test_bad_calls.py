"""A call that never ends, takes all memory or crashes the process fails alone. With real replicas."""

import asyncio
import importlib
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import quorate
from quorate import native
from quorate.folders.folder import load_configuration
from quorate.redis import DESCRIPTION as REDIS
from quorate.runtime.disk.attempts import read_notes
from quorate.runtime.lifetime import LOCK_FILE
from support.clusters import Helpers, eventually, run_quorate
from support.deadlines import scaled

pytestmark = [pytest.mark.processes, pytest.mark.slow, pytest.mark.real_starts]

CLASSES = """import ctypes, itertools, re, resource, quorate

_next_number, _is_torn = itertools.count(1).__next__, []
_tear = _is_torn.append  # replicas do not see these changes

def ways(n):
    return 1 if n < 2 else ways(n - 1) + ways(n - 2)

@quorate.replicated
class Shop:
    sold: int = 0
    items: quorate.Map[int, int] = quorate.Map()

    def sell(self) -> int:
        self.sold += 1
        return self.sold + len(self.items) + len(_is_torn)

    def number(self) -> int:
        return _next_number()

    def loop(self) -> None:
        _tear(True)
        while True:
            self.sold = self.items[self.sold % 9] = self.sold + 1

    def append(self) -> None:
        pages = []
        while True:
            pages.append(str(self.sold))

    def recurse(self) -> int:
        return ways(60)

    def search(self) -> None:
        seen = []
        for one in range(10**7):
            if one not in seen:
                seen.append(one)

    def match(self) -> None:
        re.match("(a+)+b", "a" * 99)

    def allocate(self) -> int:
        _tear(True)
        return len([0] * 10**17)

    @quorate.reads
    def read_much(self) -> int:
        return self.allocate()

    def compute(self) -> int:
        return sum(range(10**15))

    @quorate.reads
    def read_in_c(self) -> int:
        return self.compute()

    def catch(self) -> None:
        while True:
            try:
                self.loop()
            except BaseException:
                pass

    def crash(self) -> None:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        ctypes.string_at(0)

    @quorate.reads
    def read_and_catch(self) -> int:
        _tear(True)
        try:
            return ways(60)
        except BaseException:
            return 0

    def sell_slowly(self) -> int:
        sum(at * at for at in range(10**6))
        return self.sell()

    def plan_many(self) -> None:
        for _ in range(50):
            quorate.call_later(0, self.sell_slowly)

    def plan(self) -> None:
        quorate.call_later(0, self.sell)
        quorate.call_later(0, self.loop)
        quorate.call_later(0, self.sell)
"""
MISTAKES = ("loop", "append", "recurse", "search", "match", "allocate", "read_and_catch", "compute", "catch", "crash")


@pytest.fixture
def call(tmp_path, monkeypatch):
    """A function that calls methods concurrently, and returns their results or exceptions."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "stuck_shop.py").write_text(CLASSES)

    async def gather(directory, names, seconds):
        async with quorate.connect(directory, wait_seconds=scaled(60)) as client:
            shop = client.open(importlib.import_module("stuck_shop").Shop, "shop", timeout=seconds)
            return await asyncio.gather(*(quorate.aio(getattr(shop, name))() for name in names), return_exceptions=True)

    yield lambda directory, *names: asyncio.run(gather(directory, names, scaled(120)))
    sys.modules.pop("stuck_shop", None)


@pytest.mark.timeout(scaled(600))
@pytest.mark.cluster_settings(call_cpu_ms=400, checkpoint_interval=16, view_change_timeout_max_ms=300_000)
def test_each_mistake_fails_alone_and_stays_dropped(start_cluster, call, tmp_path):
    cluster = start_cluster("--service", "stuck_shop").wait_until_up()
    shop, sold = cluster.directory, 2  # by the timers beside the one that loops
    assert call(shop, "plan") == [None]
    for mistake in (one for one in MISTAKES if native.is_used or one not in ("compute", "catch")):
        results = call(shop, *["sell"] * 10, mistake, *["sell"] * 10)
        assert type(results.pop(10)) is quorate.CallAborted, f"{mistake}\n{cluster.output}"
        assert sorted(results) == list(range(sold + 1, (sold := sold + 20) + 1))

    restarts = cluster.output.count("restarting")
    assert type(call(shop, "match")[0]) is quorate.CallAborted
    status = run_quorate("status", str(shop)).stdout
    assert ("is suspended from Shop.match until" in status, cluster.output.count("restarting")) == (True, restarts)
    assert "PROBLEM: a timer of `Shop.loop` has failed with CallAborted" in status
    assert "were dropped" in status
    assert run_quorate("client", "resume", str(shop)).returncode == 0
    status = run_quorate("status", str(shop)).stdout
    assert ("is suspended from" in status, "were dropped" in status) == (False, False)

    folders = [shop / f"replica-{at}" for at in range(4)]
    for folder in folders:
        Helpers.kill(int((folder / LOCK_FILE).read_text()))
    cluster.destroy()
    for words in (["backup", *folders, "shop.backup"], ["restore", "shop.backup", "restored", "--keys", shop]):
        done = run_quorate(*map(str, words))
        assert done.returncode == 0, done.stdout + done.stderr
    for directory in (shop, tmp_path / "restored"):
        cluster = start_cluster(directory=directory).wait_until_up()
        assert call(directory, "sell") == [sold + 1]
        cluster.end()


@pytest.mark.timeout(scaled(300))
@pytest.mark.parametrize(
    "mistakes",
    [
        pytest.param(("read_in_c",), marks=pytest.mark.cluster_settings(call_cpu_ms=400), id="sync"),
        pytest.param(
            ("read_much", "loop"),
            marks=pytest.mark.cluster_settings(call_cpu_ms=400, checkpoint_interval=16, durability="memory"),
            id="memory",
        ),
    ],
)
def test_replicas_replace_their_own_processes_and_lose_nothing(start_cluster, call, mistakes):
    if "read_in_c" in mistakes and not native.is_used:
        pytest.skip("only the native extension ends C code")
    cluster = start_cluster("--service", "stuck_shop").wait_until_up()
    shop, pids = cluster.directory, cluster.pids()
    for sold, mistake in enumerate(mistakes, 1):
        assert call(shop, "sell") == [sold]
        assert list(map(type, call(shop, mistake))) == [quorate.CallAborted], cluster.output
    assert call(shop, "sell") == [len(mistakes) + 1]
    assert cluster.pids() == pids
    assert "votes-lost" not in cluster.output


@pytest.mark.cluster_settings(call_cpu_ms=400)
def test_acknowledged_results_survive_a_drop_even_if_they_came_from_a_module(start_cluster, call):
    shop = start_cluster("--service", "stuck_shop", "--replicas", "1").wait_until_up().directory
    assert call(shop, "number") + call(shop, "number") == [1, 2]
    assert list(map(type, call(shop, "loop"))) == [quorate.CallAborted]
    assert call(shop, "number") == [3]


@pytest.mark.cluster_settings(call_cpu_ms=400)
def test_many_slow_calls_share_the_limit_and_all_succeed(start_cluster, call):
    cluster = start_cluster("--service", "stuck_shop", "--replicas", "1").wait_until_up()
    assert sorted(call(cluster.directory, *["sell_slowly"] * 50)) == list(range(1, 51))
    assert "is suspended from concurrent calls" in run_quorate("status", str(cluster.directory)).stdout
    assert "restarting" not in cluster.output


@pytest.mark.cluster_settings(call_cpu_ms=400)
def test_many_slow_timers_let_calls_in_between_and_all_fire(start_cluster, call):
    cluster = start_cluster("--service", "stuck_shop", "--replicas", "1").wait_until_up()
    call(cluster.directory, "plan_many")
    sales = call(cluster.directory, "sell")
    assert sales[0] < 50
    eventually(lambda: sales.extend(call(cluster.directory, "sell")) or sales[-1] == 50 + len(sales), "all timers")
    assert "restarting" not in cluster.output


@pytest.mark.timeout(scaled(300))
@pytest.mark.cluster_settings(call_cpu_ms=150, operation_work_ms=3000)
def test_a_dropped_script_damages_nothing_and_a_repeat_suspends_only_scripts(start_cluster):
    cluster = start_cluster().wait_until_up()
    with quorate.connect_sync(cluster.directory, wait_seconds=scaled(60)) as client:

        def run(*words):
            return client.invoke(REDIS.encode(words), timeout=scaled(120))

        endless = b"while true do redis.call('ZINCRBY', 'z', 1, 'm') end"
        for script in (endless, endless, b"return 1"):
            with pytest.raises(quorate.CallAborted):
                run(b"EVAL", script, b"0")
        assert run(b"ZINCRBY", b"z", b"1", b"m") == b"$1\r\n1\r\n"
    assert "state-damaged" not in cluster.output


@pytest.mark.cluster_settings(call_cpu_ms=0)
def test_without_a_limit_a_read_that_lacks_memory_raises_and_tears_nothing(start_cluster, call):
    shop = start_cluster("--service", "stuck_shop", "--replicas", "1").wait_until_up().directory
    assert call(shop, "sell") == [1]
    assert list(map(type, call(shop, "read_much"))) == [MemoryError]
    assert call(shop, "sell") == [2]


@pytest.mark.skipif(not native.is_used, reason="only the native extension ends C code")
@pytest.mark.cluster_settings(call_cpu_ms=3_600_000)
def test_sigterm_ends_a_replica_that_is_in_c_code(start_cluster, call, helpers):
    cluster = start_cluster("--service", "stuck_shop", "--replicas", "1").wait_until_up()
    folder = cluster.directory / "replica-0"
    incarnation = load_configuration(folder).incarnation
    helpers.quorate_in_background("objects", "call", "Shop", "shop", "compute", "--dir", str(cluster.directory))
    eventually(lambda: (one := read_notes(folder, incarnation).suspect) and b"compute" in one.operation, "the call")
    os.kill(cluster.pids()[0], signal.SIGTERM)
    assert cluster.event("replica-exited")["exit_code"] == 0


@pytest.mark.cluster_settings(call_cpu_ms=3_600_000, checkpoint_interval=16)
def test_a_running_call_yields_to_skip_and_to_sigterm(start_cluster, call, helpers):
    cluster = start_cluster("--service", "stuck_shop", "--replicas", "1").wait_until_up()
    shop = cluster.directory
    with ThreadPoolExecutor() as pool:
        results = pool.submit(call, shop, "sell", "loop", "sell")
        target = cluster.line(r"`Shop.loop`.*`quorate skip \S+ (\d+\.\d+)`")[1]
        assert run_quorate("skip", str(shop), target).returncode == 0
        assert list(map(type, results.result())) == [int, quorate.CallAborted, int]

    helpers.quorate_in_background("objects", "call", "Shop", "shop", "plan", "--dir", str(shop), "--timeout", "120")
    cluster.line(r"`quorate skip \S+ \d+\.timer1`")
    os.kill(cluster.pids()[0], signal.SIGTERM)
    assert cluster.event("replica-exited")["exit_code"] == 0
