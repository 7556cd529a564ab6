"""The compiled journal writes the same files as the Python one, to the byte. So what `test_votes` shows of damage and
of cuts is true of its files, too."""

from __future__ import annotations

import os
import select
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate import native
from quorate.messages.records import (
    BatchRecord,
    CheckpointRecord,
    DecidedRecord,
    Forget,
    KeyRecord,
    PreparedRecord,
    PrePreparedRecord,
    ProposingRecord,
    Record,
    RecoveryRecord,
    StableRecord,
    ViewRecord,
)
from quorate.persistence import log_file, votes
from quorate.persistence.log_file import Owner
from quorate.persistence.memory import MemoryJournal
from quorate.persistence.placed_records import decode_group
from quorate.persistence.sectors import SECTOR, read_sectors
from quorate.persistence.segments import decode_segments
from quorate.persistence.votes import VOTES_FILE, FileJournal
from support.needs import NO_NATIVE

if not native.is_used:
    pytest.skip(NO_NATIVE, allow_module_level=True)

from quorate.persistence.compiled_votes import CompiledJournal

ROOM = 4096
A = b"a" * 32
NUMBERS = st.sampled_from([0, 1, 2, 3, 127, 128, 255, 256, 2**16, 2**32, 2**63 - 1])
DIGESTS = st.sampled_from([A, b"b" * 32])
SOME_BYTES = st.binary(max_size=700)
RECORDS = st.one_of(
    st.builds(PrePreparedRecord, NUMBERS, DIGESTS, NUMBERS, SOME_BYTES),
    st.builds(PreparedRecord, NUMBERS, DIGESTS, NUMBERS, st.tuples(SOME_BYTES)),
    st.builds(DecidedRecord, NUMBERS, DIGESTS),
    st.builds(BatchRecord, NUMBERS, DIGESTS, SOME_BYTES),
    st.builds(ViewRecord, NUMBERS, st.booleans(), SOME_BYTES),
    st.builds(CheckpointRecord, NUMBERS, DIGESTS, DIGESTS, SOME_BYTES),
    st.builds(StableRecord, NUMBERS, DIGESTS, st.tuples(SOME_BYTES)),
    st.builds(KeyRecord, NUMBERS),
    st.builds(ProposingRecord, NUMBERS, st.booleans()),
    st.builds(RecoveryRecord, st.booleans()),
    st.builds(Forget, NUMBERS),
)


@pytest.fixture(params=[0, 3600], ids=["thread", "at-once"])
def journal_in(owner: Owner, request: pytest.FixtureRequest) -> Iterator[Callable[..., CompiledJournal]]:
    """Makes journals whose commits a thread writes, or for which any disk is quick. Closes them after the test."""
    made: list[CompiledJournal] = []

    def make(folder: Path, records: tuple[Record, ...] = (), is_synced: bool = True) -> CompiledJournal:
        made.append(CompiledJournal(folder, owner, records, is_synced, request.param, 0.01, ROOM))
        return made[-1]

    yield make
    for journal in made:
        journal.close()


def wait(journal: CompiledJournal, is_reached: Callable[[tuple[int, int, int]], bool]) -> None:
    """Until the news of the journal are such."""
    while not is_reached(journal.writer.news()):
        assert select.select([journal.writer], [], [], 20)[0], "nothing is heard of the journal"


def append(journal: CompiledJournal, records: list[Record]) -> None:
    number, _ = journal.commit(records)
    wait(journal, lambda news: news[0] >= number)


def read(folder: Path, owner: Owner) -> list[Record]:
    journal = FileJournal(folder, owner)
    journal.load()
    return journal.records()


def descriptor_of(path: Path) -> int:
    """The number under which this process has a file open."""
    links = {int(link.name): os.readlink(link) for link in Path("/proc/self/fd").iterdir() if link.is_symlink()}
    return next(number for number, target in links.items() if target == str(path))


def spoil(path: Path, device: str) -> None:
    """Give the file's descriptor to a device: `/dev/full` refuses whatever is written, `/dev/null` to be synced."""
    broken = os.open(device, os.O_WRONLY | os.O_CLOEXEC)
    os.dup2(broken, descriptor_of(path), inheritable=False)
    os.close(broken)


