"""Which backups a folder keeps."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.backup.rotation import EXTRA, files_in, remove_expired, rotating, unscheduled
from quorate.cli.main import cli
from quorate.errors import ConfigurationError
from quorate.folders.member_folders import save_configuration
from support.deadlines import scaled

CLUSTER = "a" * 32


def add(folder, keep, cluster=CLUSTER, unusable=()):
    with rotating(folder, cluster) as path:
        path.touch(exist_ok=False)
        remove_expired(files := files_in(folder, cluster), set(files) - set(unusable), keep)
    return path


@pytest.mark.parametrize("keep", [1, 3])
def test_the_last_are_kept_whatever_the_clock_said(tmp_path, keep):
    (tmp_path / "aaaaaaaa-999997-29990101T000000Z.backup").touch()
    made = [add(tmp_path, keep) for _ in range(4)]
    assert set(tmp_path.iterdir()) == set(made[-keep:])


def test_other_files_stay_and_the_remains_of_a_killed_run_go(tmp_path):
    first, others = add(tmp_path, 1), add(tmp_path, 1, "b" * 32)
    renamed = first.rename(f"{first}.kept")
    (tmp_path / f".{first.name}-0123abcd").touch()
    assert {add(tmp_path, 1), others, renamed} == set(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("day", "period", "is_extra"), [(10, None, True), (11, None, False), (10, 3600, False), (1, None, False)]
)
def test_regular_backups_continue_during_gaps(tmp_path, day, period, is_extra):
    (tmp_path / "aaaaaaaa-000001-20300110T030000Z.backup").touch()
    (tmp_path / f"aaaaaaaa-000002-203001{day:02}T035500Z.extra.backup").touch()
    path = unscheduled(tmp_path / f"aaaaaaaa-000003-203001{day:02}T040000Z.backup", period, EXTRA)
    assert path.name.endswith(".extra.backup") == is_extra


def test_a_client_can_save_a_new_configuration_in_the_folder_of_its_backup(cluster_folder):
    folder, configuration = cluster_folder.client(), cluster_folder.configuration
    with ThreadPoolExecutor() as pool, rotating(folder, CLUSTER):
        assert pool.submit(save_configuration, folder, configuration).exception(scaled(20)) is None


def test_an_unusable_backup_displaces_none(tmp_path):
    intact, damaged = add(tmp_path, 2), add(tmp_path, 2)
    third = add(tmp_path, 2, unusable=[damaged])
    assert set(tmp_path.iterdir()) == {intact, damaged, third}
    assert {third, add(tmp_path, 2, unusable=[damaged])} == set(tmp_path.iterdir())


def test_a_dash_is_not_taken_for_the_name_of_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ConfigurationError, match="name a folder"):
        add(Path("-"), 1)
    assert not any(tmp_path.iterdir())


def test_a_folder_in_use_and_a_file_are_refused(tmp_path):
    with rotating(tmp_path, CLUSTER), pytest.raises(ConfigurationError, match="another backup"):
        add(tmp_path, 1)
    with pytest.raises(ConfigurationError, match="name a folder"):
        add(add(tmp_path, 1), 1)


@pytest.mark.parametrize(("member", "options"), [("client", ["--stable"]), ("replica-0", [])])
def test_a_backup_that_may_be_incomplete_displaces_none(cluster_folder, tmp_path, member, options):
    words = ["backup", str(cluster_folder.path / member), str(tmp_path / "backups"), "--keep", "1", *options]
    result = CliRunner().invoke(cli, words)
    assert (result.exit_code, "--keep is for complete backups" in result.output) == (2, True)
