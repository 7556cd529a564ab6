"""An increment holds the difference between two certified states, so its end is restored without a replay."""

import os
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from random import Random
from unittest.mock import patch

import msgspec
import pytest

from quorate.admin import backup_folder
from quorate.backup.gathering import Node, nodes_of
from quorate.backup.history import collection
from quorate.backup.history.archive import Archive, anchor_for
from quorate.backup.history.chain import open_chain
from quorate.backup.history.changes import Change, Form, applied, change_between
from quorate.backup.history.parts import Part
from quorate.backup.replay import Executor
from quorate.backup.rotation import files_in
from quorate.core.ports import Context
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, encode_call
from quorate.folders.folder import load_replica
from quorate.messages.tree import NodeKind
from quorate.redis.tools import redis_operation
from quorate.runtime.disk.durability import find
from quorate.services.counter import CounterService
from support.core.group import key_pair
from support.core.history import Shop


def command(shop, *words):
    return shop.send(redis_operation([str(word).encode() for word in words]))


def fill(shop, turn, keys):
    command(shop, "MSET", *(part for key in keys for part in (key, f"value {turn} {key}")))


def merged(shop):
    with open_chain(Archive(shop.folder, anchor_for(shop.folder, shop.keys, None)).latest()) as chain:
        return list(chain.nodes())


def held(shop, number):
    core = shop.group.core(0)
    return list(nodes_of(core.service, number, core.checkpoints.held[number].service_digest))


@pytest.fixture
def cache(tmp_path):
    """Redis without history, whose folder has a full backup of some keys."""
    cache = Shop(tmp_path, limit=0, service="redis")
    fill(cache, 0, range(300))
    cache.back_up()
    return cache


@pytest.mark.parametrize("limit", [0, 1 << 20])
def test_backup_6_the_end_of_each_file_is_restored_without_a_batch(tmp_path, monkeypatch, limit):
    shop, ends = Shop(tmp_path, limit), []
    for _ in range(4):
        ends.append(shop.back_up()["sequence_number"] + 1)
        shop.send(b"add 1")
    assert [path.suffix for path in files_in(shop.folder)] == [".backup", *[".increment"] * 3]
    assert ("only the ends" in shop.run("verify").stdout) == (not limit)
    monkeypatch.delattr(Executor, "step")
    assert [shop.restored_total(f"end-{end}", "--before", end) for end in ends] == [0, 1, 2, 3]
    assert shop.restored_total("newest") == 3


def test_a_moment_replays_only_its_own_increment_and_history_goes_on(shop, monkeypatch):
    shop.send(b"add 1")
    shop.back_up()
    number = shop.send(b"add 20")
    shop.send(b"add 300")
    shop.back_up()
    execute = CounterService.execute
    monkeypatch.setattr(
        CounterService, "execute", lambda self, call, context: execute(self, call.replace(b"1", b"7"), context)
    )
    assert shop.restored_total("past", "--before", number + 1) == 21
    assert [one["result"] for one in shop.history(code=1)] == ["unproven: the replay differs", "21", "321"]
    assert [one["result"] for one in shop.history("--since", number)] == ["21", "321"]


@pytest.mark.parametrize("seed", range(3))
def test_the_merged_state_is_that_of_the_replicas(cache, seed):
    random = Random(seed)
    for turn in range(1, 10):
        keys = random.sample(range(400), random.choice([1, 30, 300]))
        random.choice([
            lambda: fill(cache, random.choice([0, turn]), keys),  # noqa: B023
            lambda: fill(cache, 0, range(300)),
            lambda: command(cache, "DEL", *keys),  # noqa: B023
            lambda: command(cache, "FLUSHALL"),
            lambda: None,
        ])()  # fmt: skip
        made = cache.back_up()
        assert made["file"].endswith(".increment")
        assert merged(cache) == held(cache, made["sequence_number"])
    cache.run("verify")


