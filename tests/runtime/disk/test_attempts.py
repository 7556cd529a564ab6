"""GUARD-4: what outlives a process that died of a batch."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.errors import ConfigurationError
from quorate.runtime.disk import skipped
from quorate.runtime.disk.attempts import CRASH_BACKOFF_BATCHES, DEATHS_MAX, FILE, Executing, note_operation, read_notes
from quorate.runtime.disk.skipped import Batch, read_skipped, write_skipped

HERE, ELSEWHERE = "aa" * 16, "bb" * 16
DIGEST, OTHER = b"d" * 32, b"o" * 32
CLIENT = b"c" * 32


def die(folder: Path, number: int, digest: bytes = DIGEST, operation: bytes = b"loop") -> Executing:
    """A life that ends in the middle of a batch."""
    life = Executing(folder, HERE)
    life.begin(number, digest)
    note_operation(life.words, CLIENT, operation)
    return life


def test_a_batch_is_not_executed_again_after_so_many_deaths(tmp_path: Path) -> None:
    for deaths in range(DEATHS_MAX):
        life = Executing(tmp_path, HERE)
        assert life.objection(7, DIGEST) is None, deaths
        die(tmp_path, 7)

    life = Executing(tmp_path, HERE)
    objection = life.objection(7, DIGEST)
    assert objection is not None
    assert f"died {DEATHS_MAX} times" in objection
    assert "b'loop' (4 bytes) of client 63636363" in objection
    assert "quorate skip DIR 7" in objection
    assert life.objection(7, OTHER) is None
    assert life.objection(8, DIGEST) is None


@pytest.mark.parametrize("was_executed", [False, True])
def test_a_restart_after_a_refusal_tries_the_batch_once_more(tmp_path: Path, was_executed: bool) -> None:
    if was_executed:
        die(tmp_path, 7).end(is_executed=True)
    for _ in range(DEATHS_MAX):
        die(tmp_path, 7)
    for _ in range(2):
        objection = Executing(tmp_path, HERE).objection(7, DIGEST)
        assert "restart" in objection
        assert ("quorate skip" in objection) != was_executed, "`skip` would refuse"
        assert die(tmp_path, 7).objection(7, DIGEST) is None


def test_who_got_past_the_batch_starts_from_nothing(tmp_path: Path) -> None:
    die(tmp_path, 7)
    die(tmp_path, 7)
    life = die(tmp_path, 7)
    life.end(is_executed=True)
    life = Executing(tmp_path, HERE)

    assert life.objection(7, DIGEST) is None
    assert read_notes(tmp_path, HERE).done == 7
    assert read_notes(tmp_path, HERE).suspect is None


def test_deaths_in_different_batches_are_accidents(tmp_path: Path) -> None:
    for number in range(1, 3 * DEATHS_MAX):
        die(tmp_path, number)
    suspect = read_notes(tmp_path, HERE).suspect
    assert suspect is not None
    assert suspect.deaths <= 1


def test_after_a_death_nothing_is_executed_before_it_is_decided(tmp_path: Path) -> None:
    """A view change may give the poison operation another number, or its batch another digest."""
    assert not Executing(tmp_path, HERE).is_backing_off(7)
    die(tmp_path, 7)
    life = Executing(tmp_path, HERE)

    assert life.is_backing_off(7)
    assert life.is_backing_off(8)
    assert not life.is_backing_off(7 + CRASH_BACKOFF_BATCHES)


def test_a_batch_that_is_skipped_while_the_replica_runs_has_no_objection_any_more(tmp_path: Path) -> None:
    for _ in range(DEATHS_MAX):
        die(tmp_path, 7)
    life = Executing(tmp_path, HERE)
    assert life.objection(7, DIGEST)
    assert not life.is_skipped(7, DIGEST)
    write_skipped(tmp_path, HERE, {Batch(7, DIGEST): True})

    assert life.objection(7, DIGEST) is None
    assert life.is_skipped(7, DIGEST)
    assert not life.is_skipped(7, OTHER)
    assert Executing(tmp_path, HERE).is_skipped(7, DIGEST)


def test_a_batch_that_the_service_cannot_execute_is_known(tmp_path: Path) -> None:
    life = die(tmp_path, 7, operation=b"x" * 1000)
    life.end(is_executed=False)
    suspect = read_notes(tmp_path, HERE).suspect

    assert suspect is not None
    assert (suspect.batch, suspect.deaths, suspect.is_present) == (Batch(7, DIGEST), 0, False)
    assert suspect.describe().endswith("(1000 bytes) of client 63636363")


def test_another_incarnation_knows_nothing_of_it(tmp_path: Path) -> None:
    for _ in range(DEATHS_MAX):
        die(tmp_path, 7)
    write_skipped(tmp_path, HERE, {Batch(7, DIGEST): True})
    life = Executing(tmp_path, ELSEWHERE)

    assert life.objection(7, DIGEST) is None
    assert not life.is_skipped(7, DIGEST)
    assert read_notes(tmp_path, HERE).suspect is None


@pytest.mark.parametrize("content", [b"", b"QUOREXE1", b"\xff" * 5000])
def test_a_damaged_note_counts_as_none(tmp_path: Path, content: bytes) -> None:
    (tmp_path / FILE).write_bytes(content)
    assert read_notes(tmp_path, HERE).suspect is None
    assert Executing(tmp_path, HERE).objection(7, DIGEST) is None


def test_a_list_of_skipped_batches_that_is_damaged_is_refused(tmp_path: Path) -> None:
    (tmp_path / skipped.FILE).write_text("7\n")
    with pytest.raises(ConfigurationError, match="line 1, names no batch; `quorate skip` writes this file"):
        read_skipped(tmp_path, HERE)


def test_the_native_core_learns_of_a_skip_although_this_replica_has_not_begun_the_batch(tmp_path: Path) -> None:
    life = Executing(tmp_path, HERE)
    assert life.quiet_file is not None
    write_skipped(tmp_path, HERE, {Batch(7, DIGEST): True})
    assert life.quiet_file is None
