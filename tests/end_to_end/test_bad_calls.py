"""A call that never ends, takes all memory or crashes the process fails alone. With real replicas."""

import asyncio
import importlib
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import quorate
from quorate.runtime.lifetime import LOCK_FILE
from support.clusters import Helpers, run_quorate
from support.deadlines import scaled

pytestmark = [pytest.mark.processes, pytest.mark.slow, pytest.mark.real_starts]

CLASSES = """import ctypes, re, resource, quorate

def ways(n):
    return 1 if n < 2 else ways(n - 1) + ways(n - 2)

@quorate.replicated
class Shop:
    sold: int = 0
    items: quorate.Map[int, int] = quorate.Map()

    def sell(self) -> int:
        self.sold += 1
        return self.sold + len(self.items)

    def loop(self) -> None:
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
        return len([0] * 10**17)

    def crash(self) -> None:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        ctypes.string_at(0)

    @quorate.reads
    def read_and_catch(self) -> int:
        try:
            return ways(60)
        except BaseException:
            return 0

    def plan(self) -> None:
        quorate.call_later(0, self.loop)
"""
MISTAKES = ("loop", "append", "recurse", "search", "match", "allocate", "read_and_catch", "crash")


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
    shop, sold = cluster.directory, 0
    assert call(shop, "plan") == [None]
    for mistake in MISTAKES:
        results = call(shop, *["sell"] * 10, mistake, *["sell"] * 10)
        assert type(results.pop(10)) is quorate.CallAborted, f"{mistake}\n{cluster.output}"
        assert sorted(results) == list(range(sold + 1, (sold := sold + 20) + 1))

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
    cluster.line(r"`quorate skip \S+ \d+\.tick`")
    os.kill(cluster.pids()[0], signal.SIGTERM)
    assert cluster.event("replica-exited")["exit_code"] == 0
