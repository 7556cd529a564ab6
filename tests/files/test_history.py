"""`quorate history` shows file operations by their paths."""

import os
import re
from contextlib import closing
from functools import reduce
from random import Random

import pytest

from quorate.files.history import PathNarrator
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, Caller, encode_call, is_refusal
from quorate.files.protocol.operations import FOUND, ROOT
from support.core.history import Shop
from support.files.machine import SECOND, Machine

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
        shop.send(call(op.Create(PHOTOS, b"db-journal")))
        shop.send(call(op.Lookup(PHOTOS, b"db"), op.Write(FOUND, 0, b"a")))
        shop.send(call(op.Unlink(PHOTOS, b"db-journal")))

    shop.send(call(op.Create(PHOTOS, b"db"), op.Create(ROOT, b"photos0")))
    commit()
    shop.send(call(op.Unlink(ROOT, b"photos0")))
    first = shop.send(call(op.Unlink(ANN, b"diary")))
    shop.send(call(op.RemoveDirectory(PHOTOS, b"ann")))
    commit()
    second = shop.send(call(op.Unlink(PHOTOS, b"db"), op.RemoveDirectory(ROOT, b"photos")))
    shop.back_up()
    [(line, _)] = lines(shop, "--grep", "default:/photos (restore")
    assert f"(restore before batch {first}; 1 later change would be missing, or before batch {second}; 2 names " in line


def test_a_long_line_keeps_what_a_tree_lacks(shop):
    shop.send(call(op.Create(PHOTOS, name := b"x" * 200), op.Create(PHOTOS, b"db")))
    for steps in ([op.Unlink(ANN, b"diary")], [op.Create(ANN, b"new")], [op.Unlink(ANN, b"new")]):
        shop.send(call(*steps))
    shop.send(call(op.Lookup(PHOTOS, b"db"), op.Write(FOUND, 0, b"a")))
    removals = op.RemoveDirectory(PHOTOS, b"ann"), op.Unlink(PHOTOS, b"db"), op.Unlink(PHOTOS, name)
    shop.send(call(*removals, op.RemoveDirectory(ROOT, b"photos")))
    shop.back_up()
    [(whole, _)] = lines(shop, "--grep", wanted := "default:/photos (restore")
    assert whole[whole.index(wanted) :] in shop.run("history", "--grep", wanted).stdout


def remark_on(script):
    """Run a script in the directory /top, one batch a second, and return what history says about its removal.

    `+` creates, `~` writes, `-` removes, `a>b` renames, and `&` joins a batch. `A:` names a batch, `@` changes user."""
    machine, labels, uid = Machine(), {}, 0

    def place(path):
        *above, name = os.path.normpath(f"top/{path}").encode().split(b"/")
        return reduce(lambda at, one: machine.run(op.Lookup(at, one)).file.inode, above, ROOT), name

    def step(word):
        if ">" in word:
            return op.Rename(*(part for path in word.split(">") for part in place(path)))
        if word[0] == "~":
            return op.Write(machine.run(op.Lookup(*place(word[1:]))).file.inode, 0, b"a")
        kinds = {"+": (op.Create, op.MakeDirectory), "-": (op.Unlink, op.RemoveDirectory)}[word[0]]
        return kinds[word.endswith("/")](*place(word[1:]), *[0o777] * (word[0] == "+"))

    machine.run(op.SetAttributes(ROOT, 0o777))
    with closing(PathNarrator(machine.service)) as narrator:
        for batch, word in enumerate(["+./", *script.split(), "-./"], 1):
            label, _, word = word.rpartition(":")
            labels[str(batch)], uid = label or str(batch), uid ^ word.startswith("@")
            machine.time += SECOND
            for one in word.lstrip("@").split("&"):
                context = machine.context()._replace(sequence_number=batch)
                assert not is_refusal(narrator.execute(machine.service, call(step(one), uid=uid), context))
                [text] = narrator.end_batch().values()
    return re.sub(r"batch (\d+)", lambda match: labels[match[1]], text.partition(" (restore before ")[2][:-1])


COMMIT = "+db-journal ~db-journal ~db -db-journal"
EARLIER = "{} removed until {} s earlier would be missing".format


@pytest.mark.parametrize(
    ("script", "remark"),
    [
        (f"+db {COMMIT} +a {COMMIT} A:-db -a", "A"),
        (f"+db -db +db +a {COMMIT} A:-db -a", f"A; {EARLIER('1 name', 7)}"),
        ("+a +d/ +d/b A:@-a @-d/b -d/", "A"),
        ("+t ~t +o -t +HEAD.lock +m.lock ~m.lock m.lock>m -HEAD.lock A:-m -o", f"A; {EARLIER('1 name', 6)}"),
        ("+t -t +a ~a +t -t +b ~b A:-b -a", f"A; {EARLIER('2 names', 3)}"),
        ("+i.lock +t +o -t ~i.lock i.lock>i A:-i -o", f"A; {EARLIER('1 name', 3)}"),
        ("+Cargo.lock ~Cargo.lock +a A:-Cargo.lock -a", "A"),
        ("+my-journal +a A:-my-journal -a", "A"),
        ("+db +db-wal ~db-wal A:-db-wal -db", "A"),
        ("+db +a A:-a +db-journal -db -db-journal", "A"),
        ("+d/ +d/a +d/b A:-d/a -d/b -d/", "A"),
        ("+a +b A:a>../a -b", "A"),
        ("+../d/ +../d/a +../d/b -../d/a ../d>d A:-d/b -d/", f"A; {EARLIER('1 name', 2)}"),
        ("+d/ +d/a -d/a +e/ e>d A:-d/", f"A; {EARLIER('1 name', 3)}"),
        ("+d/ A:-d/", "A"),
        ("+a A:~a&-a", "A; 1 later change would be missing"),
        # a shrink, like that of `git gc`
        (
            "+a +b +c B:-a -b -c +pack A:-pack",
            f"A; {EARLIER('3 names', 2)}, or before B; 1 later change would be missing",
        ),
        # the tree changes during its removal
        (
            f"+db +a +b A:-a -b {COMMIT} B:-db",
            f"A; 1 later change would be missing, or before B; {EARLIER('2 names', 5)}",
        ),
        (
            "+a +b +c B:-a -b +new A:-c -new",
            f"A; {EARLIER('2 names', 2)}, or before B; 1 later change would be missing",
        ),
        (
            "+db +old +a +b A:-old ~db ~db C:-a -b ~db B:-db",
            f"B; {EARLIER('3 names', 2)}, or before A; 3 later changes would be missing, "
            "or before C; 1 name removed until 3 s earlier and 1 later change would be missing",
        ),
    ],
)
def test_each_batch_to_restore_is_named_with_all_that_would_be_missing(script, remark):
    assert remark_on(script) == remark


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