def compare_files(folder: Path, owner: Owner, turns: list[list[Record]], room: int) -> int:
    """Both have the same file and the same records after each turn. Returns how many files they began."""
    (folder / "python").mkdir(exist_ok=True)
    compiled, python = CompiledJournal(folder, owner, (), room=room), FileJournal(folder / "python", owner, room=room)
    memory, numbers = MemoryJournal(), set()
    with pytest.MonkeyPatch.context() as patch, closing(compiled), closing(python):
        patch.setattr(log_file.secrets, "randbits", lambda bits: compiled.writer.extent()[0])
        for records in turns:
            append(compiled, records)
            python.append(records)
            memory.append(records)
            assert compiled.path.read_bytes() == python.path.read_bytes()
            assert compiled.records() == python.records()
            assert set(python.records()) == set(memory.records())
            number, *written = compiled.writer.extent()
            assert written == [python._segments.reached, python._segments.stretches()]
            numbers.add(number)
        assert read(folder, owner) == python.records()
    return len(numbers)


def test_both_write_the_same_file(tmp_path: Path, owner: Owner) -> None:
    @settings(max_examples=30)
    @given(st.lists(st.lists(RECORDS, min_size=1, max_size=10), min_size=1, max_size=12), st.sampled_from([512, ROOM]))
    def compare(turns: list[list[Record]], room: int) -> None:
        assert compare_files(tmp_path, owner, turns, room) == 1

    compare()


def test_both_use_the_same_segments_again(tmp_path: Path, owner: Owner, life: Any) -> None:
    """Large batches, then small ones for so long that the file is given up for a smaller one."""
    turns = [*life(1, range(1, 17), 30_000), *life(2, range(17, 100), 300)]

    assert compare_files(tmp_path, owner, turns, ROOM) == 2


def test_both_begin_a_file_with_the_same_groups(tmp_path: Path, owner: Owner) -> None:
    batches: list[Record] = [BatchRecord(number, bytes([number]) * 32, bytes(600_000)) for number in range(5)]

    assert compare_files(tmp_path, owner, [batches, [Forget(2)], [KeyRecord(1)]], log_file.ROOM_BYTES) == 1


@pytest.mark.parametrize("is_synced", [True, False])
def test_a_power_failure_takes_nothing_that_was_on_disk(
    journal_in: Any, tmp_path: Path, owner: Owner, life: Any, is_synced: bool
) -> None:
    """The file is copied after each commit. Of those that are not known to be on disk, any sectors may be there."""
    journal, memory, random = journal_in(tmp_path, is_synced=is_synced), MemoryJournal(), Random(1)
    copies: list[bytes] = []
    states: list[set[Record]] = []
    for records in life(3, range(1, 25), 2500):
        append(journal, records)
        memory.append(records)
        copies.append(journal.path.read_bytes()[SECTOR:])
        states.append(set(memory.records()))
        number = journal.writer.extent()[0]
        known = max(sector.known for sector in read_sectors(number, copies[-1])[0] if sector)
        possible = [copy.ljust(len(copies[-1]), b"\0") for copy in copies[known - 1 :]]
        left = b"".join(random.choice(possible)[at : at + SECTOR] for at in range(0, len(copies[-1]), SECTOR))

        groups, damage = decode_segments(number, left)

        assert damage is None
        found = MemoryJournal(record for _, group in groups for record in decode_group(group))
        assert set(found.records()) in states[known - 1 :]


def test_a_journal_goes_on_with_what_was_kept(
    journal_in: Any, tmp_path: Path, owner: Owner, turns: list[list[Record]]
) -> None:
    memory = MemoryJournal()
    for records in turns:
        journal = journal_in(tmp_path, tuple(memory.records()))
        append(journal, records)
        memory.append(records)
        journal.close()
        assert read(tmp_path, owner) == memory.records()
    assert [path.name for path in tmp_path.iterdir()] == [VOTES_FILE]


def test_what_gathers_is_written_together(journal_in: Any, tmp_path: Path, owner: Owner) -> None:
    journal = journal_in(tmp_path)
    append(journal, [KeyRecord(1)])
    records = [DecidedRecord(number, A) for number in range(2000)]
    numbers = [journal.commit([record])[0] for record in records]

    wait(journal, lambda news: news[0] == numbers[-1])

    assert numbers == list(range(2, 2002))
    assert read(tmp_path, owner) == [KeyRecord(1), *records]


def test_what_is_no_record_is_refused(journal_in: Any, tmp_path: Path) -> None:
    journal = journal_in(tmp_path)
    for data in (b"", b"\x90", b"\x91\x0c", b"\xc0", b"\x92\x08\xff", b"\x93\x04\x01\xc4\x05short"):
        with pytest.raises(ValueError, match="this is no record"):
            journal.writer.commit([data])


