"""`quorate skip`: which batches may be skipped, and which may not."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorate.admin.newcomers import retire
from quorate.cli.main import cli
from quorate.client.changes import named_replicas
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import ClusterFolder
from quorate.runtime.disk.attempts import Executing, note_operation
from quorate.runtime.disk.skipped import Batch, read_skipped
from quorate.runtime.lifetime import hold_folder

DIGEST = b"d" * 32


@pytest.fixture
def cluster(tmp_path: Path) -> ClusterFolder:
    return create_cluster(tmp_path / "c", [("127.0.0.1", 7300 + number) for number in range(4)], "counter", Settings())


def skip(*arguments: object) -> Result:
    return CliRunner().invoke(cli, ["skip", *map(str, arguments)], prog_name="quorate")


def execute(cluster: ClusterFolder, replica: int, number: int, lives: bool) -> None:
    life = Executing(cluster.replica(replica), cluster.configuration.incarnation)
    life.begin(number, DIGEST)
    note_operation(life.words, b"c" * 32, b"loop")
    life.position[0] = 3
    if lives:
        life.end(is_executed=True)


def skipped(cluster: ClusterFolder) -> list[set[Batch]]:
    return [set(read_skipped(folder, cluster.configuration.incarnation)) for folder in cluster.replicas()]


def test_the_batch_is_skipped_at_all_replicas(cluster: ClusterFolder) -> None:
    for replica in range(3):  # the fourth was down
        execute(cluster, replica, 7, lives=False)
    shown = skip(cluster.path)
    result = skip(cluster.path, 7, "--json")

    assert "replica-0: is executing, or died in, batch 7, at b'loop' (4 bytes) of client 63636363" in shown.output
    assert "replica-3: no trouble with any batch" in shown.output
    assert result.exit_code == 0, result.output
    assert json.loads(result.output)["sequence_number"] == 7
    assert skipped(cluster) == [{Batch(7, DIGEST)}] * 4
    assert skip(cluster.path, 7).exit_code == 0


def test_one_operation_is_skipped_if_a_replica_failed_at_it(cluster: ClusterFolder) -> None:
    execute(cluster, 0, 7, lives=False)

    assert "(operation 7.3)" in skip(cluster.path).output
    assert [skip(cluster.path, target).exit_code for target in ("7.2", "7.tick", "7.", "7.3")] == [2, 2, 2, 0]
    assert read_skipped(cluster.replica(1), cluster.configuration.incarnation) == {Batch(7, DIGEST): (3,)}


def test_one_machines_replica_is_skipped_alone_and_the_others_are_named(cluster: ClusterFolder) -> None:
    execute(cluster, 2, 7, lives=False)
    result = skip(cluster.replica(2), 7)

    assert result.exit_code == 0, result.output
    assert "do the same at the machines of the other replicas" in result.output
    assert skipped(cluster) == [set(), set(), {Batch(7, DIGEST)}, set()]


def test_a_replica_that_still_executes_it_has_to_be_restarted(cluster: ClusterFolder) -> None:
    execute(cluster, 2, 7, lives=False)
    with hold_folder(cluster.replica(2)):
        result = skip(cluster.path, 7)

    assert "replica-2 still executes it: kill -9 " in result.output


def test_what_clients_may_know_the_results_of_is_not_skipped(cluster: ClusterFolder) -> None:
    execute(cluster, 0, 7, lives=True)
    execute(cluster, 2, 7, lives=False)
    execute(cluster, 1, 7, lives=True)
    result = skip(cluster.path, 7)

    assert result.exit_code == 1
    assert "replica-0, replica-1 executed batch 7" in result.output
    assert skipped(cluster) == [set()] * 4


def test_one_of_four_that_executed_it_is_overruled(cluster: ClusterFolder) -> None:
    """No client believes one replica: its results are known to nobody, and it fetches the state of the others."""
    execute(cluster, 0, 7, lives=True)
    for replica in (1, 2, 3):
        execute(cluster, replica, 7, lives=False)

    assert skip(cluster.path, 7).exit_code == 0
    assert skipped(cluster) == [{Batch(7, DIGEST)}] * 4


def test_a_number_that_was_mistyped_does_nothing(cluster: ClusterFolder, tmp_path: Path) -> None:
    execute(cluster, 0, 7, lives=False)
    result = skip(cluster.path, 8)

    assert result.exit_code == 2
    assert "no replica here has trouble with batch 8" in result.output
    assert "batch 7, at b'loop'" in result.output
    assert skipped(cluster) == [set()] * 4
    assert skip(tmp_path, 8).exit_code == 2
    assert skip(cluster.path, 0).exit_code == 2


def test_members_of_any_name_skip_it_and_those_that_have_left_do_not(cluster):
    execute(cluster, 0, 7, lives=False)
    cluster.replica(0).rename(cluster.path / "oslo")
    assert retire(cluster.path, named_replicas(cluster.configuration)[1])
    assert "is skipped at oslo, replica-2, replica-3\n" in skip(cluster.path, 7).output
