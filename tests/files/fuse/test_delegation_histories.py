"""Seeded histories of three mounts and the real service, on simulated time.

The model is the service without a cache: each cached answer must equal its answer at that moment. Open files must
exist, and locks exclude each other, while their lease lasts. A paused mount goes on serving its programs.
"""

import asyncio
import errno
import selectors
from collections import Counter
from contextlib import suppress
from random import Random

import pytest

from quorate.errors import RequestTimeout
from quorate.files.client import AsyncFiles
from quorate.files.engine import delegations, leases
from quorate.files.engine.transaction import Transaction
from quorate.files.fuse import cached_inode, volume_cache
from quorate.files.fuse.cluster import MOUNT, Cluster
from quorate.files.fuse.gathering import Author
from quorate.files.fuse.lease import Lease
from quorate.files.fuse.listings import page_query
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, Caller, decode_call, encode_answer, encode_call, is_refusal
from support.files.machine import SECOND, Machine

SKEW = 5
NAMES = (b"a", b"b", b"c")


class SimulatedTime(selectors.SelectSelector):
    now = 1.0

    def select(self, timeout):
        self.now += timeout
        return []


class World:
    def __init__(self, seed, time):
        self.random, self.time, self.machine = Random(seed), time, Machine()
        self.epoch, self.offset = self.machine.time / SECOND, 0
        self.is_primary_faulty = seed % 2
        self.directories = [op.ROOT, self.machine.run(op.MakeDirectory(op.ROOT, b"directory")).file.inode]
        self.happened, self.lockers, self.writers = Counter(), {}, ()

    def execute(self, operation):
        self.machine.wait(max(0, self.epoch + self.time.now + self.offset - self.machine.time / SECOND))
        return self.machine.service.execute(operation, self.machine.context())

    def is_alive(self, lease):
        return leases.is_alive(Transaction(self.machine.service.store), lease)

    async def play(self):
        random = self.random
        async with asyncio.TaskGroup() as group:
            mounts = [Mount(self, group) for _ in range(3)]
            for _ in range(8):
                self.writers = random.sample(mounts, random.choice((0, 1, 1, 1, 2)))
                for mount in mounts:
                    mount.is_idle = mount not in self.writers and random.random() < 0.6
                victim, fault = random.randrange(3), random.random()
                if fault < 0.4:
                    mounts[victim].paused_until = self.time.now + random.choice((3, 12, 18, 40))
                elif fault < 0.5:
                    mounts[victim].task.cancel()
                    mounts[victim] = Mount(self, group)
                self.offset = random.choice((-SKEW, SKEW)) if self.is_primary_faulty else random.uniform(0, SKEW)
                await asyncio.sleep(random.uniform(4, 16))
            for mount in mounts:
                mount.task.cancel()


