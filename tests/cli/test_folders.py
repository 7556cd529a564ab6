"""What is said of folders that lack a file, or may not be written."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.admin.newcomers import retire
from quorate.cli.main import cli
from quorate.client.changes import named_replicas
from quorate.errors import ConfigurationError
from quorate.folders import folder
from quorate.folders.folder import ClusterFolder, load_client, load_cluster, load_key, load_replica, renew_incarnation
from quorate.folders.member_folders import create_member, destroy_key, mark_left
from quorate.messages.access import NAME_RULE
from quorate.services.loading import load_service


@pytest.mark.parametrize(
    ("name", "remedy"),
    [
        ("private.key", "restore its copy: a key that is lost cannot be made again"),
        ("replica.toml", "restore it: it says which replica this is"),
        ("cluster.toml", "copy the file from another member"),
    ],
)
def test_a_file_that_a_replica_lacks_has_its_own_remedy(cluster_folder: ClusterFolder, name: str, remedy: str) -> None:
    (cluster_folder.replica(1) / name).unlink()

    with pytest.raises(ConfigurationError, match=f"{name} does not exist; {remedy}"):
        load_replica(cluster_folder.replica(1))
    with pytest.raises(ConfigurationError, match=f"{name} does not exist; {remedy}"):
        load_cluster(cluster_folder.path)


def test_a_folder_without_any_of_them_is_no_members_folder(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="`quorate up` makes them and starts it; then name that folder"):
        load_client(tmp_path)


def test_a_whole_clusters_folder_is_no_replicas(cluster_folder: ClusterFolder) -> None:
    with pytest.raises(
        ConfigurationError, match=r"holds a whole cluster; name one replica's folder, such as .*/replica-0"
    ):
        load_replica(cluster_folder.path)


def test_a_cluster_whose_clients_key_is_open_to_others_is_refused_as_a_whole(cluster_folder: ClusterFolder) -> None:
    key = cluster_folder.client() / "private.key"
    key.chmod(0o644)

    with pytest.raises(ConfigurationError, match="run: chmod 600"):
        load_cluster(cluster_folder.path)


def test_a_configuration_that_cannot_be_rewritten_is_named(
    cluster_folder: ClusterFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(path: Path, text: str, mode: int) -> None:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(folder, "replace_file", refuse)

    with pytest.raises(ConfigurationError, match=r"replica-0/cluster.toml cannot be written: Permission denied"):
        renew_incarnation(cluster_folder)


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("def x(:", r"cannot be made: SyntaxError: .*\(own_broken_service.py, line 1\); mend it"),
        ("raise RuntimeError('at import')", r"RuntimeError: at import \(.*own_broken_service.py, line 1\); mend it"),
        ("import json\njson.loads('')", r"JSONDecodeError: .* \(.*own_broken_service.py, line 2\)"),
        (
            "class Mine:\n    def __init__(self):\n        raise ValueError('no disk')",
            r"ValueError: no disk \(.*own_broken_service.py, line 3\)",
        ),
        (
            "from quorate.services.counter import CounterService\nclass Mine(CounterService):\n    digest = None",
            "is no quorate.Service: it lacks digest",
        ),
    ],
)
def test_a_service_of_ones_own_that_is_broken_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str, message: str
) -> None:
    (tmp_path / "own_broken_service.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "own_broken_service", raising=False)

    with pytest.raises(ConfigurationError, match=message):
        load_service("own_broken_service:Mine")


@pytest.mark.parametrize("copied", [(), ("member.toml",)], ids=["its key alone", "with its public file"])
@pytest.mark.parametrize("passphrase", [None, "secret"])
def test_no_key_is_destroyed_but_that_of_the_replica_that_left(
    cluster_folder, tmp_path, monkeypatch, copied, passphrase
):
    """A successor with the same name was copied over the folder."""
    monkeypatch.setenv("QUORATE_PASSPHRASE", "secret")
    place, leaver = cluster_folder.replica(1), named_replicas(cluster_folder.configuration)[1]
    successor = create_member(tmp_path / "new", leaver, cluster_folder.configuration, passphrase)
    mark_left(place, leaver)
    for name in ("private.key", *copied):
        shutil.copy(tmp_path / "new" / name, place)

    assert not retire(cluster_folder.path, leaver)
    with pytest.raises(ConfigurationError, match="is another replica's key, and is kept"):
        destroy_key(place, leaver)

    assert load_key(place / "private.key").public_key.hex() == successor.public_key


@pytest.mark.parametrize("is_mount_point", [False, True])
def test_a_lost_folder_is_left_out(cluster_folder, is_mount_point):
    shutil.rmtree(cluster_folder.replica(0))
    if is_mount_point:
        (cluster_folder.replica(0) / "lost+found").mkdir(parents=True)

    assert list(load_cluster(cluster_folder.path, needs_all=False).replicas_here()) == [1, 2, 3]
    with pytest.raises(ConfigurationError, match=r"replica-0 is not in .* needs the folders of all replicas"):
        load_cluster(cluster_folder.path)


def test_up_refuses_a_new_cluster_whose_folders_are_no_quorum(cluster_folder):
    for replica_id in (0, 2):
        shutil.rmtree(cluster_folder.replica(replica_id))

    refused = CliRunner().invoke(cli, ["up", "--dir", str(cluster_folder.path), "--no-gateway"])

    assert refused.exit_code == 2
    assert "(replica-0: its folder is missing; replica-2: its folder is missing)" in refused.output


@pytest.mark.parametrize("name", ["private.key", "replica.toml", "cluster.toml"])
def test_up_says_how_to_start_without_a_damaged_folder(cluster_folder, name):
    (cluster_folder.replica(1) / name).write_text("damaged")

    with pytest.raises(ConfigurationError, match=r"or move .*replica-1 away, to continue without this replica"):
        load_cluster(cluster_folder.path, needs_all=False)


def test_the_rule_for_names_is_given_in_words(cluster_folder, tmp_path):
    file = tmp_path / "member.toml"
    file.write_text(f'host = "127.0.0.1"\nport = 1\npublic_key = "{"0" * 64}"\nname = "new york"\n')
    for words in (["add", cluster_folder.path, file], ["prepare", tmp_path / "new york", "--address", "127.0.0.1:1"]):
        refused = CliRunner().invoke(cli, ["member", *map(str, words)])
        assert (refused.exit_code, NAME_RULE in refused.output) == (2, True), refused.output
