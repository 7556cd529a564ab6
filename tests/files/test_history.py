"""`quorate history` shows file operations by their paths."""

import os
from contextlib import closing
from random import Random

import pytest

from quorate.files.history import PathNarrator
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, Caller, encode_call, is_refusal
from quorate.files.protocol.operations import FOUND, ROOT
from support.core.history import Shop
from support.files.machine import Machine

PHOTOS, ANN, DIARY = 2, 3, 4


def call(*steps, uid=0, token=b""):
    return encode_call(Call(steps[-1], Caller(uid), steps[:-1], token=token))


@pytest.fixture
def shop(tmp_path):
    """Its full backup has /photos/ann/diary."""
    shop = Shop(tmp_path, service="quorate.files")
    folders = op.MakeDirectory(ROOT, b"photos", 0o777), op.MakeDirectory(FOUND, b"ann", 0o777)
    shop.send(call(*folders, op.Create(FOUND, b"diary", 0o666)))
    shop.back_up()
    return shop


def lines(shop, *options):
    return [(one["operation"], one["result"]) for one in shop.history(*options)]


def test_the_removal_of_a_tree_names_its_beginning_among_commits(shop):
    def commit():
        shop.send(call(op.Create(PHOTOS, b"journal")))
        shop.send(call(op.Unlink(PHOTOS, b"journal")))

    commit()
    commit()
    shop.send(call(op.Create(ROOT, b"photos0"), op.Create(ANN, b"own")))
    shop.send(call(op.Unlink(ROOT, b"photos0")), call(op.Unlink(ANN, b"own"), uid=5))
    first = shop.send(call(op.Unlink(ANN, b"diary")))
    commit()
    shop.send(call(op.RemoveDirectory(PHOTOS, b"ann")))
    shop.send(call(op.RemoveDirectory(ROOT, b"photos")))
    shop.back_up()
    assert lines(shop, "--grep", "default:/photos (whole") == [
        (f"uid 0: RemoveDirectory default:/photos (whole before batch {first})", "OK")
    ]


def test_each_operation_has_the_path_of_its_moment(shop):
    write, removal = op.Write(DIARY, 0, b"dear"), call(op.Unlink(ANN, b"diary"), uid=1000, token=b"1")
    shop.send(
        call(write, uid=1000),
        call(op.Rename(ROOT, b"photos", ROOT, b"pictures"), op.Link(DIARY, ROOT, b"link")),
        call(op.Rename(ROOT, b"pictures", ROOT, b"undone"), op.Unlink(ROOT, b"missing")),
        call(op.SetAttributes(DIARY, mode=0o640)),
    )
    shop.send(removal, call(op.Create(ANN, b"diary"), op.Write(FOUND, None, b"new")), removal)
    shop.send(call(op.Unlink(ROOT, b"link")), call(write), call(op.Write(DIARY + 1, 1, b"")), b"\xc1")
    shop.back_up()
    assert lines(shop) == [
        ("uid 1000: Write default:/photos/ann/diary offset=0 4 bytes", "OK"),
        ("uid 0: Rename default:/photos default:/pictures; Link default:/pictures/ann/diary default:/link", "OK"),
        ("uid 0: Rename default:/pictures default:/undone; Unlink default:/missing", "ENOENT"),
        ("uid 0: SetAttributes default:/link = default:/pictures/ann/diary mode=640", "OK"),
        ("uid 1000: Unlink default:/pictures/ann/diary", "OK"),
        ("uid 0: Create default:/pictures/ann/diary; Write default:/pictures/ann/diary appending 3 bytes", "OK"),
        ("uid 1000: Unlink default:/pictures/ann/diary", "OK"),  # only answered again
        ("uid 0: Unlink default:/link", "OK"),
        ("uid 0: Write inode 4 offset=0 4 bytes", "ESTALE"),
        ("uid 0: Write default:/pictures/ann/diary offset=1 0 bytes", "OK"),
        ("a malformed call of 1 bytes", "EINVAL"),
    ]


def test_a_search_finds_names_and_no_contents(shop):
    name = b"K\xc3\xb6ln \xff; Unlink\n"
    shop.send(call(op.Create(PHOTOS, name), op.Write(FOUND, 0, b"secret"), op.SetXattr(FOUND, b"user.a", b"secret")))
    shop.send(call(op.Lookup(PHOTOS, name), op.Read(FOUND)), call(op.ReadDirectory(ANN)))
    shop.back_up()
    assert lines(shop, "--grep", "secret") == lines(shop, "--grep", "diary") == []
    found = lines(shop, "--grep", f"photos/{os.fsdecode(name).upper()}")
    path = r"default:/photos/Köln \xff\; Unlink\n"
    assert found[1:] == [(f"uid 0: Lookup {path}; Read {path}", "OK")]


@pytest.mark.parametrize("seed", range(3))
def test_paths_agree_with_those_of_the_local_disk(tmp_path, seed):
    """Random changes, which are judged by the inodes of a local tree. A narrator may begin at any moment."""
    random, machine, inodes = Random(seed), Machine(), {}
    machine.run(op.SetVolume(b"other", 1 << 30, 1000))
    root = machine.run(op.GetRoot(b"other")).inode

    def inode_of(path):
        return root if path == tmp_path else inodes[path.stat().st_ino]

    def change(narrator):
        paths = sorted(tmp_path.rglob("*"))
        old, folder = random.choice([tmp_path, *paths]), random.choice([tmp_path, *filter(os.path.isdir, paths)])
        new = folder / random.choice("abcd")
        there, here = (inode_of(folder), new.name.encode()), old in paths and (inode_of(old.parent), old.name.encode())
        choices = [(op.MakeDirectory(*there), new.mkdir), (op.Create(*there), new.touch)]
        if here:
            choices += [(op.Rename(*here, *there), lambda: old.rename(new)), (op.Unlink(*here), old.unlink)]
            choices += [(op.Link(inode_of(old), *there), lambda: new.hardlink_to(old))]
        step, locally = random.choice(choices)
        if not is_refusal(narrator.execute(machine.service, call(step), machine.context())):
            locally()
            if new.exists():
                inodes[new.stat().st_ino] = machine.run(op.Lookup(*there)).file.inode
        narrator.end_batch()

    for _ in range(3):
        with closing(PathNarrator(machine.service)) as narrator:
            for _ in range(40):
                change(narrator)
            for path in (paths := list(tmp_path.rglob("*"))):
                shown = narrator.describe(call(op.Hold(inode_of(path)))).removeprefix("uid 0: Hold ").split(" = ")
                assert set(shown) == {f"other:/{one.relative_to(tmp_path)}" for one in paths if one.samefile(path)}
