"""Tables on the state log: rows are logged, any power cut keeps the stable state, and disk and memory stay bounded."""

from __future__ import annotations

import asyncio
import os
import shutil
import tracemalloc
from concurrent.futures import Future
from pathlib import Path
from random import Random

import pytest

from quorate.host import system
from quorate.lab.sim.disk import leaves_of
from quorate.messages import leaves as pieces
from quorate.persistence import log_file, state
from quorate.persistence.log_file import STATE, Owner
from quorate.persistence.state import PARTIAL, PEAK_FACTOR, StateLog
from quorate.runtime.disk import durable_service
from quorate.runtime.disk.durable_service import DurableService
from quorate.services.table import TableService
from quorate.state import ImmutableCodec, Shape, Table
from quorate.state.table import Table as PythonTable

OWNER = Owner(b"c" * 16, b"i" * 16, b"p" * 32)
SEGMENT = 20_000
SEEDS = range(int(os.environ.get("QUORATE_TEST_ROW_SEEDS", "2")))


class Service(TableService):
    def __init__(self, kind=Table, bits=2):
        self.table = kind(ImmutableCodec(), Shape(bits, 2))


class Replica:
    """A service and its state log, written synchronously."""

    def __init__(self, folder: Path, kind=Table, bits=2):
        self.folder, self.kind, self.bits = folder, kind, bits
        folder.mkdir(exist_ok=True)
        self.log = StateLog(folder, OWNER)
        self.stable = 0
        self.durable = {0: {}}
        """The leaves of each version that a restart may ask for."""
        self.restart()

    def restart(self):
        self.log.close()
        self.log = StateLog(self.folder, OWNER, SEGMENT, garbage_bytes=0, room=STATE.sector)
        inner = Service(self.kind, self.bits)
        self.table, self.service = inner.table, DurableService(inner, self.keep)
        self.number, self.durable = self.stable, {self.stable: self.durable[self.stable]}
        leaves, damage = self.log.load(self.stable)
        self.service.begin(self.stable, leaves)
        return damage

    def keep(self, number, changes):
        done = Future()
        done.set_result(self.log.write(number, changes))
        return done

    def leaves(self):
        return leaves_of(self.service, self.number, self.table.digest(self.number))

    def checkpoint(self, meanwhile=tuple):
        self.number += 1
        self.service.checkpoint(self.number)
        meanwhile()
        while self.service.digest(self.number) is None:
            pass
        self.durable[self.number] = self.leaves()

    def stabilise(self):
        self.stable, self.durable = self.number, {self.number: self.durable[self.number]}
        self.service.release([self.stable])
        self.log.stabilise(self.stable)

    def transfer(self, wanted):
        """Install the leaves that differ, as a state transfer does."""
        self.service.revert()
        own = self.leaves()
        self.number += 1
        paths = [path for path in own | wanted if own.get(path) != wanted.get(path)]
        self.service.install(self.number, {path: wanted.get(path, b"") for path in paths})
        self.durable[self.number] = wanted

    def size(self):
        return sum(path.stat().st_size for path in self.folder.iterdir())


def change(table, random, count, keys=300):
    for _ in range(count):
        key = b"%d" % random.randrange(keys)
        if random.random() < 0.2:
            table.delete(key)
        else:
            table.put(key, random.choice([random.randbytes(200), random.randrange(9), ("a", None, 1.5), b""]))


def other_state(random):
    other = Service()
    change(other.table, random, 300)
    return leaves_of(other, 1, other.table.checkpoint(1))


class PowerCuts:
    """Before each sync, loads what a power cut could leave: any subset of unsynced sectors and directory changes."""

    def __init__(self, replica, random, monkeypatch):
        self.replica, self.random = replica, random
        self.synced = self.files()
        self.listed = set(self.synced)
        self.count = 0
        monkeypatch.setattr(system, "sync_data", self.sync_data)
        monkeypatch.setattr(log_file, "sync_folder", self.sync_folder)

    def files(self):
        return {path.name: path.read_bytes() for path in sorted(self.replica.folder.iterdir())}

    def sync_data(self, descriptor):
        self.cut()
        [path] = [one for one in self.replica.folder.iterdir() if one.stat().st_ino == os.fstat(descriptor).st_ino]
        self.synced[path.name] = path.read_bytes()

    def sync_folder(self, folder):
        [renamed] = self.files().keys() - self.listed
        self.synced[renamed] = self.synced.pop("state.new")
        self.cut()
        self.listed = set(self.files())

    def cut(self):
        image, present = self.replica.folder.with_name("image"), self.files()
        image.mkdir()
        for name in sorted(self.listed | present.keys()):
            if (name in self.listed and name in present) or self.random.random() < 0.5:
                old = self.synced.get(name, b"")
                versions = (old, present.get(name, old))
                starts = range(0, len(old), STATE.sector)
                (image / name).write_bytes(b"".join(self.random.choice(versions)[at:][: STATE.sector] for at in starts))
        number = self.random.choice(list(self.replica.durable))
        assert StateLog(image, OWNER).load(number) == (self.replica.durable[number], None)
        shutil.rmtree(image)
        self.count += 1


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(pieces, "PIECE_BYTES", 4000)
    monkeypatch.setattr(state, "COPY_BYTES", 0)
    monkeypatch.setattr(system, "sync_data", lambda descriptor: None)
    monkeypatch.setattr(log_file, "sync_folder", lambda folder: None)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", [Table, PythonTable], ids=["default", "python"])