class Mount(Cluster):
    """It is also its own network."""

    connected = ()

    def __init__(self, world, group):
        super().__init__(AsyncFiles(self), SKEW * 1000)
        self.world, self.random, self.lease = world, world.random, Lease(self, 30)
        self.paused_until, self.is_idle = 0, False
        error = self.random.choice((0, 0, 1) if world.is_primary_faulty else (-3600, 0, 2))
        self.clock.uptime = lambda: int(world.time.now * 1e9)
        self.clock.wall_time = lambda: int((world.epoch + world.time.now + error) * 1e9)
        self.task = group.create_task(self.live())

    async def travel(self):
        await asyncio.sleep(self.random.choice((0.001, 0.01, 0.01, 0.2)))
        await asyncio.sleep(self.paused_until - self.world.time.now)

    async def invoke(self, operation, timeout):
        await self.travel()
        answer, kind = self.world.execute(operation), type(decode_call(operation).operation)
        self.world.happened[errno.errorcode[answer[0]] if is_refusal(answer) else kind.__name__] += 1
        await self.travel()
        if kind in (op.Write, op.Rename, op.ReturnLocks, op.ReturnDelegation) and self.random.random() < 0.03:
            raise RequestTimeout("the answer is lost")
        return answer

    query = invoke

    async def next_answer(self, operation, known):
        while (answer := self.world.execute(operation)) == known:
            await asyncio.sleep(0.5)
        await self.travel()
        return answer

    async def _from_cache(self, query, caller):
        outcome = await super()._from_cache(query, caller)
        if outcome is not None:
            assert encode_answer(outcome) == self.world.execute(encode_call(Call(query, caller))), query
            assert self.cache.bytes_used == sum(one.bytes_used for one in self.cache._inodes.values())
            assert self.cache.bytes_used <= volume_cache.BYTES_MAX
            self.world.happened[f"cached {type(query).__name__}"] += 1
        return outcome

    async def live(self):
        await self.lease.begin()
        async with asyncio.TaskGroup() as group:
            programs = [self.repeat(action) for action in (self.read, self.change, self.change, self.use)]
            for work in (self.lease.keep(), self.delegation.keep(op.ROOT), *programs):
                group.create_task(work)

    async def repeat(self, action):
        while True:
            await asyncio.sleep(2 if self.is_idle else self.random.uniform(0, 0.6))
            if not self.is_idle:
                with suppress(OSError):
                    await action()

    def name(self):
        return self.random.choice(self.world.directories), self.random.choice(NAMES)

    def author(self):
        return Author(MOUNT, self.lease.epoch)

    async def read(self):
        caller = Caller(self.random.choice((0, 0, 7)))
        await self.run(page_query(self.name()[0]))
        inode = (await self.run(op.Lookup(*self.name()), caller)).file.inode
        await self.run(op.Read(inode, self.random.choice((0, 5, 8)), self.random.choice((9, 99)), op.Opened.YES))
        await self.run(op.ListXattrs(inode), caller)

    async def change(self):
        if self not in self.world.writers:
            return
        random, name = self.random, self.name()
        try:
            inode = (await self.run(op.Lookup(*name))).file.inode
        except FileNotFoundError:
            await self.lease.change(op.Create(*name), self.author())
            return
        writes = [op.Write(inode, random.choice((None, 0, 3, 20)), random.randbytes(size)) for size in (2, 14)]
        *first, last = random.choice(
            [
                writes,
                writes[:1],
                [op.Write(inode, 6, b"mapped", reach=op.Reach.WITHIN_FILE)],
                [writes[1], op.SetAttributes(inode, size=random.choice((None, 0, 11)))],
                [op.SetAttributes(name[0], mode=random.choice((0o700, 0o755)))],
                [op.SetXattr(inode, random.choice((b"user.a", b"trusted.a")), b"")],
                [op.Link(inode, *self.name())],
                [op.Unlink(*name)],
                [op.Unlink(*self.name())],
                [op.Rename(*name, *self.name(), random.choice(list(op.RenameFlag)))],
            ]
        )
        await self.lease.change(last, self.author(), first)

    async def use(self):
        """Open a file, and keep it for a while."""
        lease = self.lease.number
        if self in self.world.writers and self.random.random() < 0.2:
            # The kernel lets no other program of this mount remove the name meanwhile.
            name = op.ROOT, b"%d" % self.random.getrandbits(32)
            inode = (await self.lease.create(op.Create(*name, is_exclusive=True), self.author())).inode
            with suppress(OSError):
                await self.lease.change(op.Rename(*name, *self.name()), self.author())
        else:
            inode = (await self.lease.hold((await self.run(op.Lookup(*self.name()))).file.inode)).inode
        try:
            for owner in self.random.choice(((), (), (1,), (1, 2))):
                with suppress(OSError):
                    await self.lock(inode, owner)
            await asyncio.sleep(max(self.random.uniform(0, 3), self.paused_until - self.world.time.now + 3))
            assert not self.world.is_alive(lease) or not self.world.machine.refusal(op.GetAttributes(inode))
        finally:
            if not asyncio.current_task().cancelling():
                await self.close(inode)

    async def lock(self, inode, owner):
        await self.lease.lock(inode, op.LockRange(owner, op.LockKind.EXCLUSIVE, 1, 2), handle=1)
        if self.world.is_alive(self.lease.number):
            assert not self.world.is_alive(self.world.lockers.get(inode, 0))
            self.world.lockers[inode] = self.lease.number

    async def close(self, inode):
        if self.world.lockers.get(inode) == self.lease.number:
            del self.world.lockers[inode]
        while lockers := self.lease.lockers(inode):
            with suppress(OSError):
                await self.lease.unlock(inode, min(lockers))
        await self.lease.release(inode)


def simulate(seed, scenario):
    loop = asyncio.SelectorEventLoop(time := SimulatedTime())
    loop.time = lambda: time.now
    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        runner.run(scenario(world := World(seed, time)))
    return world


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 60), marks=pytest.mark.long)], ids=["few", "many"])
def test_no_history_shows_a_stale_answer_or_loses_a_file_or_a_lock(seeds, monkeypatch):
    monkeypatch.setattr(cached_inode, "CHUNK_BYTES", 8)
    monkeypatch.setattr(delegations, "_PENALTY", 0)
    monkeypatch.setattr("quorate.files.fuse.delegation._UNAVAILABLE_SECONDS", 3)
    happened = Counter()
    for seed in seeds:
        print("seed", seed)
        monkeypatch.setattr(volume_cache, "BYTES_MAX", 1 << 20 if seed % 3 else 12_000)
        happened += simulate(seed, World.play).happened
    cached = [f"cached {kind}" for kind in ("Lookup", "GetAttributes", "Read", "ReadDirectory", "ListXattrs")]
    assert {*cached, "EINPROGRESS", "ETIME", "ReturnDelegation", "DelegateLocks"} <= set(happened)


async def idle_mount(world):
    mount = Mount(world, asyncio)
    mount.is_idle = True
    mount.clock.wall_time = lambda: int((world.epoch + world.time.now) * 1e9)
    await asyncio.sleep(10)
    return mount


@pytest.mark.parametrize("offset", [-3, 0, SKEW])
def test_a_holder_that_is_cut_off_stops_caching_before_the_agreed_time_can_end_its_delegation(offset):
    async def scenario(world):
        world.offset = offset
        mount = await idle_mount(world)
        assert await mount.delegation.acquire()
        mount.paused_until, world.offset = world.time.now + 60, SKEW
        while is_refusal(world.execute(encode_call(Call(op.Create(op.ROOT, b"a")), can_wait=True))):
            await asyncio.sleep(0.1)
        assert not mount.delegation.is_valid

    simulate(0, scenario)


@pytest.mark.parametrize("is_changed", [False, True])
def test_an_idle_holder_returns_its_delegation_and_keeps_its_cache_unless_others_write(is_changed):
    async def scenario(world):
        mount = await idle_mount(world)
        await mount.run(page_query(op.ROOT))
        await asyncio.sleep(10)
        assert not world.machine.run(op.GetDelegations(op.ROOT)).holders
        if is_changed:
            world.machine.create()
        await asyncio.sleep(10)
        assert len((await mount.run(page_query(op.ROOT))).entries) == 3 + is_changed
        assert mount.delegation.is_valid
        assert world.happened["ReadDirectory"] == 1 + is_changed

    simulate(0, scenario)