def test_the_changes_of_a_store_are_restored_without_a_batch(tmp_path, monkeypatch):
    def call(*steps):
        return encode_call(Call(steps[-1], after=steps[:-1]), can_wait=True)

    shop = Shop(tmp_path, service="quorate.files")
    shop.client.between = lambda: shop.group.advance(10)
    for steps in (
        [op.Create(op.ROOT, b"gone"), op.Write(op.FOUND, 0, b"old" * 3000)],
        [op.Create(op.ROOT, b"kept"), op.Write(op.FOUND, 0, b"new" * 3000)],
        [op.Unlink(op.ROOT, b"gone"), op.Lookup(op.ROOT, b"kept"), op.Write(op.FOUND, 0, b"NEW")],
    ):
        shop.send(call(*steps))
        made = shop.back_up()
    assert merged(shop) == held(shop, made["sequence_number"])
    monkeypatch.delattr(Executor, "step")
    shop.run("restore", tmp_path / "new", "--yes")
    found, context = find(load_replica(tmp_path / "new/replica-0")), Context(bytes(32), 2**60, bytes(32), 99)
    with closing(found.keeper or found.service.stored_tree):
        assert b"NEWnew" in found.service.execute(call(op.Lookup(op.ROOT, b"kept"), op.Read(op.FOUND, 0, 6)), context)


def test_an_increment_has_only_the_changed_rows():
    rows = [part for key in range(100) for part in (b"%03d" % key, b"x" * 100)]
    before = Node((1,), NodeKind.LEAF, msgspec.msgpack.encode(rows))
    after = before._replace(data=msgspec.msgpack.encode([b"001", b"new", *rows[4:]]))
    change = change_between(before, after)
    assert (change.form, applied(before, [change])) == (Form.ROWS, after)
    assert len(change.data) < 30


def test_unchanged_subtrees_are_not_fetched(cache):
    asked = set()
    cache.client.twists |= dict.fromkeys(range(4), lambda answer: asked.update(answer.paths) or answer)
    fill(cache, 1, [7])
    cache.back_up()
    assert 0 < len(asked) < 10


def test_backup_6_a_replica_that_serves_wrong_rows_is_named(cache):
    def lie(answer):
        return answer._replace(data=tuple(one.replace(b"value", b"VALUE") for one in answer.data))

    cache.client.twists[1] = lie
    cache.client.between = lambda: cache.group.advance(10)
    fill(cache, 1, range(1000))
    made = cache.back_up()
    assert made["liars"] == [1]
    assert merged(cache) == held(cache, made["sequence_number"])


def test_backup_6_a_row_that_the_administrator_has_forged_and_signed_is_refused(cache, tmp_path):
    fill(cache, 1, range(10))
    path = Path(cache.back_up()["file"])
    fill(cache, 2, range(10))  # so the newest state does not show the forgery
    cache.back_up()
    body, key = path.read_bytes()[:-128].replace(b"value 1", b"value 9", 1), key_pair(200)
    body += key.public_key + key.sign(b"quorate increment" + sha256(body).digest())
    path.write_bytes(body + sha256(body).digest())
    assert f"{path}: with the files before it, it does not make the state" in cache.run("verify", code=1).stdout
    assert path.name in cache.back_up(code=8)["gap"]


def test_a_restore_names_the_full_backup_if_that_is_damaged(cache, tmp_path):
    fill(cache, 1, range(10))
    cache.back_up()
    full, increment = files_in(cache.folder)
    full.write_bytes(full.read_bytes().replace(b"value 0 299", b"value 0 298"))
    refusal = cache.run("restore", tmp_path / "restored", code=1).stderr
    assert (full.name in refusal, increment.name in refusal) == (True, False)


FORGERIES = {
    "omitted": lambda changes: changes[:-1],
    "none": lambda changes: [],
    "added": lambda changes: [*changes, Change((2**20,), Form.LEAF, b"more")],
    "reversed": lambda changes: changes[::-1],
    "rows": lambda changes: [*changes[:-1], Change(changes[-1].path, Form.ROWS, b"\xc1")],
    "huge": lambda changes: [Change((), Form.CHILDREN, msgspec.msgpack.encode((2**60, {}))), *changes[1:]],
}