@pytest.mark.parametrize("device", ["/dev/full", "/dev/null"], ids=["write", "sync"])
@pytest.mark.parametrize("is_synced", [True, False])
def test_after_a_refusal_everything_stands_in_a_new_file(
    journal_in: Any, tmp_path: Path, owner: Owner, device: str, is_synced: bool
) -> None:
    """The disk is never asked again to write or sync the same file."""
    journal = journal_in(tmp_path, is_synced=is_synced)
    append(journal, [DecidedRecord(1, A)])
    before = (tmp_path / VOTES_FILE).stat().st_ino
    spoil(tmp_path / VOTES_FILE, device)

    append(journal, [DecidedRecord(2, A)])
    journal.close()

    assert (tmp_path / VOTES_FILE).stat().st_ino != before
    assert read(tmp_path, owner) == [DecidedRecord(1, A), DecidedRecord(2, A)]


@pytest.mark.parametrize("is_synced", [True, False])
def test_a_disk_that_refuses_is_asked_until_it_takes_everything(
    journal_in: Any, tmp_path: Path, owner: Owner, is_synced: bool
) -> None:
    journal = journal_in(tmp_path, is_synced=is_synced)
    append(journal, [DecidedRecord(1, A)])
    obstacle = tmp_path / votes.NEW_FILE
    obstacle.mkdir()
    spoil(tmp_path / VOTES_FILE, "/dev/full")

    numbers = [journal.commit([DecidedRecord(number, A)])[0] for number in (2, 3)]
    wait(journal, lambda news: os.strerror(news[1]) == "Is a directory")
    assert journal.writer.news()[0] == 1
    assert read(tmp_path, owner) == [DecidedRecord(1, A)]

    obstacle.rmdir()
    wait(journal, lambda news: news[:2] == (numbers[-1], 0))
    assert read(tmp_path, owner) == [DecidedRecord(number, A) for number in (1, 2, 3)]


def test_a_journal_that_ends_gives_up_what_the_disk_refuses(journal_in: Any, tmp_path: Path) -> None:
    journal = journal_in(tmp_path)
    (tmp_path / votes.NEW_FILE).mkdir()

    journal.commit([DecidedRecord(1, A)])
    wait(journal, lambda news: news[1] != 0)
    journal.close()

    assert journal.writer.news()[0] == 0


@pytest.mark.parametrize("is_synced", [True, False])
def test_what_names_a_state_waits_for_it_with_all_that_follows(
    journal_in: Any, tmp_path: Path, owner: Owner, is_synced: bool
) -> None:
    journal = journal_in(tmp_path, is_synced=is_synced)
    writer = journal.writer
    writer.announce_state()
    append(journal, [DecidedRecord(1, A)])
    journal.commit([StableRecord(8, A, ())])
    journal.commit([DecidedRecord(9, A)])
    writer.announce_state()  # a later one changes nothing
    assert writer.news() == (1, 0, 0)

    writer.state_written()

    wait(journal, lambda news: news == (3, 0, 8))
    journal.commit([CheckpointRecord(16, A, A, b"")])
    journal.close()
    assert writer.news()[0] == 3
    assert read(tmp_path, owner) == [DecidedRecord(1, A), StableRecord(8, A, ()), DecidedRecord(9, A)]


def test_where_nobody_waits_a_commit_is_finished_at_once(journal_in: Any, tmp_path: Path, owner: Owner) -> None:
    """The system has it. If the file has no room left, the thread makes some: that takes as long as the disk takes."""
    journal = journal_in(tmp_path, is_synced=False)
    append(journal, [KeyRecord(1)])
    for number in range(2, 5):
        assert journal.commit([KeyRecord(number)]) == (number, True)
        assert read(tmp_path, owner) == [KeyRecord(number)]
    append(journal, [BatchRecord(1, A, bytes(2 * ROOM))])
    assert read(tmp_path, owner) == [KeyRecord(4), BatchRecord(1, A, bytes(2 * ROOM))]


def test_a_file_that_rots_is_written_anew(journal_in: Any, tmp_path: Path, owner: Owner) -> None:
    records = [DecidedRecord(number, A) for number in range(1, 30)]
    journal = journal_in(tmp_path)
    journal.path.touch()
    assert journal.look(1024) is None
    for record in records:
        append(journal, [record])
    assert not any(journal.look(1024) for _ in range(40))
    with journal.path.open("r+b") as file:
        file.seek(5000)
        file.write(b"?")

    found = next(damage for _ in range(40) if (damage := journal.look(1024)))

    assert str(found) == f"{journal.path}: sector 9 is rotten"
    append(journal, [DecidedRecord(30, A)])
    assert read(tmp_path, owner) == [*records, DecidedRecord(30, A)]
