"""Storage at work: nothing is let out before it is kept, and a disk that refuses is asked again."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest

from quorate.core.effects import Broadcast, Persist
from quorate.messages.protocol import Prepare, PrePrepare
from quorate.messages.records import DecidedRecord, StableRecord
from quorate.persistence.compiled_votes import CompiledJournal
from quorate.persistence.log_file import Owner
from quorate.persistence.state import StateLog
from quorate.persistence.votes import NEW_FILE, FileJournal
from quorate.runtime import driver as drivers
from quorate.runtime.disk import disk_writer as keepers
from quorate.runtime.disk.compiled_writer import CompiledDiskWriter
from quorate.runtime.disk.disk_writer import DiskWriter, PythonDiskWriter
from quorate.runtime.driver import AsyncDriver
from quorate.runtime.open_links import Roster
from support.deadlines import scaled
from support.needs import needs_native

A = b"a" * 32
OWNER = Owner(b"c" * 16, b"i" * 16, b"p" * 32)
PREPARE = Prepare(0, 1, A, 0)


class Gate:
    """Stands before a method of the storage: lets calls through, or has them fail."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> None:
        self.is_closed = False
        self.calls = 0
        real = getattr(owner, name)

        def through(*arguments: Any) -> Any:
            self.calls += 1
            if self.is_closed:
                raise OSError(28, "No space left on device")
            return real(*arguments)

        monkeypatch.setattr(owner, name, through)


KINDS = ["python", pytest.param("compiled", marks=needs_native), pytest.param("at once", marks=needs_native)]


@pytest.fixture(params=KINDS)
def kind(request: pytest.FixtureRequest) -> str:
    """Who writes the votes."""
    return str(request.param)


class Bench:
    """A driver, its keeper, and a link."""

    def __init__(self, folder: Path, link: Any, is_synced: bool = True, kind: str = "python") -> None:
        self.journal = FileJournal(folder, OWNER, is_synced)
        self.journal.rewrite()
        self.states = StateLog(folder, OWNER)
        self.keeper: DiskWriter
        if kind == "python":
            self.keeper = PythonDiskWriter(self.journal, self.states, is_synced)
        else:
            self.journal.close()
            quick_seconds = 3600 if kind == "at once" else 0
            journal = CompiledJournal(folder, OWNER, (), is_synced, quick_seconds, 0.01)
            self.keeper = CompiledDiskWriter(journal, self.states)
        roster = Roster()
        roster.add(link)
        self.driver = AsyncDriver(self.keeper, roster, lambda trace: None)
        self.freed = 0
        self.driver.when_free = self.free

    def free(self) -> None:
        """Note that a turn may be taken."""
        self.freed += 1

    def turn(self, number: int) -> None:
        """Keep a record and say something."""
        self.driver.perform([Persist(DecidedRecord(number, A)), Broadcast(PREPARE, b"%d" % number)])


