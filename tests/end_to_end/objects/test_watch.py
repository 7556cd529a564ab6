"""`cluster.watch`: what others change arrives without asking again and again, and through the death of the primary."""

from __future__ import annotations

import asyncio
import gc
import os
import signal
from pathlib import Path
from typing import Any

import pytest

import quorate
from quorate import Counter, WatchTimeout
from quorate.client import awaits

pytestmark = pytest.mark.processes

SHORT = 0.02


def test_objects_and_calls_are_watched(start_cluster: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(awaits, "AWAIT_SECONDS", 600.0)  # so that nothing is found out by asking again
    cluster = start_cluster("--service", "objects", with_redis=False, directory=tmp_path / "data").wait_until_up()
    client_folder = tmp_path / "data" / "client"

    with quorate.connect_sync(client_folder) as watcher, quorate.connect_sync(client_folder) as other:
        hits, jobs = other.open(quorate.Counter, "hits"), other.open(quorate.Queue[str], "jobs")
        totals = watcher.watch(watcher.open(quorate.Counter, "hits"))
        sizes = watcher.watch(quorate.call(watcher.open(quorate.Queue[str], "jobs").size))
        assert (next(totals).total, next(sizes)) == (0, 0)
        hits.add(2)
        assert next(totals).total == 2
        os.kill(cluster.pids()[0], signal.SIGKILL)
        jobs.put("letter")
        assert next(sizes) == 1
        hits.add(3)
        assert next(totals).total == 5

        with pytest.raises(TypeError, match="a Queue stores its entries one by one: watch one of its methods"):
            watcher.watch(jobs)
        with pytest.raises(TypeError, match=r"Counter\.add may change something"):
            watcher.watch(quorate.call(hits.add, 1))
        with pytest.raises(TypeError, match="watch an object that `cluster"):
            watcher.watch(7)

    async def last_of_many() -> int:
        async with quorate.connect(client_folder) as client:
            hits = client.open(quorate.Counter, "many")
            adding = [asyncio.ensure_future(quorate.aio(hits.add)()) for _ in range(300)]
            async for counter in client.watch(hits):
                if counter.total == 300:
                    break
            await asyncio.gather(*adding)
            return counter.total

    assert asyncio.run(asyncio.wait_for(last_of_many(), 60)) == 300


def test_a_watch_goes_on_after_a_timeout(start_cluster, tmp_path):
    start_cluster("--service", "objects", with_redis=False, directory=tmp_path / "data").wait_until_up()
    with quorate.connect_sync(tmp_path / "data" / "client") as client:
        hits = client.open(Counter, "hits", timeout=60)
        watch = client.watch(quorate.call(hits.value), timeout=60)
        assert next(watch) == 0
        watch.timeout = SHORT
        for _ in range(2):
            with pytest.raises(TimeoutError, match=r"no change was seen within 0\.02 seconds"):
                next(watch)
        hits.add()
        watch.timeout, seen = 0, None
        while seen is None:  # even a watch that never waits makes progress
            try:
                seen = next(watch)
            except WatchTimeout:
                hits.value()
        assert seen == 1
        watch.close()
        assert list(watch) == []

    async def scenario():
        async with quorate.connect(tmp_path / "data" / "client") as client:
            hits = client.open(Counter, "hits")
            watch = client.watch(hits)
            assert (await anext(watch)).total == 1
            with pytest.raises(WatchTimeout), quorate.timeout(SHORT):
                await anext(watch)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(watch), SHORT)
            await quorate.aio(hits.add)()
            assert (await anext(watch)).total == 2
            with pytest.raises(WatchTimeout), quorate.timeout(SHORT):
                await anext(watch)
            waiting = watch._next
            del watch
            gc.collect()
            await asyncio.wait([waiting])
            assert waiting.cancelled()

    asyncio.run(asyncio.wait_for(scenario(), 60))
