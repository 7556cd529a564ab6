"""What a replica remembers of stuck operations across deaths and reboots."""

import pytest

from quorate.config import Settings
from quorate.errors import ConfigurationError
from quorate.host import system
from quorate.messages.skips import Stance, StuckRecord
from quorate.runtime.disk.attempts import FILE, Executing, read_notes
from support.core.group import Group

HERE, DIGEST = "22" * 16, b"d" * 32


@pytest.mark.parametrize(("boots", "is_stuck"), [("aa", False), ("aaa", True), ("aab", False), ("abbb", False)])
def test_stuck_2_two_deaths_count_unless_the_batch_was_logged_before_a_reboot(tmp_path, monkeypatch, boots, is_stuck):
    core = Group(settings=Settings(call_cpu_ms=100)).core(0)
    for boot in boots:
        monkeypatch.setattr(system, "boot_id", (boot * 16).encode)
        life = core.guard.attempts = Executing(tmp_path, HERE)
        life.resume(core)
        life.begin(7, DIGEST)
        life.position[0], core.reads.promised = 3, 7
    assert [record.operation for record in life.stuck] == [(7, DIGEST, 3)] * is_stuck


def test_stuck_2_replaced_batches_are_forgotten_but_a_reboot_is_not(tmp_path):
    core, life = Group().core(0), Executing(tmp_path, HERE)
    core.reads.promised = 5
    life.resume(core)
    life.begin(7, DIGEST)
    life.end(True)
    life.forget_from(4)
    assert (life.is_replay(5), life.is_replay(6), read_notes(tmp_path, HERE).done) == (True, False, 3)


def test_a_record_blocks_its_batch_then_skips_the_operation_until_it_is_removed(tmp_path):
    def after_restart(*records):
        assert Executing(tmp_path, HERE).keep_stuck(records)
        life = Executing(tmp_path, HERE)
        return life.objection(7, DIGEST) is not None, life.is_skipped(7, DIGEST), life.quiet_file is None

    record = StuckRecord(7, DIGEST, 3, "it ran out of memory", Stance.DROP)
    assert after_restart(record) == (True, False, True)
    assert after_restart(record._replace(certificate=(b"vote",))) == (False, (3,), True)
    assert after_restart() == (False, False, False)


def test_damaged_votes_are_not_taken_for_none(tmp_path):
    (tmp_path / "stuck").write_bytes(b"\xff")
    with pytest.raises(ConfigurationError, match="quorate recover"):
        Executing(tmp_path, HERE)


def test_the_shorter_file_of_release_0_4_keeps_its_contents(tmp_path):
    life = Executing(tmp_path, HERE)
    life.begin(7, DIGEST)
    life.end(True)
    (tmp_path / FILE).write_bytes((tmp_path / FILE).read_bytes()[:664])
    assert read_notes(tmp_path, HERE).done == 7
    assert Executing(tmp_path, HERE).is_replay(7)
