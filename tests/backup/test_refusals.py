"""A wrong name, a wrong file and a forged one are refused with words that say what to do."""

import msgspec
import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from fuzz.backups import with_checksums
from quorate.backup.certificate import fingerprint
from quorate.backup.file import HEADER, MAGIC, TRAILER_BYTES, Description
from quorate.backup.history import increment
from quorate.backup.repair import repair_cluster
from quorate.backup.rotation import files_in
from quorate.cli.main import cli
from quorate.config import Settings
from quorate.errors import ConfigurationError
from quorate.folders.folder import load_replica, render_configuration
from quorate.runtime.disk.durability import find
from quorate.runtime.lifetime import mark_started
from support.backups import make_backup, make_cluster
from support.core.group import key_pair


def run(*words, code):
    result = CliRunner().invoke(cli, list(map(str, words)), catch_exceptions=False)
    assert result.exit_code == code, result.output
    return " ".join(result.output.split())


@pytest.fixture
def stopped(tmp_path):
    cluster = make_cluster(tmp_path / "stopped")
    for folder in cluster.replicas():
        find(load_replica(folder)).keeper.close()
        mark_started(folder, cluster.configuration.incarnation)
    return cluster


def with_description(data, change):
    """A backup with another description, and with checksums that fit."""
    _, _, version, length = HEADER.unpack_from(data)
    changed = change(msgspec.msgpack.decode(data[HEADER.size :][:length], type=Description))
    encoded = msgspec.msgpack.encode(changed)
    return with_checksums(HEADER.pack(MAGIC, 0, version, len(encoded)) + encoded + data[HEADER.size + length :])


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (lambda description: [1, 2], "its description is none"),
        (lambda description: replace(description, cluster=b"{}"), "its description of the cluster is none"),
        (lambda description: replace(description, cluster=b"[" * 100_000), "its description of the cluster is none"),
    ],
    ids=["a list", "no members", "nested"],
)
def test_a_forged_description(file, cluster, made, change, words):
    file.write_bytes(with_description(made.data, change))
    assert words in run("verify", file, "--keys", cluster.path, code=1)


def test_keys_that_name_another_service(file, cluster, tmp_path):
    keys = tmp_path / "cluster.toml"
    keys.write_text(render_configuration(replace(cluster.configuration, service="redis")))
    assert "it is of the service counter" in run("verify", file, "--keys", keys, code=1)


def test_keys_that_are_no_configuration(file):
    assert "is no folder and no cluster.toml" in run("verify", file, "--keys", file, code=2)


def test_a_backup_of_an_earlier_incarnation_is_called_so(file, cluster):
    earlier = cluster._replace(configuration=replace(cluster.configuration, incarnation="ab" * 16))
    file.write_bytes(make_backup(earlier).data)
    assert "the cluster has another one by now" in run("verify", file, "--keys", cluster.path, code=0)


def test_a_folder_without_backups(cluster, tmp_path):
    assert "has no backups" in run("verify", tmp_path, "--keys", cluster.path, code=2)


def test_a_folder_of_backups_needs_keys_or_its_fingerprint(shop):
    assert "give its cluster's --keys" in run("verify", shop.folder, code=2)
    assert "give its cluster's --keys" in run("verify", shop.folder, "--fingerprint", "0" * 64, code=2)
    run("verify", shop.folder, "--fingerprint", fingerprint(shop.group.configuration), code=0)


def test_an_increment_alone(shop):
    shop.send(b"add 1")
    assert "is an increment" in run("verify", shop.back_up()["file"], "--keys", shop.keys, code=2)


def test_no_flipped_byte_of_an_increments_batches_passes(shop):
    shop.send(b"add 1")
    shop.back_up()
    path = files_in(shop.folder)[-1]
    data = path.read_bytes()
    with path.open("rb") as file:
        start = increment.IncrementReader(file, path.name).position
    said = ""
    for at in [*range(start + 7, start + 10), *range(start, len(data) - TRAILER_BYTES, 23)]:
        path.write_bytes(data[:at] + bytes([data[at] ^ 0xC1]) + data[at + 1 :])
        said += shop.run("verify", code=1).output
    assert "one of its blocks is damaged" in said
    assert "its batch " in said


def test_an_increment_that_an_ordinary_client_has_signed(shop, monkeypatch):
    shop.send(b"add 1")
    sign = increment.IncrementWriter.sign_and_end
    monkeypatch.setattr(increment.IncrementWriter, "sign_and_end", lambda writer, _: sign(writer, key_pair(201)))
    assert "no administrator or auditor has signed it" in shop.back_up(code=8)["gap"]


def test_a_backup_of_folders_among_increments(stopped, tmp_path):
    (folder := tmp_path / "backups").mkdir()
    name = f"{stopped.configuration.cluster_id[:8]}-1-20270101T000000Z.backup"
    run("backup", *stopped.replicas(), folder / name, code=0)
    assert "verify and restore it by its own name" in run("verify", folder, "--keys", stopped.path, code=1)


def test_a_folder_in_the_place_of_the_file(stopped, tmp_path):
    assert "is a folder; name a file" in run("backup", *stopped.replicas(), tmp_path, code=2)


def test_folders_of_which_none_can_sign(stopped, tmp_path):
    for folder in stopped.replicas():
        (folder / "private.key").unlink()
    assert "one folder has to sign" in run("backup", *stopped.replicas(), tmp_path / "file", code=2)
    assert not (tmp_path / "file").exists()


def test_a_repair_from_a_replica_that_does_not_exist(stopped):
    with pytest.raises(ConfigurationError, match="there is no replica 4: choose one from 0 to 3"):
        repair_cluster(stopped, 4, str)


def test_a_repair_of_a_cluster_in_memory(tmp_path):
    with pytest.raises(ConfigurationError, match="no state is left to repair"):
        repair_cluster(make_cluster(tmp_path / "shop", Settings(durability="memory")), 0, str)


def test_a_repair_that_cannot_copy_the_folders_changes_nothing(stopped):
    (stopped.replica(2) / "dangling").symlink_to("nowhere")
    before = sorted(stopped.path.rglob("*"))
    with pytest.raises(ConfigurationError, match=r"cannot be copied to .* nothing was changed"):
        repair_cluster(stopped, 0, str)
    assert sorted(stopped.path.rglob("*")) == before
