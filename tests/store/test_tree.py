"""A store against a dictionary, and what it does with a disk that is damaged, full or slow."""

import errno
import os
from contextlib import closing, suppress
from random import Random
from types import SimpleNamespace

import pytest

from quorate import Context, Store, StoreService
from quorate.errors import NotReady
from quorate.messages.tree import EMPTY
from quorate.store import gathering, lmdb_engine, tree
from quorate.store.engine import MemoryEngine
from quorate.store.layout import key_of, path_of_block
from quorate.store.lmdb_engine import LmdbEngine

CONTEXT = Context(b"", 0, b"", 0)
PLACES = (b"", b"a", b"b", b"c", 0, 1, 64, 5000, Store.BLOCKS - 1)


def opened(engine, number=0, root=EMPTY):
    store = Store()
    store.tree.open(engine, number, root)
    return store


def change(store, place, value):
    if isinstance(place, int):
        store.write_block(place, value or b"")
    elif value is None:
        store.delete(place)
    else:
        store.put(place, value)


def digest_of(model):
    store = Store()
    for place, value in model.items():
        change(store, place, value)
    return store.tree.write_checkpoint(1)


def keys_of(store, root):
    return {key_of(path, digest) for path, digest, _ in store.tree.nodes.walk(root)}


def filled(engine, blocks=200):
    store = opened(engine)
    for number in range(blocks):
        store.write_block(number, b"%d" % number * 100)
    store.tree.write_checkpoint(1)
    return store


def transfer(source, store, most=10**9):
    """Returns how many nodes were fetched. It stops, as if killed, after *most*."""
    store.tree.gather(source.tree.root)
    count = 0
    while not store.tree.is_gathered():
        for path, digest in (store.tree.find_lacking() or {}).items():
            store.tree.stage(path, digest, source.tree.fetch(1, path))
            if (count := count + 1) == most:
                store.tree.nodes.flush()
                return count
    store.tree.adopt(1)
    return count


@pytest.mark.parametrize("seed", range(4))
def test_it_is_a_dictionary_through_reverts_and_crashes(seed, tmp_path, monkeypatch):
    monkeypatch.setattr(tree, "CHANGED_BYTES_MAX", 2000)
    monkeypatch.setattr(tree, "COST_A_CALL", 30_000)
    random = Random(seed)
    with closing(MemoryEngine() if seed else LmdbEngine(tmp_path)) as engine:
        store, model, number, stable = opened(engine), {}, 0, 0
        models, roots = {0: {}}, {0: EMPTY}
        for _ in range(2500 if seed else 600):
            dice = random.random()
            if dice < 0.6:
                place = random.choice(PLACES)
                model[place] = random.choice((None, b"", b"x", b"y" * 900))
                change(store, place, model[place])
            elif dice < 0.65:
                store.tree.revert()
                model = dict(models[number])
            elif dice < 0.72:
                number += 1
                store.tree.checkpoint(number)
                models[number], roots[number] = dict(model), digest_of(model)
            elif dice < 0.9:
                assert store.tree.digest(number) in (None, roots[number])
                store.tree.scrub(stable)
            elif dice < 0.95:
                store.tree.release(random.sample(range(number + 1), min(number, 2)))
            elif dice < 0.99:
                store.tree.stabilise(stable := random.randint(stable, max(stable, number - 1)))
            else:
                store, number, model = opened(engine, stable, roots[stable]), stable, dict(models[stable])
            place = random.choice(PLACES)
            if isinstance(place, int):
                assert store.read_block(place) == (model.get(place) or b"")
            else:
                assert store.get(place) == model.get(place)
            assert store.tree.damage is None
        root = store.tree.write_checkpoint(number + 1)
        store.tree.release(())
        store.tree.stabilise(number + 1)
        for _ in range(50):
            store.tree.scrub(number + 1)
        assert set(engine.keys_after(b"", 10**6)) == keys_of(store, root)


