"""Which version of the classes a replica begins with, when their file was edited between two processes."""

from __future__ import annotations

import importlib
import shutil
import sys
from pathlib import Path

import pytest
from msgspec.structs import replace

from quorate.admin.newcomers import make_newcomers
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_replica
from quorate.objects.code.archive import version_of
from quorate.objects.code.versions import stage
from quorate.objects.engine.service import ObjectsService
from quorate.persistence.conditions import CONDITIONS_FILE
from quorate.runtime.assembly import Assembly
from quorate.runtime.disk.durability import find, let_recover, storage_of
from quorate.runtime.exec_state import hand_over
from quorate.runtime.lifetime import mark_started
from quorate.runtime.moving import unwrapped

SOURCE = "import quorate\n\n@quorate.replicated\nclass Box:\n    size: int = {}\n"
FIRST, SECOND = (version_of(SOURCE.format(size).encode()) for size in (1, 22))


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Writes a module into the current folder. The next start imports it anew."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)

    def write(name, size):
        Path(f"{name}.py").write_text(SOURCE.format(size))
        sys.modules.pop(name, None)
        importlib.invalidate_caches()

    yield write
    for name in ("boxes", "crates"):
        sys.modules.pop(name, None)


def folder_with(durability):
    addresses = [("127.0.0.1", 7200 + index) for index in range(4)]
    return load_replica(create_cluster(Path("c"), addresses, "boxes", Settings(durability=durability)).replica(0))


def first_version(folder):
    found = find(folder)
    if found.keeper is None:
        return found.service.first_version
    found.keeper.close()
    return found.conditions.first_version


def test_it_stays_even_if_this_replica_has_executed_nothing(write) -> None:
    """The others may have."""
    write("boxes", 1)
    folder = folder_with("sync")
    assert first_version(folder) == FIRST
    write("boxes", 22)
    assert first_version(folder) == FIRST


def test_an_older_cluster_without_calls_begins_with_the_version_that_its_other_replicas_have(write) -> None:
    """That is the digest of the module alone, whatever it imports."""
    source = "import crates\n" + SOURCE.format(1)
    Path("crates.py").write_text("")
    Path("boxes.py").write_text(source)
    Path("boxes.versions").mkdir()
    Path(f"boxes.versions/{version_of(source.encode())}.py").write_text(source)
    folder = folder_with("sync")
    assert first_version(folder) != version_of(source.encode())
    (storage_of(folder) / CONDITIONS_FILE).unlink()
    mark_started(folder.path, folder.configuration.incarnation)
    assert first_version(folder) == version_of(source.encode())


def test_an_unused_cluster_may_get_another_service(write) -> None:
    write("boxes", 1)
    folder = folder_with("sync")
    first_version(folder)
    write("crates", 22)
    assert first_version(folder._replace(configuration=replace(folder.configuration, service="crates"))) == SECOND


def test_it_is_handed_over_by_a_replica_without_a_disk(write) -> None:
    write("boxes", 1)
    folder = folder_with("memory")
    assembly = Assembly(folder)
    hand_over(assembly.replica, assembly.service, [], assembly.found.service)
    write("boxes", 22)
    assert first_version(folder) == FIRST


def restarted(folder):
    found = find(folder)
    found.keeper.close()
    return unwrapped(found.service)


@pytest.mark.parametrize("has_module", [True, False])
def test_the_folder_has_the_classes_after_a_deployment_and_a_clean_recovery(write, has_module) -> None:
    write("boxes", 1)
    folder = folder_with("sync")
    restarted(folder)
    shutil.rmtree("boxes.versions")
    write("boxes", 22)
    if not has_module:
        Path("boxes.py").unlink()
    let_recover(folder, is_clean=True)
    service = restarted(folder)
    service.load_version()
    assert (service.first_version, service.version_trouble) == (FIRST, None)


def test_versions_beside_the_module_reach_the_folder_and_that_of_a_new_member(write) -> None:
    write("boxes", 1)
    stage(Path("boxes.py").absolute())
    write("boxes", 22)
    restarted(folder := folder_with("sync"))
    shutil.rmtree("boxes.versions")
    make_newcomers(Path("c"), folder.configuration, 1, lambda _: "")
    assert {path.stem for path in Path("c/replica-4/versions").iterdir()} == {FIRST, SECOND}


def test_a_replica_is_not_ready_until_it_has_the_version_of_a_fetched_state(write) -> None:
    other, leaves = ObjectsService({}), {}
    other.record_changes(leaves)
    other.adopt(SECOND)
    digest = other.checkpoint(128)
    while digest is None:
        digest = other.digest(128)
    write("boxes", 1)
    assembly = Assembly(folder := folder_with("memory"))
    assembly.found.service.install(128, leaves)
    assert not assembly.could_vote()
    assert str(folder.path / "versions") in assembly.inspector.brief_report().service_trouble
    (folder.path / f"versions/{SECOND}.py").write_text(SOURCE.format(22))
    assembly.found.service.load_version()
    assert assembly.could_vote()
