"""Files that rot while they are in use: every change is found, and what they hold is written once more."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from quorate.messages.records import DecidedRecord
from quorate.persistence.log_file import VOTES, Owner
from quorate.persistence.patrol import Patrol
from quorate.persistence.sectors import SECTOR, decode_sector, encode_group, group_numbers
from quorate.persistence.state import Leaves, StateLog
from quorate.persistence.votes import FileJournal

ROOM = 4096
PIECE = 8192


def written(folder: Path, owner: Owner, versions: int = 40) -> tuple[StateLog, Leaves]:
    """Segments with garbage in them, the last one open."""
    log = StateLog(folder, owner, segment_bytes=20_000, garbage_bytes=1 << 20, room=ROOM)
    log.load(0)
    draw = random.Random(3)
    leaves: Leaves = {}
    for version in range(1, versions + 1):
        changed = {(draw.randrange(40),): draw.randbytes(900) for _ in range(3)}
        assert log.write(version, changed) == []
        leaves.update(changed)
    return log, leaves


def look_everywhere(log: StateLog) -> list[Path]:
    """The files that a whole round finds damaged."""
    found = []
    rounds = log._patrol.rounds
    while log._patrol.rounds < rounds + 2:
        damage = log.look(PIECE)
        if damage is not None:
            found.append(damage.path)
    return found


def segments(folder: Path) -> list[Path]:
    return sorted(folder.glob("state-*.log"), key=lambda path: int(path.stem.split("-")[1]))


def spoil(path: Path, place: int) -> None:
    with path.open("r+b") as file:
        file.seek(place)
        byte = file.read(1)
        file.seek(place)
        file.write(bytes([byte[0] ^ 4]))


def test_what_is_whole_is_found_whole(tmp_path: Path, owner: Owner) -> None:
    log, _ = written(tmp_path, owner)
    assert len(segments(tmp_path)) > 4
    assert look_everywhere(log) == []
    log.write(41, {(1,): b"later"})
    assert look_everywhere(log) == []
    again = StateLog(tmp_path, owner, room=ROOM)
    again.load(41)
    assert look_everywhere(again) == []


@pytest.mark.parametrize("which", [0, 2, -1])
def test_a_segment_that_rots_goes_and_what_it_held_is_written_once_more(
    tmp_path: Path, owner: Owner, which: int
) -> None:
    log, leaves = written(tmp_path, owner)
    rotten = segments(tmp_path)[which]
    spoil(rotten, 5000)

    assert look_everywhere(log) == [rotten]

    wanted: list[tuple[int, ...]] = []
    for version in range(41, 50):
        wanted = log.write(version, {path: leaves[path] for path in wanted})
        log.stabilise(version)
    assert wanted == []
    assert not rotten.exists()
    assert look_everywhere(log) == []
    assert StateLog(tmp_path, owner, room=ROOM).load(49) == (leaves, None)


def test_a_segment_that_is_gone_or_cut_off_is_found(tmp_path: Path, owner: Owner) -> None:
    log, _ = written(tmp_path, owner)
    first, second, *_ = segments(tmp_path)
    first.unlink()
    second.write_bytes(second.read_bytes()[: second.stat().st_size // 2])
    assert look_everywhere(log) == [first, second]


def test_every_byte_of_a_file_of_votes_is_looked_at(tmp_path: Path, owner: Owner) -> None:
    """Whichever changes, the file is written anew from memory, and holds the votes."""
    records = [DecidedRecord(number, bytes([number]) * 32) for number in range(1, 30)]
    journal = FileJournal(tmp_path, owner, room=ROOM)
    journal.rewrite()
    for record in records:
        journal.append([record])
    place = 0
    while journal._segments is not None and place < journal._segments.reached:
        spoil(journal.path, place)
        found = [journal.look(1024) for _ in range(journal._segments.reached // 1024 + 2)]
        assert [damage.path for damage in found if damage] == [journal.path], place
        again = FileJournal(tmp_path, owner)
        again.load()
        assert again.records() == records
        journal.append([records[-1]])
        place += 97
    assert place > 2000


def test_a_sector_that_is_blank_again_is_found(tmp_path: Path, owner: Owner) -> None:
    journal = FileJournal(tmp_path, owner, room=ROOM)
    journal.rewrite()
    for number in range(1, 9):
        journal.append([DecidedRecord(number, bytes(32))])
    with journal.path.open("r+b") as file:
        file.seek(1024)
        file.write(bytes(512))
    found = [str(damage) for _ in range(9) if (damage := journal.look(1024))]
    assert found == [f"{journal.path}: sector 2 is blank"]


def test_a_write_that_left_a_stale_sector_is_found(tmp_path: Path, owner: Owner) -> None:
    journal = FileJournal(tmp_path, owner, room=ROOM)
    for number in range(100):
        journal.append([DecidedRecord(1, bytes([number]) * 32)])
    assert not any(journal.look(PIECE) for _ in range(20))
    before = journal.path.read_bytes()
    journal.append([DecidedRecord(2, bytes(32))])
    assert journal.path.stat().st_size == len(before)
    journal.path.write_bytes(before)

    (found,) = [damage for _ in range(20) if (damage := journal.look(PIECE))]

    assert found.what.endswith("is stale")
    again = FileJournal(tmp_path, owner)
    again.load()
    assert again.records() == [DecidedRecord(1, bytes([99]) * 32), DecidedRecord(2, bytes(32))]


def test_a_sector_that_is_being_overwritten_is_not_rotten(tmp_path: Path, owner: Owner) -> None:
    journal = FileJournal(tmp_path, owner, room=ROOM)
    for number in range(1, 9):
        journal.append([DecidedRecord(number, bytes(32))])
    files = {journal.path: 4096}
    spoil(journal.path, 1100)

    assert str(Patrol(VOTES, settle=lambda: None).look(files, PIECE)).endswith("sector 2 is rotten")
    assert Patrol(VOTES, settle=lambda: spoil(journal.path, 1100)).look(files, PIECE) is None


def test_group_numbers_agree_with_decoded_sectors() -> None:
    good = encode_group(7, 2**40, 1, b"vote")
    flipped = [good[:at] + bytes([good[at] ^ 1]) + good[at + 1 :] for at in range(SECTOR)]
    sectors = [good, bytes(SECTOR), encode_group(8, 3, 1, b"other file"), *flipped, good, good[:100]]
    decoded = [decode_sector(7, raw, SECTOR) for raw in sectors]
    assert group_numbers(7, b"".join(sectors), SECTOR) == [one and one.group for one in decoded]
