"""The mount's own cache, in front of a file in memory and with a clock that the test moves."""

import asyncio
import errno
from random import Random
from types import SimpleNamespace

import pytest

from quorate.files.fuse import reading
from quorate.files.fuse.reading import Cache, Extents


class File:
    """Each answer shows it as it was when it was asked."""

    def __init__(self):
        self.data, self.ctime, self.now = Random(1).randbytes(2_000_001), 1, 100.0
        self.asked, self.failure, self.quorum = [], None, asyncio.Event()
        self.quorum.set()
        self.extents = Extents()
        self.cache = Cache(self.extents)

    def clock(self):
        self.now += 1e-6
        return self.now

    def put(self, data):
        self.data, self.ctime = data, self.ctime + 1

    async def ask(self, offset, count):
        self.asked.append(count)
        file, data = SimpleNamespace(ctime=self.ctime, size=len(self.data)), self.data[offset : offset + count]
        await self.quorum.wait()
        if self.failure:
            raise self.failure
        return SimpleNamespace(file=file, data=data)

    async def read(self, offset, count):
        return await self.cache.read(offset, count, self.ask)

    async def read_all(self, step=50_000):
        return b"".join([await self.read(offset, step) for offset in range(0, len(self.data), step)])


@pytest.fixture
def file(monkeypatch):
    file = File()
    monkeypatch.setattr(reading, "monotonic", file.clock)
    return file


def test_a_file_is_read_ahead_in_large_pieces_and_kept_while_it_is_unchanged(run, file):
    async def scenario():
        assert await file.read_all(4096) == file.data
        assert len(file.asked) < 24
        assert sum(file.asked) < 1.1 * len(file.data)
        file.asked.clear()
        file.now += 2
        assert await file.read_all() == file.data
        assert len(file.asked) == 1

    run(scenario())


def test_reads_show_the_file_after_a_doubt_or_a_second_in_bounded_memory(run, file, monkeypatch):
    monkeypatch.setattr(reading, "KEPT_BYTES_MAX", 300_000)

    async def scenario():
        random, offset = Random(2), 0
        for _ in range(1000):
            if random.random() < 0.05:
                file.put(random.randbytes(random.choice((0, 1 << 14, 1 << 17, random.randrange(900_000)))))
                if random.random() < 0.5:
                    file.cache.doubt()
                else:
                    file.now += 1
            if random.random() < 0.2:
                offset = random.randrange(len(file.data) + 99)
            count = random.choice((1, 4096, 50_000, 1 << 17))
            assert await file.read(offset, count) == file.data[offset : offset + count]
            offset += count
        file.put(bytes(2_000_000))
        file.cache.doubt()
        await file.read_all()
        file.asked.clear()
        await file.read_all()
        assert sum(file.asked) >= 1_700_000

    run(scenario())


def test_an_old_end_is_not_joined_to_newer_bytes(run, file):
    async def scenario():
        file.put(b"short")
        await file.read(0, 5)
        file.put(b"x" * 100_000)
        assert await file.read(50_000, 1) == b"x"
        assert await file.read(0, 100_000) == b"short"

    run(scenario())


def test_an_answer_that_was_under_way_during_a_change_is_not_used_after_it(run, file):
    async def scenario():
        file.quorum.clear()
        earlier = asyncio.create_task(file.read(0, 3))
        while not file.asked:
            await asyncio.sleep(0)
        file.put(b"new")
        file.cache.doubt()
        later = asyncio.create_task(file.read(0, 3))
        await asyncio.sleep(0)
        earlier.cancel()
        file.quorum.set()
        assert await later == b"new"

    run(scenario())


def test_a_failure_is_not_kept(run, file):
    async def scenario():
        file.failure = OSError(errno.EIO, "once")
        with pytest.raises(OSError, match="once"):
            await file.read(0, 3)
        file.failure = None
        assert await file.read(0, 3) == file.data[:3]

    run(scenario())


def test_a_few_long_sequential_reads_use_large_extents_until_their_file_changes(run, file):
    async def largest_extent(cache):
        file.cache = cache
        file.asked.clear()
        assert await file.read_all(1 << 17) == file.data
        assert sum(file.asked) < 1.1 * len(file.data)
        return max(file.asked)

    async def scenario():
        file.put(file.data * 5)
        extents = Extents(streams_max=1)
        first = Cache(extents)
        assert await largest_extent(first) == 1 << 20
        assert len(file.asked) < 35
        assert await largest_extent(Cache(extents)) == 1 << 17
        first.doubt()
        assert await largest_extent(Cache(extents)) == 1 << 20

    run(scenario())
