"""Whose folder it is, for whole, damaged and former members' folders."""

import shutil

import pytest

from quorate.client.changes import DesiredChange, named_replicas, next_step, preview
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import KEY_FILE, FolderIdentity, identify
from quorate.folders.member_folders import destroy_key, mark_left, save_configuration


@pytest.fixture(params=[None, "secret"], ids=["plain", "encrypted"])
def cluster(request, tmp_path):
    addresses = [("127.0.0.1", 7100 + at) for at in range(4)]
    return create_cluster(tmp_path / "cluster", addresses, "counter", Settings(), request.param)


def test_a_folder_from_membership_to_removal(cluster):
    first, folder = cluster.configuration, cluster.replica(1)
    members = named_replicas(first)
    keys = [one.public_key for one in members]
    assert [identify(folder).can_run(one) for one in members] == [False, True, False, False]
    mark_left(folder, members[1])
    assert identify(folder) == FolderIdentity("present", True, keys[1], has_private_key=True)
    save_configuration(folder, preview(first, next_step(first, first.settings, DesiredChange((keys[1],)), keys)))
    assert identify(folder) == FolderIdentity("left", True, keys[1], has_private_key=True)
    destroy_key(folder, members[1])
    assert identify(folder) == FolderIdentity("left", True, keys[1], has_private_key=False)
    shutil.rmtree(folder)
    assert identify(folder) == FolderIdentity("absent")


def test_copies_damaged_folders_and_clients(cluster, tmp_path):
    copy = shutil.copytree(cluster.replica(2), tmp_path / "replica-0", ignore=shutil.ignore_patterns(KEY_FILE))
    assert identify(copy) == FolderIdentity("present", True, cluster.configuration.replicas[2].public_key)
    (copy / "cluster.toml").write_text("damaged")
    assert identify(copy) == FolderIdentity("present", True, None)
    assert not identify(cluster.client()).is_replica
