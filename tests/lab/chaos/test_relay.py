"""The relay that makes long and narrow links carries everything in order, and knows whose bytes they are."""

from __future__ import annotations

import asyncio
from pathlib import Path
from random import Random

import pytest

from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_client
from quorate.lab.relay import Relay
from quorate.lab.sites import SHAPES, draw_lines, line_of


@pytest.mark.parametrize("shape", SHAPES)
def test_round_trips_between_replicas_are_20_to_300_ms(shape: str) -> None:
    lines = draw_lines(Random(1), shape, 7, 9)
    for (one, other), line in lines.items():
        back = lines[other, one]
        assert 19_990 <= line.delay + back.delay + (line.jitter + back.jitter) / 2 <= 300_010


def test_bytes_arrive_in_order_and_wait_while_their_path_is_held(tmp_path: Path) -> None:
    data = Random(0).randbytes(200_000)

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(await reader.readexactly(len(data)))
        writer.close()

    async def run() -> None:
        async with await asyncio.start_server(echo, "127.0.0.1", 0) as server, asyncio.timeout(60):
            cluster = create_cluster(tmp_path / "cluster", [server.sockets[0].getsockname()], "redis", Settings())
            relay = Relay({(1, 0): line_of(5, 100), (0, 1): line_of(5)})
            await relay.stand_between(cluster.configuration, [*cluster.replicas(), cluster.client()])
            [member] = load_client(cluster.client())[1].replicas
            relay.hold([(0, 1)])
            reader, writer = await asyncio.open_connection(member.host, member.port)
            writer.write(data)
            while relay.carried[1, 0] < len(data):
                await asyncio.sleep(0.01)
            await asyncio.sleep(0.05)
            assert relay.carried[0, 1] == 0
            relay.hold([])
            assert await reader.read() == data
            assert relay.carried == {(1, 0): len(data), (0, 1): len(data)}
            writer.close()
            await relay.close()

    asyncio.run(run())