@pytest.mark.parametrize("name", [*FORGERIES, "unchanged leaf"])
def test_the_read_back_and_verify_refuse_wrong_changes(cache, monkeypatch, name):
    def overwrite(changes):
        changed = {change.path for change in changes}
        path = next(node.path for node in before if node.kind is NodeKind.LEAF and node.path not in changed)
        return sorted([*changes, Change(path, Form.LEAF, b"other")], key=lambda change: change.path)

    before, changes = merged(cache), collection._changes
    fill(cache, 1, range(3))
    monkeypatch.setattr(collection, "_changes", lambda *given: FORGERIES.get(name, overwrite)(list(changes(*given))))
    made = cache.back_up(code=8)
    assert made["file"].endswith(".backup")
    (wrong,) = cache.folder.glob("*.increment")
    assert wrong.name in made["gap"]
    assert f"UNUSABLE: {wrong}" in cache.run("verify", code=1).stdout


@pytest.mark.parametrize("damage", [Path.unlink, lambda path: os.truncate(path, path.stat().st_size - 1)])
@pytest.mark.parametrize("index", [0, 1])
def test_a_cut_or_missing_file_is_refused(cache, tmp_path, damage, index):
    for turn in (1, 2):
        fill(cache, turn, [1])
        cache.back_up()
    damage(files_in(cache.folder)[index])
    cache.run("verify", code=1)
    cache.run("restore", tmp_path / "new", code=1)
    cache.back_up(code=8)


def test_changes_need_their_full_backup_although_batches_lead_past_it(shop, tmp_path):
    shop.send(b"add 1")
    full = Path(shop.back_up("--keep", "5")["file"])
    shop.send(b"add 1")
    shop.back_up()
    full.unlink()
    assert "no usable file ends at" in shop.run("verify", code=1).stdout
    shop.run("restore", tmp_path / "new", code=1)
    shop.back_up(code=8)
    assert shop.restored_total("new") == 2


def test_after_an_increment_without_a_state_the_history_leads_up_to_a_full_backup(shop):
    shop.send(b"add 1")
    Path(shop.back_up("--keep", "5")["file"]).unlink()
    assert "a restore executes them" in shop.run("verify").stdout
    assert shop.restored_total("replayed") == 1
    shop.send(b"add 1")
    assert shop.back_up()["file"].endswith(".interim.backup")
    assert [one["result"] for one in shop.history()] == ["1", "2"]


def test_a_long_chain_gets_a_full_backup_that_displaces_nothing(shop, monkeypatch):
    monkeypatch.setattr(backup_folder, "CHAIN_MAX", 2)
    made = []
    for _ in range(7):
        shop.send(b"add 1")
        made.append(shop.back_up("--incremental", "--keep", "1")["file"].endswith(".interim.backup"))
    assert made == [False, False, True, False, False, True, False]
    assert [one["result"] for one in shop.history()] == list("1234567")
    assert [Path(shop.back_up("--keep", "1")["file"])] == files_in(shop.folder)


def test_a_merge_keeps_no_increment_open(cache):
    for turn in range(5):
        fill(cache, turn, range(3))
        cache.back_up()
    span, before = Archive(cache.folder, anchor_for(cache.folder, cache.keys, None)).latest(), os.listdir("/dev/fd")
    with open_chain(span) as chain:
        next(chain.nodes())
        assert len(os.listdir("/dev/fd")) <= len(before) + 1


def test_a_run_visits_each_file_a_fixed_number_of_times(shop, monkeypatch):
    def visits_after(runs):
        for _ in range(runs):
            shop.back_up()
        with patch.object(Part, "sources", property(lambda part: visits.append(1) or part[at])):
            visits.clear()
            shop.back_up()
        return len(visits)

    visits, at = [], Part._fields.index("sources")
    few, more, most = map(visits_after, (1, 4, 4))
    assert most - more == more - few