async def eventually(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(scaled(20)):
        while not condition():
            await asyncio.sleep(0.001)


def play(bench: Bench, script: Coroutine[Any, Any, None]) -> None:
    async def main() -> None:
        try:
            await script
        finally:
            await asyncio.to_thread(bench.keeper.close)

    asyncio.run(main())


def kept_in(folder: Path) -> list[Any]:
    journal = FileJournal(folder, OWNER)
    journal.load()
    return journal.records()


@pytest.mark.parametrize("is_synced", [True, False])
def test_what_depends_on_a_record_leaves_after_it_is_in_the_file(
    tmp_path: Path, links: Any, is_synced: bool, kind: str
) -> None:
    link = links.replica(1)
    bench = Bench(tmp_path, link, is_synced, kind)
    is_patient = is_synced and kind != "at once"
    seen: list[int] = []
    send = link.send

    def watched(frame: bytes) -> bool:
        seen.append(len(kept_in(tmp_path)))
        return bool(send(frame))

    link.send = watched

    async def script() -> None:
        bench.turn(0)
        await eventually(lambda: len(link.sent) == 1)
        for number in range(1, 6):
            bench.turn(number)
        assert len(link.sent) == (1 if is_patient else 6)
        await eventually(lambda: len(link.sent) == 6)

    play(bench, script())
    assert link.sent == [b"0", b"1", b"2", b"3", b"4", b"5"]
    assert seen == ([1, 2, 6, 6, 6, 6] if is_patient else [1, 2, 3, 4, 5, 6])


def test_early_4_a_proposal_waits_for_earlier_turns_and_not_for_its_own(tmp_path: Path, links: Any) -> None:
    link = links.replica(1)
    bench = Bench(tmp_path, link)

    async def script() -> None:
        for number in (1, 2):
            proposal = Broadcast(PrePrepare(0, number, A, 0), b"proposal")
            bench.driver.perform([proposal, Persist(DecidedRecord(number, A)), Broadcast(PREPARE, b"vote")])
        assert link.sent == [b"proposal"]
        await eventually(lambda: len(link.sent) == 4)

    play(bench, script())
    assert link.sent == [b"proposal", b"vote"] * 2


def test_turns_that_gather_make_one_commit_and_keep_their_order(
    tmp_path: Path, links: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    link = links.replica(1)
    bench = Bench(tmp_path, link)
    appends = Gate(monkeypatch, FileJournal, "append")

    async def script() -> None:
        for number in range(1, 11):
            bench.turn(number)
            bench.driver.perform([Broadcast(PREPARE, b"after %d" % number)])
        await eventually(lambda: len(link.sent) == 20)

    play(bench, script())
    assert appends.calls == 2
    assert link.sent[:4] == [b"1", b"after 1", b"2", b"after 2"]


def test_a_turn_that_keeps_nothing_does_not_wait(tmp_path: Path, links: Any, kind: str) -> None:
    link = links.replica(1)
    bench = Bench(tmp_path, link, kind=kind)

    async def script() -> None:
        bench.driver.perform([Broadcast(PREPARE, b"at once")])
        assert link.sent == [b"at once"]

    play(bench, script())


def test_a_slow_disk_holds_the_turns_back(tmp_path: Path, links: Any, kind: str) -> None:
    bench = Bench(tmp_path, links.replica(1), kind=kind)

    async def script() -> None:
        for number in range(1, drivers.TURNS_AHEAD_MAX + 1):
            bench.turn(number)
            assert not bench.driver.is_behind
        bench.turn(99)
        assert bench.driver.is_behind
        await eventually(lambda: not bench.driver.is_behind)
        assert bench.freed > 0

    play(bench, script())


def test_a_disk_that_refuses_is_asked_again_and_nothing_leaves_meanwhile(
    tmp_path: Path, links: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(keepers, "RETRY_SECONDS", 0.01)
    link = links.replica(1)
    bench = Bench(tmp_path, link)
    appends, rewrites = Gate(monkeypatch, FileJournal, "append"), Gate(monkeypatch, FileJournal, "rewrite")
    appends.is_closed = rewrites.is_closed = True

    async def script() -> None:
        bench.turn(1)
        await eventually(lambda: bench.keeper.trouble is not None)
        assert bench.driver.trouble == f"{tmp_path / 'votes.log'} cannot be written: No space left on device"
        await eventually(lambda: rewrites.calls > 3)
        assert link.sent == []
        bench.journal._kept.append([DecidedRecord(1, A)])  # as the real append does before it fails
        appends.is_closed = rewrites.is_closed = False
        await eventually(lambda: link.sent == [b"1"])
        assert bench.driver.trouble is None

    play(bench, script())
    assert kept_in(tmp_path) == [DecidedRecord(1, A)]


@pytest.mark.parametrize("is_synced", [True, False])
def test_trouble_is_told_and_ends(
    tmp_path: Path, links: Any, monkeypatch: pytest.MonkeyPatch, is_synced: bool, kind: str
) -> None:
    """A folder stands where the new file has to be made."""
    monkeypatch.setattr(keepers, "RETRY_SECONDS", 0.01)
    link = links.replica(1)
    bench = Bench(tmp_path, link, is_synced, kind)
    bench.journal.close()
    (tmp_path / NEW_FILE).mkdir()

    async def script() -> None:
        bench.turn(1)
        await eventually(lambda: bench.driver.trouble is not None)
        assert bench.driver.trouble == f"{tmp_path / 'votes.log'} cannot be written: Is a directory"
        assert (link.sent, bench.freed) == ([], 1)
        (tmp_path / NEW_FILE).rmdir()
        await eventually(lambda: link.sent == [b"1"])
        await eventually(lambda: bench.driver.trouble is None)
        assert bench.freed == 2

    play(bench, script())
    assert kept_in(tmp_path) == [DecidedRecord(1, A)]


def test_records_come_after_the_state_that_they_speak_of(
    tmp_path: Path, links: Any, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.setattr(keepers, "RETRY_SECONDS", 0.01)
    link = links.replica(1)
    bench = Bench(tmp_path, link, kind=kind)
    writes = Gate(monkeypatch, StateLog, "write")
    writes.is_closed = True

    async def script() -> None:
        written = bench.keeper.keep_state(8, {(0,): b"leaf"})
        bench.driver.perform([Persist(StableRecord(8, A, ())), Broadcast(PREPARE, b"checkpoint")])
        await eventually(lambda: writes.calls > 2 and bench.driver.trouble is not None)
        assert (written.done(), link.sent) == (False, [])
        writes.is_closed = False
        await eventually(lambda: link.sent == [b"checkpoint"])
        assert written.done()

    play(bench, script())
    assert StateLog(tmp_path, OWNER).load(8) == ({(0,): b"leaf"}, None)


def test_votes_do_not_wait_for_a_state_that_is_being_written(
    tmp_path: Path, links: Any, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    """A checkpoint of a large state takes its time; only what speaks of it waits."""
    link = links.replica(1)
    bench = Bench(tmp_path, link, kind=kind)
    may_go_on = threading.Event()
    monkeypatch.setattr(StateLog, "write", lambda *arguments: may_go_on.wait(20) and [])

    async def script() -> None:
        written = bench.keeper.keep_state(8, {(0,): b"leaf"})
        bench.turn(1)
        await eventually(lambda: link.sent == [b"1"])
        assert not written.done()
        may_go_on.set()

    play(bench, script())


def test_what_speaks_of_a_state_that_was_given_up_is_not_kept(
    tmp_path: Path, links: Any, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    link = links.replica(1)
    bench = Bench(tmp_path, link, kind=kind)
    Gate(monkeypatch, StateLog, "write").is_closed = True

    async def script() -> None:
        bench.keeper.keep_state(8, {(0,): b"leaf"})
        bench.driver.perform([Persist(StableRecord(8, A, ())), Broadcast(PREPARE, b"checkpoint")])
        await eventually(lambda: bench.keeper.trouble is not None)

    play(bench, script())
    assert (link.sent, kept_in(tmp_path)) == ([], [])


def test_a_keeper_that_ends_gives_up_what_the_disk_refuses(
    tmp_path: Path, links: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    link = links.replica(1)
    bench = Bench(tmp_path, link)
    Gate(monkeypatch, FileJournal, "append").is_closed = True

    async def script() -> None:
        bench.turn(1)
        await eventually(lambda: bench.keeper.trouble is not None)

    play(bench, script())
    assert link.sent == []


def test_a_sync_that_fails_in_the_background_is_mended(
    tmp_path: Path, links: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nobody waits for it; what it failed to do is done by writing everything anew, not by asking again."""
    link = links.replica(1)
    bench = Bench(tmp_path, link, is_synced=False)
    syncs, rewrites = Gate(monkeypatch, FileJournal, "sync"), Gate(monkeypatch, FileJournal, "rewrite")
    real = bench.journal.sync

    def sync_once() -> None:
        bench.journal._is_in_doubt = True
        syncs.is_closed = False
        monkeypatch.setattr(bench.journal, "sync", real)
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(bench.journal, "sync", sync_once)

    async def script() -> None:
        bench.turn(1)
        await eventually(lambda: rewrites.calls == 1)
        await eventually(lambda: bench.keeper.trouble is None)

    play(bench, script())
    assert kept_in(tmp_path) == [DecidedRecord(1, A)]


@pytest.mark.parametrize("work", ["check", "commit", "state", "stable"])
def test_a_keeper_may_be_closed_just_before_work_is_queued(tmp_path, links, monkeypatch, work):
    bench, submit, finished = Bench(tmp_path, links.replica(1)), keepers.ThreadPoolExecutor.submit, []
    keeper = bench.keeper

    def overtaken(*arguments):
        keeper.close()
        return submit(*arguments)

    async def script():
        with monkeypatch.context() as patch:
            patch.setattr(keepers.ThreadPoolExecutor, "submit", overtaken)
            {
                "check": lambda: keeper.look(60),
                "commit": lambda: keeper.commit([DecidedRecord(1, A)], lambda: finished.append(1)),
                "state": lambda: keeper.keep_state(1, {}),
                "stable": lambda: keeper._forget_states(1),
            }[work]()
        await asyncio.sleep(0)

    play(bench, script())
    assert finished == kept_in(tmp_path) == []


def test_the_patrol_pauses_after_each_pass(tmp_path, links):
    bench, passes = Bench(tmp_path, links.replica(1)), []

    async def script():
        for _ in range(keepers.PAUSE_INTERVALS + 2):
            bench.keeper.look(3600)
            await eventually(lambda: bench.keeper._looks == 0)
            passes.append((bench.journal.passes, bench.states.passes))

    play(bench, script())
    assert passes == [(1, 1)] * (keepers.PAUSE_INTERVALS + 1) + [(2, 2)]