def test_st_7_an_interrupted_transfer_goes_on_where_it_was(monkeypatch):
    monkeypatch.setattr(gathering, "MISSING_MAX", 10)
    source, engine = filled(MemoryEngine()), MemoryEngine()
    assert transfer(source, opened(engine), most=100) == 100
    assert transfer(source, opened(engine)) == len(keys_of(source, source.tree.root)) - 100


def test_an_interrupted_repair_is_not_taken_for_a_whole_state():
    source, engine = filled(MemoryEngine()), MemoryEngine()
    transfer(source, opened(engine, 1, source.tree.root), most=3)
    store = opened(engine, 1, source.tree.root)
    assert store.tree.damage == "a repair of the store has not ended"
    transfer(source, store)
    assert engine.values == source.tree.nodes.engine.values


def test_the_scrubber_rests_between_passes_over_the_same_tree():
    store, path = filled(engine := MemoryEngine()), path_of_block(190)
    store.tree.scrub(1)
    engine.values[key_of(path, store.tree.nodes.digest_at(store.tree.root, path))] = b"rotten"
    for _ in range(tree.RESTING_ROUNDS):
        store.tree.scrub(1)
    assert store.tree.damage is None
    store.tree.scrub(1)
    assert store.tree.damage is not None


def test_scrubbing_finds_a_rotten_node_and_only_that_is_fetched(monkeypatch):
    monkeypatch.setattr(tree, "SCRUBBED_A_ROUND", 200_000)
    source, store = filled(MemoryEngine()), filled(engine := MemoryEngine())
    path = path_of_block(190)
    engine.values[key_of(path, store.tree.nodes.digest_at(store.tree.root, path))] = b"rotten"
    store.tree.scrub(1)
    assert store.tree.damage is None
    for _ in range(20):
        store.tree.scrub(1)
    assert store.tree.damage is not None
    assert (transfer(source, store), store.tree.damage, store.read_block(190)) == (1, None, b"190" * 100)


@pytest.mark.parametrize("seed", range(16))
def test_a_damaged_file_gives_no_wrong_answer_and_is_repaired(seed, tmp_path):
    source, random, file = filled(MemoryEngine()), Random(seed), tmp_path / "store.mdb"
    filled(LmdbEngine(tmp_path)).tree.nodes.engine.close()
    at = random.randrange(0, file.stat().st_size, 512) if seed else 0
    with file.open("r+b") as opened_file:
        os.truncate(file, at) if seed % 4 == 1 else os.pwrite(opened_file.fileno(), random.randbytes(4096), at)
    with closing(LmdbEngine(tmp_path)) as engine:
        store = opened(engine, 1, source.tree.root)
        for _ in range(2):
            for number in range(200):
                with suppress(NotReady):
                    assert store.read_block(number) == source.read_block(number)
            transfer(source, store)
        assert keys_of(store, store.tree.root) == keys_of(source, source.tree.root)


def test_a_full_disk_delays_a_checkpoint_and_changes_no_result(tmp_path, monkeypatch):
    monkeypatch.setattr(lmdb_engine, "_MAP_BYTES_MAX", 1 << 20)
    monkeypatch.setattr(tree, "CHANGED_BYTES_MAX", 1 << 20)
    model = {number: bytes([number]) * 65536 for number in range(150)}
    with closing(LmdbEngine(tmp_path)) as engine:
        store = opened(engine)
        for number, data in model.items():
            store.write_block(number, data)
        with pytest.raises(OSError) as raised:
            store.tree.write_checkpoint(1)
        assert (raised.value.errno, store.read_block(7)) == (errno.ENOSPC, model[7])
        monkeypatch.setattr(lmdb_engine, "_MAP_BYTES_MAX", 1 << 30)
        assert store.tree.write_checkpoint(1) == digest_of(model)


@pytest.mark.parametrize(("free", "number"), [(0, errno.ENOSPC), (4096, errno.EIO)])
def test_a_short_write_to_a_full_disk_is_named_so(tmp_path, monkeypatch, free, number):
    monkeypatch.setattr(lmdb_engine, "disk_usage", lambda _: SimpleNamespace(free=free))
    with closing(LmdbEngine(tmp_path)) as engine:
        assert engine._translated(SimpleNamespace(code=errno.EIO)).errno == number


