"""Exit code 0 of `backup` means that the folder restores up to now. All commands judge the folder alike."""

import errno
import os
import shutil
from pathlib import Path

import pytest

from quorate.backup.history import archive
from quorate.backup.rotation import files_in
from quorate.cli.doctor import _try_backup
from quorate.core.approvals import Approvals
from quorate.core.tables import decode_snapshot
from quorate.folders.folder import load_client, load_replica
from quorate.messages.access import AddClient, Grant, PermitAction, PermitVersion
from quorate.messages.records import CheckpointRecord
from quorate.runtime.disk.durability import find


def cut(path):
    os.truncate(path, path.stat().st_size - 20)


def flip(path):
    data, made = bytearray(path.read_bytes()), path.stat().st_mtime_ns
    data[-40] ^= 1
    path.write_bytes(data)
    os.utime(path, ns=(made + 1, made + 1))  # the file system's clock may not have moved yet


def decay(path):
    made = path.stat().st_mtime_ns
    flip(path)
    os.utime(path, ns=(made, made))


def doctor_says(shop):
    return max(finding.urgency for finding in _try_backup(shop.folder, shop.keys).findings)


@pytest.mark.parametrize("damage", [Path.unlink, cut, flip, decay])
@pytest.mark.parametrize("index", [0, 1])
def test_a_folder_that_cannot_be_restored_gets_a_full_backup(shop, damage, index):
    for _ in range(2):
        shop.send(b"add 1")
        shop.back_up()
    assert doctor_says(shop) == "note"
    damage(files_in(shop.folder)[index])
    assert doctor_says(shop) == "soon"
    assert shop.back_up(code=8)["file"].endswith(".backup")
    shop.send(b"add 1")
    assert shop.back_up()["file"].endswith(".increment")
    assert (doctor_says(shop), shop.restored_total("past")) == ("note", 3)
    assert "newest batch can be restored" in shop.run("verify", code=1).stderr


@pytest.mark.parametrize("index", [0, 1])
def test_a_run_finds_decay_by_itself(shop, index):
    shop.send(b"add 1")
    shop.back_up("--keep", "1")  # no later change makes a run read this leaf
    shop.back_up()
    decay(damaged := files_in(shop.folder)[index])
    assert damaged.name in shop.back_up(code=8)["gap"]
    assert shop.restored_total("past") == 1


def test_an_older_backup_that_has_decayed_does_not_count_as_kept(shop):
    first = files_in(shop.folder)[0]
    second, _ = (Path(shop.back_up("--keep", "3")["file"]) for _ in range(2))
    decay(second)
    shop.back_up("--keep", "3")
    assert first.exists()


def test_a_damaged_full_backup_is_a_gap_although_the_increments_lead_past_it(shop):
    shop.send(b"add 1")
    cut(Path(shop.back_up("--keep", "5")["file"]))
    shop.back_up(code=8)
    assert shop.restored_total("past") == 1


def test_no_verdict_is_trusted_for_a_file_that_cannot_be_opened(shop, monkeypatch):
    (full,), open_path = files_in(shop.folder), Path.open

    def open_unless_full(path, *arguments, **options):  # root, who may run this test, can open anything
        if path == full:
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        return open_path(path, *arguments, **options)

    monkeypatch.setattr(Path, "open", open_unless_full)
    assert "Permission denied" in shop.back_up(code=8)["gap"]


def test_a_run_verifies_only_new_and_changed_files(shop, monkeypatch):
    for _ in range(3):
        shop.back_up()
    read, read_part = [], archive.read_part
    monkeypatch.setattr(archive, "read_part", lambda path, *more: read.append(path) or read_part(path, *more))
    assert [Path(shop.back_up()["file"])] == read
    (record,) = shop.folder.glob(".*.verified")
    cut(record)
    read.clear()
    shop.back_up()
    assert read == files_in(shop.folder)


def test_a_damaged_backup_does_not_count_as_kept(shop):
    first = files_in(shop.folder)[0]
    cut(Path(shop.back_up("--keep", "2")["file"]))
    assert shop.back_up("--keep", "2", code=8)["removed"] == []
    assert first.exists()


def test_files_of_another_cluster_are_a_note(shop):
    shop.send(b"add 1")
    shop.back_up()
    others = [Path(shutil.copy(path, path.with_name(f"0badc0de{path.name[8:]}"))) for path in files_in(shop.folder)]
    shop.back_up("--keep", "1")
    assert all(path.exists() for path in others)
    assert "note: 2 files of another," in shop.run("verify").stdout
    assert "note: 2 files of another," in shop.run("history").stderr
    assert (doctor_says(shop), shop.restored_total("past")) == ("note", 1)


def test_no_permit_comes_back_with_a_restore(shop, tmp_path):
    shop.run("restore", tmp_path / "live", "--yes")  # its client is unknown to the backup, so it is let in
    shop.administer(PermitAction(client := shop.group.clients[1].client_id, "FLUSHALL"))
    shop.administer(PermitVersion("0123456789abcdef"))
    shop.administer(
        AddClient(Grant(load_client(tmp_path / "live/client")[0].public_key, "live", is_administrator=True))
    )
    shop.back_up()
    shop.run("restore", tmp_path / "live", "--replace", "--yes")
    found = find(load_replica(tmp_path / "live/replica-0"))
    found.keeper.close()
    (checkpoint,) = (record for record in found.records if isinstance(record, CheckpointRecord))
    approvals = Approvals()
    approvals.restore(decode_snapshot(checkpoint.tables).approvals)
    assert shop.group.core(0).tables.approvals.has_permit(client, "FLUSHALL", 0)
    assert (approvals.has_permit(client, "FLUSHALL", 0), approvals.policy.version) == (False, "")
