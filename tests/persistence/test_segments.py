"""Segments that are used again: each byte is written once, no power failure costs what was on disk, a stale sector is
never taken for a new one, and damage is never taken for a torn end."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from random import Random
from typing import Any

import pytest

from quorate.lab.sim.vote_file import MemoryMedium
from quorate.messages.records import BatchRecord, KeyRecord, Record, ViewRecord
from quorate.persistence.log_file import Owner
from quorate.persistence.memory import MemoryJournal
from quorate.persistence.placed_records import PlacedRecords, decode_group
from quorate.persistence.sectors import SECTOR, read_sectors
from quorate.persistence.segments import decode_segments
from quorate.persistence.votes import FileJournal

SEGMENT = 4 * SECTOR


class Log:
    """A file of votes on a platter, and what it has to hold after each commit."""

    def __init__(self, records: Iterable[Record] = (), segment_bytes: int = SEGMENT) -> None:
        self.platter, self.kept = MemoryMedium(), PlacedRecords(records)
        self.segments = self.kept.begin_file(self.platter, segment_bytes)
        self.memory = MemoryJournal(self.kept.records())
        self.possible = [set(self.memory.records())]
        """From the last sync on."""
        self.commits: list[int] = []
        """How many bytes each wrote."""

    def commit(self, records: list[Record]) -> None:
        before = len(self.platter.unsynced)
        self.kept.commit(records, self.segments)
        self.commits.append(SECTOR * (len(self.platter.unsynced) - before))
        self.memory.append(records)
        self.possible.append(set(self.memory.records()))

    def sync(self) -> None:
        self.segments.sync()
        del self.possible[:-1]

    def commit_all(self, turns: Iterable[list[Record]]) -> Log:
        for records in turns:
            self.commit(records)
            self.sync()
        return self


def read(data: bytes | bytearray) -> set[Record] | None:
    """None: the file is damaged."""
    groups, damage = decode_segments(MemoryMedium.number, bytes(data[SECTOR:]))
    records = MemoryJournal(record for _, group in groups for record in decode_group(group)).records()
    return None if damage else set(records)


def changed(data: bytes | bytearray, sectors: Iterable[tuple[int, bytes]]) -> bytearray:
    copy = bytearray(data)
    for offset, sector in sectors:
        copy[offset : offset + len(sector)] = sector
    return copy


@pytest.mark.parametrize("syncs", [1.0, 0.5, 0.1], ids=["sync", "often", "seldom"])
def test_no_power_failure_costs_what_was_on_disk(life: Any, syncs: float) -> None:
    """After every commit: any sectors that were not synced are there. Now and then the replica goes on from them."""
    random, log, overwritten = Random(5), Log(), 0
    for records in life(1, range(1, 120), 2000):
        log.commit(records)
        data, unsynced = log.platter.data, log.platter.unsynced
        overwritten += any(data[unsynced[-1][0] :][:SECTOR])
        for share in (0.1, 0.5, 0.9):
            found = read(changed(data, [sector for sector in unsynced if random.random() < share]))
            assert found in log.possible
        assert read(changed(data, unsynced)) == log.possible[-1]
        if random.random() < 0.01:
            log = Log(found)
        elif random.random() < syncs:
            log.sync()
    assert overwritten > 50


def test_a_group_over_stale_ones_counts_only_if_all_its_sectors_are_there() -> None:
    """The stale groups have the same size and the same key, so only their numbers tell them apart."""
    log = Log().commit_all([BatchRecord(1, bytes(32), bytes([number]) * 2500)] for number in range(40))
    size = len(log.platter.data)
    log.commit([BatchRecord(1, bytes(32), b"n" * 2500)])
    unsynced = log.platter.unsynced
    assert (len(log.platter.data), len(unsynced)) == (size, 6)

    for there in range(2**6):
        found = read(changed(log.platter.data, [one for index, one in enumerate(unsynced) if there >> index & 1]))
        assert found == log.possible[there == 2**6 - 1]


def test_a_write_that_was_lost_is_found_out_or_was_not_needed(life: Any) -> None:
    """What stood there before is whole, and in its place. Only the last commit has no later one that knows of it."""
    log, undo = Log(), []
    for records in life(2, range(1, 31), 2000):
        log.commit(records)
        undo.append([(offset, bytes(log.platter.data[offset:][:SECTOR])) for offset, _ in log.platter.unsynced])
        log.sync()
    data = log.platter.data
    needed = len(decode_segments(MemoryMedium.number, bytes(data[SECTOR:])).groups)
    assert needed > 3
    assert all(any(sector) for group in undo[-needed:] for _, sector in group)

    for group in undo[-needed:-1]:
        for lost in (group, *([sector] for sector in group)):
            assert read(changed(data, lost)) is None
    in_use = {offset for group in undo[-needed:] for offset, _ in group}
    for sector in (one for group in undo[:-needed] for one in group if one[0] not in in_use and any(one[1])):
        assert read(changed(data, [sector])) == log.possible[-1]


def test_damage_anywhere_in_a_file_that_was_used_again_is_found_out(life: Any) -> None:
    log = Log().commit_all(life(3, range(1, 31), 2000))
    data = log.platter.data
    assert sum(log.commits) > 3 * len(data)

    for offset in range(SECTOR, len(data), SECTOR):
        assert read(changed(data, [(offset + 77, bytes([data[offset + 77] ^ 1]))])) is None
        assert read(data[:offset]) is None
    for offset in range(SECTOR, len(data) - 5 * SECTOR, SECTOR):
        for count in (1, 3):
            assert read(changed(data, [(offset, bytes(count * SECTOR))])) is None


def test_what_a_file_begins_with_is_never_a_torn_end() -> None:
    """It was on disk before the file got its name, and the votes in it have left long ago."""
    log = Log([BatchRecord(1, bytes([number]) * 32, bytes(1 << 20)) for number in range(2)], 1 << 20)
    data = log.platter.data
    sectors, _ = read_sectors(MemoryMedium.number, bytes(data[SECTOR:]))
    second = SECTOR * next(place for place, sector in enumerate(sectors, 1) if sector and sector.group == 2)

    for offset in (SECTOR, second, len(data) - 2 * SECTOR):
        assert read(data[:offset].ljust(len(data), b"\0")) is None


def test_each_byte_is_written_once_and_no_commit_writes_more_than_its_own(life: Any) -> None:
    turns = list(life(4, range(1, 200), 60_000, interval=16))
    log = Log(segment_bytes=1 << 16).commit_all(turns)
    own = [sum(len(record.batch) for record in records if isinstance(record, BatchRecord)) for records in turns]

    assert sum(log.commits) < 1.1 * sum(own)
    assert all(written <= 1.07 * size + 3 * SECTOR for written, size in zip(log.commits, own, strict=True))
    assert len(log.platter.data) < 2 * 16 * 60_000
    assert read(log.platter.data) == log.possible[-1]


def test_without_checkpoints_the_file_stays_within_a_multiple_of_what_is_kept() -> None:
    """View changes that go on and on replace one record, and the whole window stays."""
    window: list[Record] = [BatchRecord(number, bytes([number]) * 32, bytes(1000)) for number in range(30)]
    log = Log(window).commit_all([ViewRecord(view, True, bytes(900))] for view in range(1000))

    assert len(log.platter.data) < 6 * 30 * 1000
    assert max(log.commits) < 3 * SEGMENT
    assert read(log.platter.data) == log.possible[-1]


def test_a_file_is_given_up_only_when_the_load_that_made_it_large_has_passed(
    tmp_path: Path, owner: Owner, life: Any
) -> None:
    journal, memory = FileJournal(tmp_path, owner, is_synced=False, room=4096), MemoryJournal()
    journal.append([KeyRecord(0)])

    def numbers_during(turns: Iterable[list[Record]]) -> set[bytes]:
        numbers = set()
        for records in turns:
            journal.append(records)
            journal.sync()
            memory.append(records)
            numbers.add(journal.path.read_bytes()[96:100])
        return numbers

    assert len(numbers_during(life(1, range(1, 80), 30_000))) == 1
    large = journal.path.stat().st_size
    assert len(numbers_during(life(2, range(80, 180), 100))) == 2
    assert journal.path.stat().st_size < large / 4
    again = FileJournal(tmp_path, owner)
    again.load()
    assert set(again.records()) == set(memory.records())