def test_no_power_cut_loses_a_version_while_an_old_log_is_converted_or_later(tmp_path, monkeypatch, kind, seed):
    random, replica = Random(seed), Replica(tmp_path / "replica", kind)
    with monkeypatch.context() as old:
        old.setattr(log_file, "STATE_LOG_FORMAT", 2 + seed % 2)
        old.setattr(pieces, "PIECE_BYTES", 1 << 30)
        for _ in range(2):
            replica.transfer(other_state(random))
        replica.stabilise()
    old_files = list(replica.folder.iterdir())
    replica.restart()
    cuts = PowerCuts(replica, random, monkeypatch)

    while cuts.count < 120 or any(path.exists() for path in old_files):
        assert cuts.count < 1000, "compaction never removes the old files"
        change(replica.table, random, random.randrange(30))
        match random.randrange(16):
            case 0:
                replica.transfer(other_state(random))
            case 1:
                assert replica.restart() is None
                assert replica.leaves() == replica.durable[replica.stable]
            case 2:
                replica.table.clear()
                change(replica.table, random, 200)
            case 3:
                replica.service.revert()
            case _:
                replica.checkpoint(lambda: change(replica.table, random, 10))
        if random.random() < 0.6:
            replica.stabilise()


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("is_running", [True, False])
def test_damaged_rows_are_detected_and_repaired(tmp_path, is_running, seed):
    random, replica = Random(seed), Replica(tmp_path)
    for count in [3000] + [10] * 8:
        change(replica.table, random, count, keys=3000)
        replica.checkpoint()
        replica.stabilise()
    right, rotten = replica.leaves(), random.choice(sorted(tmp_path.iterdir()))
    data = bytearray(rotten.read_bytes())
    data[random.randrange(len(data) - STATE.sector)] ^= 1
    rotten.write_bytes(data)

    if not is_running:
        assert replica.restart().startswith(str(rotten))
        replica.transfer(right)
        replica.stabilise()
        assert StateLog(tmp_path, OWNER).load(replica.stable).leaves == right
    while replica.log.passes < 2:
        replica.log.look(1 << 20)
    asyncio.run(replica.service.write_again(lambda: replica.log.lacks_leaves))

    assert not rotten.exists()
    assert replica.restart() is None
    assert replica.leaves() == right


@pytest.mark.parametrize("hot_keys", [4000, 300])
def test_a_write_costs_a_few_rows_and_the_files_stay_bounded(tmp_path, monkeypatch, hot_keys):
    random, replica = Random(1), Replica(tmp_path, bits=3)
    for key in range(4000):
        replica.table.put(b"%d" % key, bytes(100))
    replica.checkpoint()
    live, written, append = sum(map(len, replica.leaves().values())), [], state.LogFile.append
    monkeypatch.setattr(state.LogFile, "append", lambda file, data: (written.append(len(data)), append(file, data)))

    for _ in range(60):
        for _ in range(200):
            replica.table.put(b"%d" % random.randrange(hot_keys), random.randbytes(100))
        replica.checkpoint()
        replica.stabilise()
        assert replica.size() <= PEAK_FACTOR * live + 4 * 36_000  # compaction lags by a few checkpoints

    assert sum(written) / (60 * 200) < 500  # a leaf has 6,700 bytes


def test_a_restart_holds_the_state_only_once(tmp_path, monkeypatch):
    monkeypatch.setattr(pieces, "PIECE_BYTES", 50_000)
    monkeypatch.setattr(state, "_GROUP_BYTES", 50_000)
    replica = Replica(tmp_path, PythonTable, bits=4)  # whose memory tracemalloc sees
    for step in (1, 3):
        for key in range(0, 500, step):
            replica.table.put(b"%d" % key, bytes([step]) * 10_000)
        replica.checkpoint()
    replica.stabilise()

    tracemalloc.start()
    try:
        replica.restart()
        running, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert 5_000_000 < running <= peak < 1.25 * running


def test_a_transfer_frees_each_piece_and_ends_though_the_disk_hangs(monkeypatch):
    monkeypatch.setattr(durable_service, "PIECE_WAIT_SECONDS", 0.001)
    fetched, left = other_state(Random(1)), []
    service = DurableService(Service(), lambda number, changes: left.append((number, len(fetched))) or Future())

    service.install(5, fetched)

    assert [number for number, _ in left] == [PARTIAL] * (len(left) - 1) + [5]
    assert 16 > left[0][1] > left[1][1]
    assert leaves_of(service, 5, service.digest(5)) == other_state(Random(1))


def test_a_subclass_can_read_all_leaves_after_they_are_installed():
    class Reading(Service):
        def install(self, sequence_number, leaves):
            super().install(sequence_number, leaves)
            self.seen = dict(leaves)

    inner = Reading()
    DurableService(inner, None).begin(1, other_state(Random(1)))

    assert inner.seen == other_state(Random(1))
