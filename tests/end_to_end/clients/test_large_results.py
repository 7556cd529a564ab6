"""Operations that a client sends together share a reply. None loses its result to the others (EXEC-3)."""

import asyncio
import importlib
from pathlib import Path

import pytest

import quorate
from support.samples import long_except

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

@quorate.replicated
class Tickets:  # the native extension runs the methods of so simple a class
    last: int = 0

    def draw(self, size: int) -> bytes:
        self.last += 1
        return bytes([self.last]) * size
"""
TAKERS = {
    "LPOP": ("RPUSH", ("LPOP", "{key}")),
    "BLPOP": ("RPUSH", ("BLPOP", "{key}", "30")),
    "a script": ("RPUSH", ("EVAL", "return redis.call('LPOP', KEYS[1])", "1", "{key}")),
    "GET": ("SET", ("GET", "{key}")),
}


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
            items = [item for item, _ in await asyncio.gather(*(pile.pop(2 << 20) for _ in range(12)))]
            draw = quorate.aio(cluster.open(importlib.import_module("piles").Tickets, "a", timeout=90).draw)
            tickets = [ticket[0] - 1 for ticket in await asyncio.gather(*(draw(2 << 20) for _ in range(12)))]
            return sorted(items), sorted(tickets)

    assert asyncio.run(take_all()) == (list(range(12)), list(range(12)))


@pytest.mark.parametrize("taker", long_except(TAKERS, ["BLPOP", "GET"]))
def test_each_connection_of_a_gateway_gets_its_large_value(shared_cluster, taker):
    put, take = TAKERS[taker]
    store = shared_cluster.redis(socket_timeout=90)
    values = {f"{take[0]}-{number}": bytes([number]) * 1_900_000 for number in range(14)}
    for key, value in values.items():
        store.execute_command(put, key, value)
    connections = [store.connection_pool.get_connection() for _ in values]
    for connection, key in zip(connections, values, strict=True):
        connection.send_command(*(word.format(key=key) for word in take))
    replies = [connection.read_response() for connection in connections]
    assert [reply[-1] if take[0] == "BLPOP" else reply for reply in replies] == list(values.values())
    store.connection_pool.disconnect()
