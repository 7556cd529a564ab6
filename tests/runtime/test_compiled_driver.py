"""Effects that compiled code carries out leave after the records on which they depend."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest

from quorate import native
from quorate.config import Settings
from quorate.core.effects import Broadcast, Persist
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_replica
from quorate.messages.protocol import Prepare, PrePrepare
from quorate.messages.records import CheckpointRecord, DecidedRecord
from quorate.persistence.votes import FileJournal
from quorate.runtime.assembly import Assembly
from quorate.runtime.compiled_driver import CompiledDriver
from quorate.runtime.disk.compiled_writer import CompiledDiskWriter
from quorate.runtime.disk.durability import owner_of, storage_of
from support.deadlines import scaled
from support.needs import NO_NATIVE

if not native.is_used:
    pytest.skip(NO_NATIVE, allow_module_level=True)

A = b"a" * 32


class Bench:
    """The driver of a replica that writes to disk, and a link to another replica."""

    def __init__(self, folder: Path, link: Any) -> None:
        addresses = [("127.0.0.1", 7300 + index) for index in range(4)]
        cluster = create_cluster(folder / "cluster", addresses, "counter", Settings(durability="sync"))
        self.folder = load_replica(cluster.replica(0))
        assembly = Assembly(self.folder)
        assert isinstance(assembly.node._driver, CompiledDriver)
        assert isinstance(assembly.found.keeper, CompiledDiskWriter)
        assembly.roster.add(link)
        self.driver, self.keeper, self.link = assembly.node._driver, assembly.found.keeper, link

    def perform(self, records: list[int], frame: bytes | None = None) -> None:
        """Carry out a turn that decides these numbers, and perhaps says something."""
        said = [] if frame is None else [Broadcast(Prepare(0, 1, A, 0), frame)]
        self.driver.perform([*(Persist(DecidedRecord(number, A)) for number in records), *said])

    def kept(self) -> list[int]:
        """The numbers that are decided by what is in the file."""
        journal = FileJournal(storage_of(self.folder), owner_of(self.folder))
        journal.load()
        return [record.sequence_number for record in journal.records() if isinstance(record, DecidedRecord)]

    def play(self, script: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run *script* while the driver hears of the disk."""

        async def main() -> None:
            asyncio.get_running_loop().add_reader(self.keeper.writer.fileno(), self.driver.turns.written)
            try:
                await script()
            finally:
                await asyncio.to_thread(self.keeper.close)

        asyncio.run(main())


@pytest.fixture
def bench(tmp_path: Path, links: Any) -> Bench:
    """The driver of a replica that writes to disk."""
    return Bench(tmp_path, links.replica(1))


async def eventually(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(scaled(20)):
        while not condition():
            await asyncio.sleep(0.001)


def test_what_is_said_finds_the_records_of_all_earlier_turns_on_disk(bench: Bench) -> None:
    """Also those of turns that said nothing, and also if the turn itself has no record."""
    seen: list[list[int]] = []
    send = bench.link.send
    bench.link.send = lambda frame: seen.append(bench.kept()) or send(frame)

    async def script() -> None:
        bench.perform([1])
        bench.perform([2], b"one")
        bench.perform([3])
        bench.perform([])
        bench.perform([], b"two")
        bench.perform([4], b"three")
        await eventually(lambda: len(bench.link.sent) == 3)

    bench.play(script)
    assert bench.link.sent == [b"one", b"two", b"three"]
    assert all(set(kept) >= needed for kept, needed in zip(seen, [{1, 2}, {1, 2, 3}, {1, 2, 3, 4}], strict=True))


def test_early_4_a_proposal_leaves_before_the_records_of_its_turn_and_after_earlier_messages(bench: Bench) -> None:
    seen: dict[bytes, list[int]] = {}
    send = bench.link.send
    bench.link.send = lambda frame: seen.update({frame: bench.kept()}) or send(frame)

    def propose(number: int) -> None:
        proposal = Broadcast(PrePrepare(0, number, A, 0), b"proposal %d" % number)
        vote = Broadcast(Prepare(0, number, A, 0), b"vote %d" % number)
        bench.driver.perform([proposal, Persist(DecidedRecord(number, A)), vote])

    async def script() -> None:
        bench.keeper.writer.announce_state()  # nothing is written until that state is
        bench.driver.perform([Persist(CheckpointRecord(1, A, A, b""))])
        bench.perform([], b"checkpoint")
        propose(1)
        assert bench.link.sent == []
        bench.keeper.writer.state_written()
        await eventually(lambda: len(bench.link.sent) == 3)
        propose(2)
        await eventually(lambda: len(bench.link.sent) == 5)

    bench.play(script)
    assert bench.link.sent == [b"checkpoint", b"proposal 1", b"vote 1", b"proposal 2", b"vote 2"]
    assert (seen[b"vote 1"], seen[b"proposal 2"], seen[b"vote 2"]) == ([1], [1], [1, 2])


def test_a_turn_that_says_nothing_is_written_soon(bench: Bench) -> None:
    """Also if no other turn follows."""

    async def script() -> None:
        bench.perform([1])
        await eventually(lambda: bench.kept() == [1])

    bench.play(script)


def test_the_records_of_turns_that_said_nothing_are_written_in_the_end(bench: Bench) -> None:
    async def script() -> None:
        bench.perform([1])

    bench.play(script)
    assert bench.kept() == [1]


def test_many_turns_that_say_nothing_are_all_written(bench: Bench) -> None:
    async def script() -> None:
        for number in range(1, 300):
            bench.perform([number])

    bench.play(script)
    assert bench.kept() == list(range(1, 300))
