"""Sequential writes are in flight together, and the cluster may execute them in any order."""

import asyncio
import errno
from itertools import permutations

import pytest

from quorate.errors import RequestFailed
from quorate.files.fuse.cluster import MOUNT
from quorate.files.fuse.gathering import RUN_BATCHES, Author
from quorate.files.fuse.open_files import OpenFiles
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import decode_call
from support.files.kernel import Client, opened_volume

AUTHOR, BATCH = Author(MOUNT, 0), 1 << 16
PARTS = [bytes([number + 1]) * BATCH for number in range(RUN_BATCHES)]
WHOLE = b"".join(PARTS)


class Reordering(Client):
    """Delays the write of part n by `turns[n]` turns of the event loop, and notes each version of the file."""

    def __init__(self, turns=(1,) * RUN_BATCHES, failing=None):
        super().__init__()
        self.turns, self.failing, self.versions, self.in_flight, self.most_in_flight = turns, failing, [], 0, 0

    async def invoke(self, operation, timeout):
        if not isinstance(write := decode_call(operation).operation, op.Write):
            return await super().invoke(operation, timeout)
        self.in_flight += 1
        self.most_in_flight = max(self.most_in_flight, self.in_flight)
        for _ in range(self.turns[write.data[0] - 1]):
            await asyncio.sleep(0)
        answer = await super().invoke(operation, timeout)
        self.in_flight -= 1
        self.versions.append(self.machine.run(op.Read(write.inode)).data)
        if write.data == self.failing:
            raise RequestFailed("the outcome is unknown")
        return answer


async def write(client, stride=BATCH, times=1):
    """Returns the failure that `fsync` would report."""
    _, volume = await opened_volume(client)
    files = OpenFiles(volume.lease, BATCH)
    for number in range(times):
        client.most_in_flight, handle = 0, files.add(client.machine.create(b"%d" % number), may_write=True)
        for index, part in enumerate(PARTS):
            await files.write(handle.file, AUTHOR, index * stride, part)
    assert (files.unwritten, files.unwritten_pieces) == ({}, 0)
    return handle.failure


@pytest.mark.parametrize("turns", list(permutations(range(RUN_BATCHES))), ids=str)
def test_a_file_grows_without_holes(turns):
    client = Reordering(turns)
    assert asyncio.run(write(client)) == 0
    assert client.versions[-1] == WHOLE
    assert all(map(WHOLE.startswith, client.versions))


def test_writes_that_arrive_in_order_are_sent_once():
    asyncio.run(write(client := Reordering()))
    assert client.most_in_flight == len(client.versions) == RUN_BATCHES


def test_writes_that_overlap_are_sent_one_at_a_time():
    asyncio.run(write(client := Reordering(turns=(9, 6, 3, 0)), stride=0))
    assert (client.versions, client.most_in_flight) == (PARTS, 1)


@pytest.mark.parametrize("failing", PARTS, ids=range(RUN_BATCHES))
def test_a_write_with_an_unknown_outcome_is_reported_and_not_repeated(failing):
    client = Reordering(failing=failing)
    assert (asyncio.run(write(client)), len(client.versions)) == (errno.EIO, RUN_BATCHES)


def test_a_full_quota_is_reported_and_leaves_the_start_of_the_file():
    client = Reordering()
    client.machine.run(op.SetQuota(op.ROOT, 0, 5 * BATCH // 2, None))
    assert (asyncio.run(write(client)), client.versions[-1]) == (errno.EDQUOT, WHOLE[: 2 * BATCH])
