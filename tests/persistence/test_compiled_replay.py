"""A state log loads to the same leaves and tables with the native extension and without it, also when it is torn."""

from __future__ import annotations

from random import Random

import msgspec
import pytest

from quorate.messages.rows import RowChanges
from quorate.persistence import state
from quorate.persistence.state import StateLog
from quorate.persistence.state_entries import Leaf, Replay, Rows
from quorate.redis.engine.values import Entry, EntryCodec
from quorate.state import Shape, Table
from quorate.state.table import Table as PythonTable
from support.needs import needs_native

pytestmark = needs_native

SHAPE = Shape(2, 2)
VERSIONS = 25


def write_log(folder, owner, random):
    """Return the digest of each version."""
    log, table, changes = (
        StateLog(folder, owner, segment_bytes=40_000, room=4096),
        Table(EntryCodec(), SHAPE),
        RowChanges(),
    )
    log.load(0)
    table.record_changes(changes)
    digests = {}
    for version in range(1, VERSIONS + 1):
        for _ in range(400 if version == 1 else random.randrange(40)):
            key = b"%d" % random.randrange(400) * random.choice([1, 1, 1, 100])
            value = random.choice([None, b"", random.randbytes(random.randrange(60)), bytes(1100), {b"field": b"1"}])
            table.delete(key) if value is None else table.put(
                key, Entry(value, version, random.choice([0, 0, 1 << 41]))
            )
        digests[version] = table.checkpoint(version)
        log.write(version, changes)
        changes.clear()
    log.close()
    return digests


def tear(folder, random):
    path = random.choice(sorted(folder.glob("state-*.log")))
    data = path.read_bytes()
    at = random.randrange(len(data) // 4, len(data))
    path.write_bytes(data[:at] + random.choice([b"", bytes(512) + data[at + 512 :]]))


def load(folder, owner, version, kind):
    loaded, table = StateLog(folder, owner).load(version), kind(EntryCodec(), SHAPE)
    table.install(version, loaded.leaves)
    indexed = [key for key in table if table.get(key).deadline or isinstance(table.get(key).value, dict)]
    assert table.keys_to_index(()) == indexed
    return table.digest(version), loaded, indexed


@pytest.mark.parametrize("is_torn", [False, True])
@pytest.mark.parametrize("seed", range(4))
def test_both_load_the_same_state(tmp_path, owner, monkeypatch, seed, is_torn):
    random = Random(seed)
    digests = write_log(tmp_path, owner, random)
    if is_torn:
        tear(tmp_path, random)
    versions = [*random.sample(range(1, VERSIONS), 3), VERSIONS]

    natively = [load(tmp_path, owner, version, Table) for version in versions]
    monkeypatch.setattr(state, "Replay", Replay)

    assert natively == [load(tmp_path, owner, version, PythonTable) for version in versions]
    assert is_torn or [digest for digest, _, _ in natively] == [digests[version] for version in versions]


def test_what_is_replayed_natively_is_what_python_makes_of_it_even_if_it_is_damaged():
    def replayed(kind, leaf, rows):
        replay = kind()
        try:
            replay.apply(1, msgspec.msgpack.encode([Leaf((2, 300), bytes(leaf)), Rows((2, 300), bytes(rows))]))
            return replay.finish()[0]
        except (msgspec.DecodeError, ValueError):
            return None

    random, compared = Random(0), 0
    leaf = msgspec.msgpack.encode([b"a", 1, b"b", (b"", 2, 0), b"d", "ok"])
    rows = msgspec.msgpack.encode([(b"a",), (b"c", {1: None}), (b"d", 255)])
    assert replayed(state.Replay, leaf, rows) == {
        (2, 300): msgspec.msgpack.encode([b"b", (b"", 2, 0), b"c", {1: None}, b"d", 255])
    }
    for _ in range(3000):
        parts = [bytearray(leaf), bytearray(rows)]
        damaged = random.choice(parts)
        damaged[random.randrange(len(damaged))] = random.choice([random.randrange(256), 0x90, 0x91, 0x92, 0xC0, 0xC4])
        if (natively := replayed(state.Replay, *parts)) is not None:
            assert natively == replayed(Replay, *parts)
            compared += 1
    assert 100 < compared < 2900
