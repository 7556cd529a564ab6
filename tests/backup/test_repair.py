"""A repair that cannot proceed changes nothing, and prints a remedy that works."""

import re
import shlex
import subprocess
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner

from quorate.backup import installation
from quorate.backup.repair import repair_cluster
from quorate.cli.main import cli
from quorate.errors import ConfigurationError
from quorate.folders.folder import load_cluster, load_replica
from quorate.runtime.disk.attempts import Executing
from quorate.runtime.disk.durability import find
from quorate.runtime.disk.skipped import Batch, write_skipped
from quorate.runtime.lifetime import mark_started
from support.backups import make_cluster

BATCH = Batch(1, b"d" * 32)


@pytest.fixture
def shop(tmp_path):
    cluster = make_cluster(tmp_path / "my shop")
    for folder in cluster.replicas():
        find(load_replica(folder))
        mark_started(folder, cluster.configuration.incarnation)
    return cluster


def repair(cluster, replica=0):
    return repair_cluster(load_cluster(cluster.path), replica, str)


def execute(cluster, begun, finished=0):
    for number, folder in enumerate(cluster.replicas()[:begun]):
        executing = Executing(folder, cluster.configuration.incarnation)
        executing.begin(*BATCH)
        if number < finished:
            executing.end(True)


def test_a_batch_that_no_replica_has_finished_has_to_be_skipped_first(shop):
    execute(shop, begun=2)
    with pytest.raises(ConfigurationError, match=r"no replica has finished batch 1: run `quorate skip '.*shop' 1`"):
        repair(shop)
    assert load_cluster(shop.path) == shop
    for folder in shop.replicas():
        write_skipped(folder, shop.configuration.incarnation, {BATCH: True})
    assert repair(shop).old_folders.name == "before-repair-1"


@pytest.mark.parametrize(("begun", "finished"), [(1, 0), (4, 1)])
def test_a_batch_that_one_replica_has_begun_or_finished_is_no_obstacle(shop, begun, finished):
    execute(shop, begun, finished)
    assert repair(shop).restored.cluster.configuration.restored


def test_a_second_repair_says_how_to_choose_another_replica(shop):
    repair(shop)
    with pytest.raises(ConfigurationError, match="has not run since") as refusal:
        repair(shop, 1)
    undo = re.search("`(cp .*?)`", str(refusal.value))[1]
    subprocess.run(["sh", "-c", undo.replace("repair-N", "repair-1")], check=True)
    assert repair(shop, 1).old_folders.name == "before-repair-2"


@pytest.mark.parametrize("command", [["up"], ["repair", "--from", "0", "--timeout", "0.1"]])
def test_an_interrupted_repair_is_finished_by_the_printed_command(shop, monkeypatch, command):
    def interrupt(_):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(installation, "forget_start", interrupt)
        with pytest.raises(KeyboardInterrupt):
            repair(shop)
    refusal = CliRunner().invoke(cli, [*command, str(shop.path)])
    remedy = shlex.split(re.search("`quorate (restore .* --adopt)`", refusal.output)[1])
    assert (refusal.exit_code, CliRunner().invoke(cli, [*remedy, "--yes"]).exit_code) == (2, 0)
    assert not (shop.path / installation.UNFINISHED_FILE).exists()


@pytest.mark.parametrize("options", [(), ("--from", "0")])
def test_the_owner_of_a_single_folder_is_told_the_joint_procedure(shop, monkeypatch, options):
    monkeypatch.setattr("quorate.cli.repair._compare_running", AsyncMock(return_value=None))
    result = CliRunner().invoke(cli, ["repair", str(shop.client()), *options])
    assert (result.exit_code, "found --backup --adopt" in result.output) == (2, True)
