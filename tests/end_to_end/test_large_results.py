"""The results of calls share the room of a reply. A call whose result has none changes nothing."""

import asyncio
import importlib
from pathlib import Path

import pytest

import quorate

pytestmark = pytest.mark.processes

SOURCE = """
import quorate

@quorate.replicated
class Pile:
    items: quorate.Log[int] = quorate.Log()

    async def fill(self, count: int) -> None:
        self.items.extend(range(count))

    async def pop(self, size: int) -> tuple[int, bytes]:
        return self.items.popleft(), bytes(size)
"""


def test_no_item_is_lost_when_results_crowd_each_other_out(tmp_path, monkeypatch, start_cluster):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("piles.py").write_text(SOURCE)
    start_cluster("--service", "piles", with_redis=False, directory=Path("c")).wait_until_up()

    async def take_all():
        async with quorate.connect("c/client", wait_seconds=30) as cluster:
            pile = cluster.open(importlib.import_module("piles").Pile, "a", timeout=90)
            await pile.fill(12)
            with pytest.raises(quorate.OperationFailed):
                await pile.pop(17 << 20)
            return [item for item, _ in await asyncio.gather(*(pile.pop(2 << 20) for _ in range(12)))]

    assert sorted(asyncio.run(take_all())) == list(range(12))
