"""Backing up from the folders of stopped replicas, which stay as they are."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from fuzz.backups import with_checksums
from quorate.auth.keys import KeyPair
from quorate.backup.live import Progress, Result
from quorate.backup.offline import back_up_folders, is_replicas_folder
from quorate.backup.restore import Choices, Restorer
from quorate.backup.supplement import Supplement, Tail
from quorate.backup.verification import Summary, anchor_of, open_backup, verify
from quorate.cli.backup import backup
from quorate.errors import BackupRefused, ConfigurationError
from quorate.folders.folder import ClusterFolder, load_client, load_cluster, load_replica
from quorate.messages.records import StableRecord
from quorate.messages.skips import StuckRecord
from quorate.persistence.votes import FileJournal
from quorate.runtime.disk.durability import owner_of, storage_of
from quorate.runtime.disk.stuck_file import write_stuck
from quorate.runtime.lifetime import AlreadyRunning, forget_start, hold_folder, mark_started
from support.backups import NUMBER, Made, certificate_of, make_backup, make_cluster


def no_passphrase(path: Path) -> str:
    raise AssertionError(f"{path} is not encrypted")


def back_up(folder: Path, file: Path) -> Result:
    steps: list[Progress] = []
    with file.open("w+b") as out:
        return back_up_folders([folder], out, steps.append, no_passphrase)


def summary_of(file: Path, cluster: ClusterFolder) -> Summary:
    with open_backup(file) as reader:
        return verify(reader, anchor_of(reader, cluster.path, None), lambda path, leaf: None, lambda position: None)


@pytest.fixture
def stopped(tmp_path: Path) -> ClusterFolder:
    """A cluster whose replicas have kept a checkpoint: it was restored, which is the quickest way to one."""
    cluster = make_cluster(tmp_path / "stopped")
    (tmp_path / "first").write_bytes(make_backup(cluster).data)
    with open_backup(tmp_path / "first") as reader:
        anchor = anchor_of(reader, cluster.path, None)
        Restorer(reader, anchor, lambda position: None, no_passphrase).into_cluster(cluster.path, False)
    cluster = load_cluster(cluster.path)
    for folder in cluster.replicas():
        mark_started(folder, cluster.configuration.incarnation)
    return cluster


def contents(folder: Path) -> dict[str, bytes]:
    return {str(path): path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.name != "lock"}


def journal_of(folder: Path) -> FileJournal:
    replica = load_replica(folder)
    return FileJournal(storage_of(replica), owner_of(replica))


def test_what_it_kept_is_backed_up(stopped: ClusterFolder, tmp_path: Path) -> None:
    assert is_replicas_folder(stopped.replica(1))
    assert not is_replicas_folder(stopped.path)
    before = contents(stopped.replica(1))
    result = back_up(stopped.replica(1), tmp_path / "file")
    assert contents(stopped.replica(1)) == before
    assert (result.target.sequence_number, result.signers, result.liars) == (NUMBER, [0, 1, 2, 3], [])
    leaves: dict[tuple[int, ...], bytes] = {}
    with open_backup(tmp_path / "file") as reader:
        summary = verify(reader, anchor_of(reader, stopped.path, None), leaves.__setitem__, lambda position: None)
    assert (summary.sequence_number, summary.leaves) == (NUMBER, 1)


def test_a_call_that_awaits_the_vote_is_named(stopped, tmp_path):
    write_stuck(stopped.replica(1), stopped.configuration.incarnation, (StuckRecord(NUMBER + 1, bytes(32), 0, "slow"),))
    assert any(f"--skip {NUMBER + 1}" in remark for remark in back_up(stopped.replica(1), tmp_path / "file").remarks)


def test_a_replica_that_runs_is_left_alone(stopped: ClusterFolder, tmp_path: Path) -> None:
    with hold_folder(stopped.replica(0)), pytest.raises(AlreadyRunning):
        back_up(stopped.replica(0), tmp_path / "file")


def test_one_that_has_kept_nothing_is_told(tmp_path: Path) -> None:
    cluster = make_cluster(tmp_path / "fresh")
    with pytest.raises(ConfigurationError, match="has kept nothing"):
        back_up(cluster.replica(0), tmp_path / "file")
    assert not (cluster.replica(0) / "storage").exists()


def test_a_damaged_state_is_taken_from_another_folder(stopped: ClusterFolder, tmp_path: Path) -> None:
    (storage_of(load_replica(stopped.replica(0))) / "state-1.log").unlink()
    with (tmp_path / "file").open("w+b") as out:
        result = back_up_folders(stopped.replicas()[:2], out, lambda step: None, no_passphrase)
    assert result.remarks == (f"{stopped.replica(0)}: its state is not the one that was signed",)
    summary = summary_of(tmp_path / "file", stopped)
    assert (summary.leaves, summary.may_be_missing) == (1, None)


def test_folders_of_two_clusters_are_refused(stopped: ClusterFolder, tmp_path: Path) -> None:
    folders = [stopped.replica(0), make_cluster(tmp_path / "other").replica(1)]
    with (tmp_path / "file").open("w+b") as out, pytest.raises(ConfigurationError, match="not of the same cluster"):
        back_up_folders(folders, out, lambda step: None, no_passphrase)


def test_no_byte_can_be_changed_without_the_keys_of_the_folders(stopped: ClusterFolder, tmp_path: Path) -> None:
    """Not even with checksums that fit: the settings and the supplement are signed."""
    file = tmp_path / "file"
    back_up(stopped.replica(1), file)
    content = file.read_bytes()
    for old, new in (
        (b'"sessions_per_client":64', b'"sessions_per_client":63'),
        (b"highest\xcc\x80", b"highest\xcc\x81"),
    ):
        assert old in content
        file.write_bytes(with_checksums(content.replace(old, new)))
        with pytest.raises(BackupRefused, match="not what its makers signed"):
            summary_of(file, stopped)


@pytest.mark.parametrize("has_tail", [False, True])
def test_each_supplement_needs_its_own_kind_of_maker(cluster: ClusterFolder, tmp_path: Path, has_tail: bool) -> None:
    """Replicas vouch for batches, and an administrator for what it adds to a certified checkpoint."""
    file = tmp_path / "file"
    supplement = Supplement(Tail((), (0,), 0) if has_tail else None, authorities="some")
    administrator, replica = load_client(cluster.path)[0], load_replica(cluster.replica(0)).key_pair
    right, wrong = (replica, administrator) if has_tail else (administrator, replica)
    file.write_bytes(make_backup(cluster, beside=(supplement, [right])).data)
    assert summary_of(file, cluster).is_certified
    for makers in ([], [wrong], [right, KeyPair(bytes(32))]):
        file.write_bytes(make_backup(cluster, beside=(supplement, makers)).data)
        with pytest.raises(BackupRefused, match="not what its makers signed"):
            summary_of(file, cluster)


@pytest.mark.parametrize("name", ["votes.log", "state-1.log"])
def test_damage_is_found_and_changes_nothing(stopped: ClusterFolder, tmp_path: Path, name: str) -> None:
    """Of the state: it is not the one that was signed."""
    path = storage_of(load_replica(stopped.replica(2))) / name
    data = bytearray(path.read_bytes())
    at = data.index(b"total") if name == "state-1.log" else 600
    data[at] ^= 0xFF
    path.write_bytes(data)
    before = contents(stopped.replica(2))
    with pytest.raises(BackupRefused, match="take another replica's folder"):
        back_up(stopped.replica(2), tmp_path / "file")
    assert contents(stopped.replica(2)) == before


def test_a_laggards_certificate_says_nothing_of_its_checkpoint(stopped: ClusterFolder, tmp_path: Path) -> None:
    """CP-5: it is stable as a quorum has passed it; the signatures are under later ones."""
    journal = journal_of(stopped.replica(3))
    journal.load()
    (stable,) = [record for record in journal.records() if isinstance(record, StableRecord)]
    later = Made(stopped, *make_backup(stopped)[1:]).target._replace(sequence_number=2 * NUMBER)
    frames = (*stable.certificate[3:], *certificate_of(stopped, later, (0, 1, 2)))
    journal.append([StableRecord(stable.sequence_number, stable.digest, frames)])
    journal.close()
    file = tmp_path / "file"
    back_up(stopped.replica(3), file)
    summary = summary_of(file, stopped)
    assert (summary.signers, summary.is_certified) == ([3], False)
    with open_backup(file) as reader, pytest.raises(BackupRefused, match="nothing of it is certified"):
        Restorer(reader, anchor_of(reader, stopped.path, None), print, no_passphrase, Choices(True)).state()


def test_a_folder_from_which_no_replica_ran_does_not_count(stopped: ClusterFolder, tmp_path: Path) -> None:
    """Its copy may have run on another machine."""
    file = tmp_path / "file"
    for folder in stopped.replicas()[1:]:
        forget_start(folder)
    with file.open("w+b") as out:
        remarks = back_up_folders(stopped.replicas(), out, lambda step: None, no_passphrase).remarks
    assert ["no replica has run from it" in remark for remark in remarks] == [True] * 3
    assert "this backup has 1" in (summary_of(file, stopped).may_be_missing or "")

    mark_started(stopped.replica(0), "0" * 32)  # as after a copy over the folder of the incarnation before
    with open_backup(file) as reader, pytest.raises(ConfigurationError, match="back up the copies that ran"):
        Restorer(reader, anchor_of(reader, stopped.path, None), print, no_passphrase).into_cluster(stopped.path, False)
    with file.open("w+b") as out, pytest.raises(ConfigurationError, match="from the replicas' machines"):
        back_up_folders(stopped.replicas(), out, lambda step: None, no_passphrase)


@pytest.mark.parametrize("name", ["cluster.toml", "replica.toml", "private.key", "votes.log", "*"])
@pytest.mark.parametrize("trouble", ["gone", "broken", "foreign"])
def test_a_damaged_folder_is_passed_over(stopped: ClusterFolder, tmp_path: Path, name: str, trouble: str) -> None:
    """Also the first one that is named."""
    first = stopped.replica(0)
    others = make_cluster(tmp_path / "other").replica(1) if name == "cluster.toml" else stopped.replica(1)
    for path in [path for path in first.rglob(name) if path.is_file()]:
        if trouble == "gone":
            path.unlink()
        elif trouble == "broken" or name == "*":
            path.write_text("[[")
        else:
            shutil.copy(others / path.relative_to(first), path)
    done = CliRunner().invoke(backup, [*map(str, stopped.replicas()), str(tmp_path / "file"), "--json"])
    assert done.exit_code == 0, done.exception
    made = json.loads(done.stdout)
    assert (made["uncertified"]["witnesses"], made["may_be_missing"]) == ([1, 2, 3], None)
    assert [str(first) in remark for remark in made["remarks"]] == [True]
