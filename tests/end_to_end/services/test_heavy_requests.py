"""A request of heavy file calls does not hold the replicas until its end (EXEC-3)."""

import asyncio

import pytest

import quorate
from quorate.files.client import AsyncFiles, result_of
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, Caller, encode_call

pytestmark = pytest.mark.processes


async def batches_of(client, calls):
    """Send the calls together, and count the batches that execute them. Each batch has its own time."""

    async def run(number, steps):
        call = Call(op.Write(op.FOUND, 0, b"x"), Caller(0), (*steps, op.Lookup(op.ROOT, b"%d" % number)))
        return result_of(await client.invoke(encode_call(call), None)).file.after.mtime

    return len(set(await asyncio.gather(*map(run, range(1, 300), calls))))


def test_heavy_calls_are_spread_over_batches(tmp_path, start_cluster):
    start_cluster("--service", "files", with_redis=False, directory=tmp_path / "c").wait_until_up()

    async def run():
        async with quorate.connect(tmp_path / "c/client", wait_seconds=30) as client:
            files = AsyncFiles(client, Caller(0))
            names = [b"%d" % number for number in range(300)]
            file = (await asyncio.gather(*(files.run(op.Create(op.ROOT, name)) for name in names)))[0].file.inode
            await files.run(op.Write(file, 0, b"x" * 2**20))
            allocations = [[op.Allocate(file, (16 * n + k) << 16, 65536) for k in range(15)] for n in range(1, 41)]
            assert await batches_of(client, [[]] * 40) < 3
            assert await batches_of(client, allocations) >= 3
            assert await batches_of(client, [[op.Read(file)] * 15] * 6) >= 3
            assert await batches_of(client, [[op.ReadDirectory(op.ROOT, with_attributes=True)] * 15] * 12) >= 3

    asyncio.run(run())
