"""Waiters for file locks are served in order: in the service, and through a mount's server."""

import asyncio
import errno
import sys
from functools import partial

import pytest

from quorate.files.fuse import locks, wire
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, encode_call
from support.files.kernel import Kernel, opened_volume
from support.files.machine import SECOND, Machine

SHARED, EXCLUSIVE, UNLOCK = op.LockKind


class File(Machine):
    def __init__(self):
        super().__init__()
        self.inode, self.lease = self.create(), self.run(op.BeginLease(600)).number

    def set(self, *lock):
        refusal = self.refusal(op.SetLock(self.inode, op.LockRange(*lock)), lease=self.lease)
        assert refusal in (None, "EAGAIN")
        return refusal is None

    def join(self, *lock, **context):
        self.run(op.WaitForLock(self.inode, op.LockRange(*lock)), lease=self.lease, **context)


@pytest.fixture
def file():
    return File()


def test_readers_and_writers_are_served_in_order(file):
    assert file.set(1, SHARED)
    file.join(2, EXCLUSIVE), file.join(3, SHARED), file.join(4, SHARED, is_disk_full=True)
    assert not file.set(3, SHARED)
    file.set(1, UNLOCK)
    assert [file.set(1, SHARED), file.set(3, SHARED), file.set(2, EXCLUSIVE)] == [False, False, True]
    file.set(2, UNLOCK)
    assert [file.set(2, EXCLUSIVE), file.set(4, SHARED), file.set(3, SHARED)] == [False, True, True]


def test_a_waiter_holds_up_only_what_conflicts_with_it(file):
    file.join(1, EXCLUSIVE, 0, 9)
    assert [file.set(2, EXCLUSIVE, 9, 10), file.set(2, EXCLUSIVE, 10, 11)] == [False, True]
    file.inode = file.create(b"other")
    assert file.set(2, EXCLUSIVE)


def test_a_holder_passes_only_the_waiters_that_are_blocked(file):
    file.set(1, SHARED, 0, 9), file.join(2, EXCLUSIVE, 0, 9), file.join(3, EXCLUSIVE, 20, 29)
    assert [file.set(1, EXCLUSIVE, 0, 9), file.set(1, EXCLUSIVE, 20, 29)] == [True, False]


def test_a_reader_that_the_holder_waits_for_is_not_deadlocked_by_a_writer(file):
    file.set(1, SHARED)
    for second in range(11):
        file.join(2, EXCLUSIVE), file.join(3, SHARED)
        assert file.set(3, SHARED) == (second == 10)
        file.wait(1)


@pytest.mark.parametrize("set_back", [0, 3600 * SECOND])
def test_dead_waiters_expire_and_leave_no_row(file, set_back):
    before = file.stored()
    file.join(1, EXCLUSIVE), file.join(2, EXCLUSIVE)
    file.time -= set_back
    file.service.time_set_back(set_back)
    file.wait(3.9)
    assert not file.set(3, SHARED)
    file.wait(0.1)
    assert (file.stored(), file.set(3, SHARED)) == (before, True)


def test_format_3_takes_the_operation_for_a_malformed_one(file):
    wait, before = op.WaitForLock(file.inode, op.LockRange(1, SHARED)), file.checkpoint()
    assert file.refusal(wait, lease=file.lease, token=b"t", state_format=3) == "EINVAL"
    assert file.checkpoint() == before
    assert [file.service.only_reads_in(encode_call(Call(wait)), number) for number in (3, 4)] == [True, False]


@pytest.mark.parametrize("state_format", [3, 4])
def test_eight_busy_programs_take_turns(run, state_format):
    turns = []

    async def work(kernel, owner):
        for _ in range(3):
            assert await kernel.flock(owner, EXCLUSIVE) == 0
            turns.append(owner)
            for _ in range(200):  # the others join meanwhile
                await asyncio.sleep(0)
            assert await kernel.flock(owner, UNLOCK) == 0

    async def scenario():
        client, volume = await opened_volume()
        client.machine.context = partial(client.machine.context, state_format=state_format)
        kernel = Kernel(client, volume)
        await asyncio.gather(*(work(kernel, owner) for owner in range(1, 9)))

    run(scenario())
    assert len(turns) == 24
    assert state_format == 3 or turns == [*range(1, 9)] * 3


def test_a_waiting_program_renews_its_place(run, monkeypatch):
    monkeypatch.setattr(locks, "RENEWAL_SECONDS", 0)

    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        assert await kernel.flock(1, SHARED) == 0
        waiting = kernel.flock(2, EXCLUSIVE)
        for _ in range(3):
            before = client.calls
            while client.calls < before + 2:
                await asyncio.sleep(0.001)
            client.machine.wait(3)
        assert client.machine.run(op.GetLock(kernel.inode, op.LockRange(3, SHARED, is_flock=True))).lock.owner == 2
        assert (await kernel.flock(1, UNLOCK), await waiting) == (0, 0)

    run(scenario())


def test_interrupted_programs_leave_at_once(run):
    async def scenario():
        kernel = Kernel(*await opened_volume())
        assert await kernel.flock(1, EXCLUSIVE) == 0
        waiting = {owner: kernel.flock(owner, EXCLUSIVE) for owner in range(2, 22)}
        for _ in range(200):
            await asyncio.sleep(0)
        for owner in waiting:
            kernel.ask(99, wire.Opcode.INTERRUPT, 0, owner.to_bytes(8, sys.byteorder))
        assert set(await asyncio.gather(*waiting.values())) == {errno.EINTR}
        assert await kernel.flock(1, UNLOCK) == 0
        assert await kernel.flock(1, EXCLUSIVE, wire.Opcode.SETLK) == 0

    run(scenario())
