"""A large read gives what `Read` gives, whatever the one replica does that is asked for the bytes."""

import asyncio
from random import Random
from types import SimpleNamespace

import pytest

from quorate.client.large_answers import LargeAnswers
from quorate.config import Settings
from quorate.files import large_reads
from quorate.files.client import AsyncFiles
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Caller, decode_answer, decode_call, encode_answer
from quorate.files.protocol.errors import Errno
from quorate.files.protocol.results import Blocks, Done
from support.files.machine import SUPERUSER, Machine

BLOCK = 1 << 16


def changed(change):
    return lambda answer: encode_answer(Blocks(change(decode_answer(answer).blocks)))


LIES = {
    "a bit": changed(lambda blocks: (*blocks[:-1], bytes([blocks[-1][0] ^ 1]) + blocks[-1][1:])),
    "another order": changed(lambda blocks: blocks[::-1]),
    "a hole": changed(lambda blocks: (b"", *blocks[1:])),
    "too few": changed(lambda blocks: blocks[:-1]),
    "too many": changed(lambda blocks: (*blocks, b"")),
    "a refusal": lambda _: encode_answer(Errno.EACCES),
    "another result": lambda _: encode_answer(Done()),
    "garbage": lambda _: b"\0\xc1",
    "nothing": lambda _: b"",
    "it declines": lambda _: None,
    "silence": lambda _: ...,
}


class Client:
    """Replica 0 may lie."""

    def __init__(self, lie=lambda answer: answer):
        self.machine, self.lie, self.asked, self.whole_reads = Machine(), lie, [], 0
        self.connected, self.configuration = [0, 1, 2, 3], SimpleNamespace(settings=Settings())
        self.large_answers = LargeAnswers(4, lambda replica: 0)

    async def query(self, operation, timeout):
        self.whole_reads += isinstance(decode_call(operation).operation, op.Read)
        return self.machine.service.query(operation, self.machine.context())

    def ask_one(self, replica, operation):
        self.asked.append(replica)
        answer = self.machine.service.query(operation, self.machine.context())
        future = asyncio.get_running_loop().create_future()
        if (answer := answer if replica else self.lie(answer)) is not ...:
            future.set_result(answer)
        return future

    def read(self, reads, caller=SUPERUSER):
        async def in_turn():
            files = AsyncFiles(self, caller)
            return [await files.run(read) for read in reads]

        return asyncio.run(in_turn())


def test_any_range_of_a_sparse_file_is_right_before_and_after_a_checkpoint():
    client, random = Client(), Random(0)
    machine, expected = client.machine, bytearray()
    inode = machine.create()
    for _ in range(40):
        offset, data = random.randrange(30 * BLOCK), random.randbytes(random.choice((1, 5000, 2 * BLOCK)))
        machine.run(op.Write(inode, offset, data))
        expected += bytes(max(offset - len(expected), 0))
        expected[offset : offset + len(data)] = data
        if random.random() < 0.3:
            machine.checkpoint()
        reads = [op.Read(inode, random.randrange(33 * BLOCK), random.randrange(BLOCK + 1, 17 * BLOCK)) for _ in "abc"]
        for read, found in zip(reads, client.read(reads), strict=True):
            assert found.data == expected[read.offset :][: min(read.count, 1 << 20)]
    assert client.whole_reads == 0


@pytest.mark.parametrize("lie", LIES)
def test_a_liar_costs_one_whole_read_and_is_not_asked_again(lie, monkeypatch):
    monkeypatch.setattr(large_reads, "_SHUNNED_SECONDS", 1000)
    client, data = Client(LIES[lie]), Random(0).randbytes(3 * BLOCK)
    inode = client.machine.create()
    client.machine.run(op.Write(inode, 0, data))
    assert [found.data for found in client.read([op.Read(inode)] * 9)] == [data] * 9
    assert (client.whole_reads, client.asked.count(0)) == (1, 1)


@pytest.mark.parametrize("query", [op.Read, op.GetDigests, op.ReadBlocks])
def test_permissions_hold(query):
    client = Client()
    inode = client.machine.run(op.Create(op.ROOT, b"secret", 0o600)).file.inode
    with pytest.raises(PermissionError):
        client.read([query(inode)], Caller(1000, 1000))