def test_a_service_cannot_turn_damage_into_a_result_or_miss_a_tick():
    class Careless(StoreService):
        def execute(self, operation, context):
            with suppress(Exception):
                return self.store.read_block(0)
            return b"nothing"

        def next_deadline(self):
            return int(self.store.get(b"due") or 10**15)

    service = Careless()
    service.stored_tree.open(MemoryEngine(), 1, b"x" * 32)
    assert service.next_deadline() == 0
    for call in (lambda: service.execute(b"", CONTEXT), lambda: service.tick(CONTEXT)):
        with pytest.raises(NotReady):
            call()


@pytest.mark.parametrize(
    ("place", "value"),
    [("a", b""), (b"a", "x"), (bytes(1025), b""), (b"a", bytes(65537)), (-1, b""), (2**30, b"")],
    ids=range(6),
)
def test_bad_input_changes_nothing(place, value):
    store = Store()
    with pytest.raises((TypeError, ValueError)):
        change(store, place, value)
    assert store.tree.write_checkpoint(1) == EMPTY


def test_digests_never_change():
    assert (
        digest_of({b"key": b"value", 70: b"block"}).hex()
        == "9291e48bf4019764b2055f56cc5b12cdab4ecb75672fa02afba0ae53d87e9947"
    )


def test_damage_to_the_first_state_is_repaired_without_peers():
    """Nobody vouches for checkpoint 0, so it cannot be fetched."""
    store, engine = Store(), MemoryEngine()
    store.put(b"first", b"row")
    store.tree.open(engine)
    whole = dict(engine.values)
    engine.values = dict.fromkeys(whole, b"rotten")

    assert store.get(b"first") == b"row"
    store.tree.scrub(0)
    assert (store.tree.damage, engine.values) == (None, whole)


@pytest.mark.parametrize("changed_bytes_max", [0, 1 << 20])
@pytest.mark.parametrize("is_declared", [False, True])
def test_a_changed_leaf_counts_as_growth_once_in_an_interval(monkeypatch, changed_bytes_max, is_declared):
    monkeypatch.setattr(tree, "CHANGED_BYTES_MAX", changed_bytes_max)
    store = opened(MemoryEngine())
    store.deterministic_access = is_declared
    for begin in (store.tree.revert, lambda: store.tree.write_checkpoint(1)) * 2:
        begin()
        is_counted = is_declared or store.read_block(0) != bytes(200)
        before = store.tree.headroom[0]
        for size in (100, 300, 0, 200):
            store.write_block(0, bytes(size))
        assert before - store.tree.headroom[0] == (1024 + 200 if is_counted else 0)


@pytest.mark.parametrize("interruption", [None, "restart", "newer tree"])
def test_a_transfer_that_lacks_room_keeps_only_what_the_new_tree_has(monkeypatch, interruption):
    monkeypatch.setattr(tree, "PRUNE_AFTER_BYTES", 0)
    engine, source = MemoryEngine(), filled(MemoryEngine(), 50)
    for number in range(5000, 5150):
        source.write_block(number, b"new")
    source.tree.write_checkpoint(1)
    old = filled(engine).tree.root
    store = opened(engine, 1, old)
    store.tree.gather(source.tree.root)
    store.tree.make_room()
    if interruption:
        transfer(source, store, most=5)
    if interruption == "restart":
        store = opened(engine, 1, old)
        assert store.tree.damage
        store.tree.gather(source.tree.root)
        store.tree.make_room()
    elif interruption:
        source.write_block(60, b"60" * 100)  # as in the old tree
        source.tree.write_checkpoint(1)
    assert transfer(source, store) < 170
    assert len(engine.values.keys() - keys_of(store, source.tree.root)) <= 5
    for _ in range(10):
        store.tree.collect_garbage()
    assert (store.tree.damage, set(engine.values)) == (None, keys_of(store, source.tree.root))
