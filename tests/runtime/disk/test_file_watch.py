"""A running replica writes deleted and damaged files again, without waiting for a checkpoint."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import closing
from types import SimpleNamespace

import pytest

from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_replica
from quorate.persistence import state
from quorate.runtime.disk.durability import find, owner_of, storage_of
from quorate.runtime.disk.file_watch import FileWatch
from quorate.runtime.disk.results_file import ResultsFile
from quorate.runtime.lifetime import mark_started
from quorate.services.registry import SHORT_NAMES
from quorate.store import lmdb_engine
from support.crashes import flip


class Running:
    """The storage of a started replica."""

    def __init__(self, place, service):
        addresses = [("127.0.0.1", 7200 + index) for index in range(4)]
        folder = load_replica(create_cluster(place / "c", addresses, service, Settings(durability="sync")).replica(0))
        self.folder, self.place, self.found, self.told = folder, storage_of(folder), find(folder), []
        mark_started(folder.path, folder.configuration.incarnation)
        self.watch = FileWatch(folder, self.found, self.told.append)
        self.close = self.found.keeper.close

    async def checkpoint(self, number):
        for key in range(300):
            self.found.service.inner.table.put(b"%d-%d" % (number, key), bytes(100))
        self.found.service.checkpoint(number)
        while self.found.service.digest(number) is None:
            await asyncio.sleep(0.001)

    def stored(self, number):
        return state.StateLog(self.place, owner_of(self.folder)).load(number)


def replace_by_copy(path):
    shutil.copy(path, path.with_name("copy")).replace(path)


LOSSES = {
    "deleted": lambda path: path.unlink(),
    "replaced": replace_by_copy,
    "folder deleted": lambda path: shutil.rmtree(path.parents[1]),
}


@pytest.mark.parametrize("is_stable", [True, False])
@pytest.mark.parametrize("loss", LOSSES)
def test_a_segment_is_reported_until_the_stable_state_is_whole_again(tmp_path, monkeypatch, loss, is_stable):
    monkeypatch.setattr(state, "REPAIR_BYTES", 2000)

    async def scenario(replica):
        await replica.checkpoint(8)
        replica.found.keeper.states.stabilise(8 * is_stable)
        await replica.watch.check()
        before = replica.stored(8)
        LOSSES[loss](replica.place / "state-1.log")
        await replica.watch.check()
        assert replica.watch.damaged_files() == ([] if is_stable else ["state-1.log"])
        replica.found.keeper.states.stabilise(8)
        assert (replica.stored(8), replica.watch.damaged_files()) == (before, [])

    with closing(Running(tmp_path, "objects")) as replica:
        asyncio.run(scenario(replica))
    assert {path.name for path in replica.place.iterdir()} == {"votes.log", "state-2.log", "conditions.log"}


def test_a_checkpoint_during_the_repair_loses_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(state, "REPAIR_BYTES", 2000)

    async def scenario(replica, is_deleted):
        await replica.checkpoint(8)
        if is_deleted:
            (replica.place / "state-1.log").unlink()
        await replica.found.keeper.check_paths()
        repair = replica.found.service.write_again(lambda: replica.found.keeper.states.lacks_leaves)
        await asyncio.gather(repair, replica.checkpoint(16))
        await replica.watch.check()
        return replica.stored(16)

    with closing(Running(tmp_path / "a", "objects")) as one, closing(Running(tmp_path / "b", "objects")) as other:
        assert asyncio.run(scenario(one, True)) == asyncio.run(scenario(other, False))


@pytest.mark.parametrize("loss", LOSSES)
def test_a_store_is_reported_until_there_is_room_for_its_copy(tmp_path, monkeypatch, loss):
    async def scenario(replica):
        keeper = replica.found.keeper
        LOSSES[loss](replica.place / "store.mdb")
        with monkeypatch.context() as full:
            full.setattr(lmdb_engine, "disk_usage", lambda _: SimpleNamespace(free=0))
            await replica.watch.check()
            assert (replica.watch.damaged_files(), keeper.trouble) == (["store.mdb"], None)
        await asyncio.wrap_future(keeper.keep_state(0, {b"before": b"1"}))
        await replica.watch.check()
        await asyncio.wrap_future(keeper.keep_state(0, {b"after": b"2"}))
        assert replica.watch.damaged_files() == []

    with closing(Running(tmp_path, SHORT_NAMES["files"])) as replica:
        asyncio.run(scenario(replica))
    with closing(lmdb_engine.LmdbEngine(replica.place)) as engine:
        assert (engine.get(b"before"), engine.get(b"after")) == (b"1", b"2")


def test_a_deleted_store_that_has_to_grow_keeps_its_data(tmp_path, monkeypatch):
    monkeypatch.setattr(lmdb_engine, "_MAP_STEP_MIN", 1 << 20)
    with closing(lmdb_engine.LmdbEngine(tmp_path)) as engine:
        engine.write({b"old": b"1"})
        engine.path.unlink()
        engine.write({b"large": bytes(2 << 20)})
        assert (engine.get(b"old"), engine.is_unlinked()) == (b"1", False)


@pytest.mark.parametrize("damage", [lambda path: path.unlink(), lambda path: flip(path, 3)], ids=["deleted", "rotten"])
def test_class_versions_and_other_small_files(tmp_path, monkeypatch, damage):
    monkeypatch.syspath_prepend(tmp_path)
    name = tmp_path.name
    (tmp_path / f"{name}.py").write_text("import quorate\n@quorate.replicated\nclass Box:\n    size: int = 0\n")
    with closing(Running(tmp_path, name)) as replica:
        paths = [replica.folder.path / "started", replica.place / "conditions.log"]
        before = {path: path.read_bytes() for path in (*paths, *replica.folder.path.glob("versions/*"))}
        for path in before:
            damage(path)
        for _ in before:
            asyncio.run(replica.watch.check())
    assert ({path: path.read_bytes() for path in before}, len(replica.told)) == (before, 4)


def test_the_results(tmp_path):
    path = tmp_path / "results"
    path.write_bytes(b"notes")
    results, before = ResultsFile(tmp_path, 16, ()), path.read_bytes()
    path.unlink()
    results.sync()
    assert path.read_bytes() == before
