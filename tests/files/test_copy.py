"""`quorate files copy` between the volumes of one replica, and how `put` and `get` pack and drop."""

import json
import os
import signal
import stat
import subprocess
import sys
from contextlib import closing, suppress
from itertools import chain, count
from random import Random

import pytest
from click.testing import CliRunner

from quorate import connect_sync
from quorate.cli.main import cli
from quorate.files.client import Files
from quorate.files.paths.connection import Connection
from quorate.files.paths.copying import Copy
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, Caller
from quorate.files.protocol.operations import FOUND
from support.clusters import eventually
from support.files.rig import SECONDS, Rig

pytestmark = pytest.mark.processes

MIB = 1 << 20
_numbers = count()


class Volume:
    def __init__(self, files):
        self.files, self.name = files, f"v{next(_numbers)}"
        files.run(op.SetVolume(self.name.encode(), 1 << 30, 1000))
        self.root = files.run(op.GetRoot(self.name.encode())).inode

    def run(self, *steps):
        return self.files.run(steps[-1], after=steps[:-1])

    def find(self, path):
        return self.run(op.GetRoot(self.name.encode()), *(op.Lookup(FOUND, name) for name in path.split(b"/"))).file

    def write(self, name, data, **attributes):
        self.run(op.Create(self.root, name), op.Write(FOUND, 0, data), op.SetAttributes(FOUND, **attributes))

    def make(self, *paths):
        """Make files that contain their paths, with the directories above them."""
        for path in paths:
            directory, (*above, name) = self.root, path.split(b"/")
            for one in above:
                with suppress(FileExistsError):
                    self.run(op.MakeDirectory(directory, one))
                directory = self.run(op.Lookup(directory, one)).file.inode
            self.run(op.Create(directory, name), op.Write(FOUND, 0, path))

    def described(self, directory=None, path=b"", first=None):
        """By path: all but inode numbers and ctimes, and of a file's contents the first 3 MiB and the end."""
        found, first = {}, {} if first is None else first
        entries = self.run(op.ReadDirectory(directory or self.root, 2, with_attributes=True)).entries
        for entry in sorted(entries, key=lambda entry: entry.name):
            file, name, data = entry.file, path + entry.name, None
            if stat.S_ISDIR(file.mode):
                found |= self.described(file.inode, name + b"/", first)
            elif stat.S_ISLNK(file.mode):
                data = self.run(op.ReadLink(file.inode)).data
            elif stat.S_ISREG(file.mode):
                data = [self.run(op.Read(file.inode, at)).data for at in (0, MIB, 2 * MIB, max(0, file.size - MIB))]
            names = self.run(op.ListXattrs(file.inode)).names
            xattrs = {one: self.run(op.GetXattr(file.inode, one)).data for one in names}
            sizes = file.links, first.setdefault(file.inode, name), file.size, file.used, file.device
            found[name] = file.mode, file.uid, file.gid, file.atime, file.mtime, sizes, xattrs, data
        return found


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    with closing(Rig(tmp_path_factory.mktemp("copy"), replicas=1)) as rig:
        rig.start_replicas()
        yield rig


@pytest.fixture(scope="module")
def files(rig):
    with connect_sync(rig.client, wait_seconds=SECONDS) as client:
        yield Files(client, Caller(), SECONDS)


@pytest.fixture
def source(files):
    return Volume(files)


@pytest.fixture
def target(files):
    return Volume(files)


@pytest.fixture
def words(rig, source, target):
    return ["files", "copy", str(rig.client), str(rig.client), "--volume", source.name, "--to-volume", target.name]


def run(*words, code=0):
    done = CliRunner().invoke(cli, list(map(str, words)), catch_exceptions=False)
    assert done.exit_code == code, done.output
    return done


@pytest.fixture
def calls(monkeypatch):
    """The calls that change something."""
    start, made = Connection.start, []

    def noting(connection, operation, after=()):
        made.extend(call for call in [Call(operation, after=tuple(after))] if not call.only_reads)
        return start(connection, operation, after)

    monkeypatch.setattr(Connection, "start", noting)
    return made


def test_every_kind_of_file_is_copied_exactly_and_only_once(source, target, words, calls, monkeypatch):
    tree = source.run(op.MakeDirectory(source.root, b"tree")).file.inode
    makers = [
        [op.Create(tree, b"empty\xff")],
        [op.Create(tree, b"linked"), op.Write(FOUND, 0, b"a"), op.Link(FOUND, source.root, b"link")],
        [op.Create(tree, b"large"), op.Write(FOUND, 5, Random(0).randbytes(MIB)), op.Allocate(FOUND, 2 * MIB, 9000)],
        [op.Create(tree, b"sparse"), op.Write(FOUND, 2 * MIB + 9, b"a"), op.SetAttributes(FOUND, size=1 << 50)],
        [op.MakeSpecial(tree, b"device", stat.S_IFCHR, device=(1, 3))],
        [op.MakeSpecial(tree, b"fifo", stat.S_IFIFO)],
        [op.MakeDirectory(tree, b"empty")],
        [op.Lookup(source.root, b"tree")],
    ]
    for number, steps in enumerate(makers):
        stamp = op.SetAttributes(FOUND, 0o7777 >> number % 3 * 5, 1000 + number, 77, atime=number, mtime=-number)
        source.run(*steps, op.SetXattr(FOUND, b"trusted.a", b"%d" % number), stamp)
    source.run(op.MakeSymlink(source.root, b"symlink", b"/nowhere"), op.SetAttributes(FOUND, uid=5, mtime=7))
    for name in (b"tree", b"link"):  # more than a call takes
        for first in (0, 10):
            steps = [op.SetXattr(FOUND, b"user.%d" % one, bytes(one)) for one in range(first, first + 10)]
            source.run(op.Lookup(source.root, name), *steps)
    monkeypatch.setattr(os, "geteuid", lambda: 4242)

    tally = json.loads(run(*words, "/", "--json").stdout)
    assert target.described() == source.described()
    assert (tally["files"], tally["directories"], tally["links"], tally["dropped"]) == (7, 3, 1, {})
    calls.clear()
    assert json.loads(run(*words, "/", "--json").stdout)["unchanged"] == 8
    assert not calls


def test_nothing_that_differs_is_overwritten_unless_told(source, target, words):
    target.write(b"older", b"target")
    target.write(b"future", b"target", mtime=2**62)
    target.run(op.Link(target.find(b"older").inode, target.root, b"older too"))
    for name in (b"older", b"older too", b"future", b"newer", b"backdated", b"chmod"):
        source.write(name, b"source", mtime=2**61)
    source.run(op.MakeDirectory(source.root, b"folder", 0o700), op.Create(FOUND, b"inside"))
    target.write(b"newer", b"target", mtime=2**61 + 1)
    target.write(b"backdated", b"target", mtime=2**61)
    target.write(b"chmod", b"source", mtime=2**61, mode=0o600)
    target.write(b"extra", b"target")
    target.run(op.MakeDirectory(target.root, b"folder"), op.SetXattr(FOUND, b"user.a", b""))
    source.run(op.Link(source.find(b"older too").inode, source.root, b"third"))
    before = target.described()

    said = run(*words, "/", code=1).stderr
    kept = {line.split(":")[0][1:].encode() for line in said.splitlines() if "--overwrite" in line}
    assert kept == {b"older", b"older too", b"future", b"newer", b"backdated", b"chmod", b"folder"}
    assert target.described() == before
    run(*words, "/", *(f"--exclude={name.decode()}" for name in kept))
    after, wanted = target.described(), source.described()
    assert all(after[name] == before[name] for name in kept)
    assert after.keys() == before.keys() | {b"third"}
    run(*words, "/", "--overwrite")
    assert target.described() == wanted | {b"extra": before[b"extra"]}


def test_a_rollback_by_renaming_directories_is_not_undone(source, target, words):
    target.make(b"previous/index")
    source.make(b"current/index", b"photos/cat")
    run(*words, "/current")
    target.run(op.Rename(target.root, b"current", target.root, b"withdrawn"))
    target.run(op.Rename(target.root, b"previous", target.root, b"current"))
    before = target.described()
    assert run(*words, "/", code=1).stderr.startswith("/current/index: The target has another version")
    run(*words, "/", "--overwrite", "--keep-existing", code=2)
    assert target.described() == before
    assert "1 kept in another version" in run(*words, "/", "--keep-existing").stdout
    assert target.described()[b"current/index"] == before[b"current/index"]
    assert target.described()[b"photos/cat"] == source.described()[b"photos/cat"]


def test_keep_existing_copies_only_what_is_missing(source, target, words):
    source.make(b"edited", b"was a file", b"was a folder/inside", b"private/missing")
    source.run(op.Link(source.find(b"edited").inode, source.root, b"link"))
    target.make(b"edited", b"was a file/inside", b"was a folder", b"private/other")
    target.run(op.SetAttributes(target.find(b"private").inode, 0o700))
    before = target.described()
    for path in ("/edited", "/was a file", "/was a folder"):
        assert json.loads(run(*words, path, "--keep-existing", "--json").stdout)["kept"] == 1
    assert target.described() == before
    assert json.loads(run(*words, "/", "--keep-existing", "--json").stdout)["kept"] == 4
    after = target.described()
    assert after.keys() == before.keys() | {b"link", b"private/missing"}
    assert after[b"private"][0] == before.pop(b"private")[0]
    assert all(after[name] == before[name] for name in before)


@pytest.mark.parametrize("path", ["/", "/i.db"])
def test_keep_existing_never_mixes_a_database_with_other_journals(source, target, words, path):
    source.make(b"i.db", b"i.db-wal", b"i.db-shm")
    target.make(b"i.db-wal")
    assert "would corrupt" in run(*words, path, "--keep-existing", code=1).stderr
    target.make(b"i.db")
    before = target.described()
    run(*words, path, "--keep-existing")
    assert target.described() == before


def test_an_old_journal_is_not_put_beside_a_newer_database(source, target, words):
    for name in (b"a.jpg", b"index.db-journal", b"index.db"):
        source.write(name, b"old")
    target.write(b"index.db", b"new")
    said = run(*words, "/", code=1).stderr
    assert target.described().keys() == {b"index.db"}
    assert "--exclude" in said
    run(*words, "/", "--exclude", "index.db*")
    assert target.described().keys() == {b"index.db", b"a.jpg"}


@pytest.mark.parametrize("suffix", [b"-journal", b"-wal"])
def test_a_journal_that_the_target_has_finished_does_not_come_back(source, target, words, suffix):
    source.make(b"j/i.db", b"j/i.db" + suffix)
    run(*words, "/j/i.db")
    assert target.described().keys() == source.described().keys()
    target.run(op.Unlink(target.find(b"j").inode, b"i.db" + suffix))
    for path in ("/", "/j/i.db"):
        assert "/j/i.db: The target has another version" in run(*words, path, code=1).stderr
    run(*words, f"/j/i.db{suffix.decode()}", code=2)
    run(*words, "/", "--exclude", "/j/i.db", "--overwrite")
    assert target.described().keys() == {b"j", b"j/i.db"}
    run(*words, "/", "--keep-existing")
    assert target.described().keys() == {b"j", b"j/i.db"}
    run(*words, "/", "--overwrite")
    assert target.described() == source.described()


@pytest.mark.parametrize(("ours", "theirs"), [(b"i.db", b"i.db-wal"), (b"i.db-journal", b"i.db")])
def test_a_database_and_a_journal_from_different_sides_never_meet(source, target, words, ours, theirs):
    target.make(theirs)
    source.make(ours, b"other")
    assert run(*words, "/", "--overwrite", code=1).stderr.startswith(f"/{ours.decode()}: ")
    run(*words, "/", "--exclude", ours.decode())
    assert target.described().keys() == {theirs, b"other"}


def test_a_journal_stays_away_if_its_database_does_not_fit(source, target, words):
    source.make(b"i.db-journal")
    source.write(b"i.db", b"a" * MIB)
    target.write(b"i.db", b"new")
    target.run(op.SetVolume(target.name.encode(), MIB // 2, 99))
    assert "No space left" in run(*words, "/i.db", "--overwrite", code=1).stderr
    assert b"i.db-journal" not in target.described()
    target.run(op.SetVolume(target.name.encode(), 9 * MIB, 99))
    run(*words, "/", "--overwrite")
    assert target.described() == source.described()


def test_a_journal_stays_away_if_its_database_changes_after_the_survey(source, target, words, monkeypatch):
    def after_a_commit(copy, tasks, copy_all=Copy._all):
        target.write(b"i.db", b"I.db", mtime=source.find(b"i.db").mtime)
        return copy_all(copy, tasks)

    source.make(b"i.db-journal", b"i.db", b"other")
    monkeypatch.setattr(Copy, "_all", after_a_commit)
    assert json.loads(run(*words, "/", "--json", code=1).stdout)["failures"] == 2
    assert target.described().keys() == {b"i.db", b"other"}


@pytest.mark.parametrize("path", ["/", "/j/i.db"])
def test_a_database_is_not_copied_without_its_journal(source, target, words, path):
    """The journal may have its latest commits."""
    source.make(b"j/i.db", b"j/i.db-wal")
    assert "/j/i.db-wal" in run(*words, path, "--exclude", "*-wal", code=2).stderr
    assert not target.described()


def test_a_file_that_is_only_named_like_a_journal_is_not_excluded(source, target, words):
    source.make(b"travel/map", b"travel-journal", b"ann/travel-journal")
    run(*words, "/", "--exclude", "travel")
    assert target.described().keys() == {b"travel-journal", b"ann", b"ann/travel-journal"}


TREE = {b".git/HEAD", b"sub/.git", b"data/i.db", b"data/deep/i.db", b"a[1].txt", b"a1.txt"}


@pytest.mark.parametrize(
    ("patterns", "left_out"),
    [
        (".git", b".git/HEAD sub/.git"),
        (".git/ /p/.git/ ./.git p/.git .git/* /.git /p//.git .git/***", b".git/HEAD"),
        ("data/i.db* /p/*/i.db", b"data/i.db"),
        ("*.db /p/**.db data/ **/data/**/i.d?", b"data/i.db data/deep/i.db"),
        (r"/p/a[1].txt a[1].* a\[1].txt", b"a[1].txt"),
        ("a[0-9].txt a[!2].txt", b"a1.txt"),
    ],
)
def test_exclusions_are_spelled_as_for_rsync_or_literally(source, files, words, patterns, left_out):
    source.make(*(b"p/" + path for path in TREE))
    for pattern in patterns.split():
        target = Volume(files)
        run(*words, "/p", "--to-volume", target.name, "--exclude", pattern)
        assert {path[2:] for path in target.described()} & TREE == TREE - set(left_out.split()), pattern


@pytest.mark.parametrize("pattern", ["missing", "file/", "/q", "ile", "[", "[z-a]", "/", "p", "/p/"])
def test_an_exclusion_of_nothing_or_of_all_is_refused(source, target, words, pattern):
    source.make(b"p/file", b"p/other", b"q")
    assert repr(pattern) in run(*words, "/p", "--exclude", "other", "--exclude", pattern, code=2).stderr
    assert not target.described()


def test_the_root_of_an_empty_volume_is_no_conflict(source, files, words):
    source.run(op.SetAttributes(source.root, 0o750, uid=7))
    new = Volume(files)
    run(*words, "/", "--to-volume", new.name)
    root = new.run(op.GetAttributes(new.root))
    assert (stat.S_IMODE(root.mode), root.uid) == (0o750, 7)


def test_equal_inode_numbers_of_two_clusters_join_nothing(rig, source, tmp_path):
    source.write(b"linked", b"", mtime=1)
    inode = source.run(op.Link(source.find(b"linked").inode, source.root, b"link")).file.inode
    with closing(Rig(tmp_path, replicas=1)) as other:
        other.start_replicas()
        with connect_sync(other.client, wait_seconds=SECONDS) as client:
            target = Volume(Files(client, Caller(), SECONDS))
            while target.run(op.Create(target.root, b"stranger")).file.inode < inode:
                target.run(op.Unlink(target.root, b"stranger"))
            assert target.run(op.SetAttributes(target.find(b"stranger").inode, mtime=1)).after.inode == inode
            run("files", "copy", rig.client, other.client, "/", "--volume", source.name, "--to-volume", target.name)
            assert [target.find(name).links for name in (b"stranger", b"linked", b"link")] == [1, 2, 2]


def test_a_name_outside_the_path_is_joined_only_if_its_file_is_equal(source, target, words):
    tree = source.run(op.MakeDirectory(source.root, b"tree")).file.inode
    for name in (b"same", b"changed"):
        source.write(name, b"1", mtime=1)
        source.run(op.Link(source.find(name).inode, tree, name))
        target.write(name, b"1" if name == b"same" else b"2", mtime=1)
    run(*words, "/tree")
    assert target.find(b"tree/same").inode == target.find(b"same").inode
    assert target.find(b"tree/changed").links == 1


@pytest.mark.parametrize("first_name", [b"a", b"new"])
def test_an_update_that_stopped_between_two_names_of_a_file_is_completed(source, target, words, first_name):
    source.write(first_name, b"1")
    inode = source.find(first_name).inode
    if first_name != b"a":
        source.run(op.Link(inode, source.root, b"a"))
    source.write(b"big", b"1")
    source.run(op.Link(inode, source.root, b"z"), op.Link(source.find(b"big").inode, source.root, b"big too"))
    run(*words, "/")
    if first_name != b"a":
        target.run(op.Unlink(target.root, first_name))
    source.run(op.Write(inode, 0, b"2"), op.Write(source.find(b"big").inode, 0, b"a" * MIB))
    target.run(op.SetVolume(target.name.encode(), MIB // 2, 99))
    assert "No space left" in run(*words, "/", "--overwrite", code=1).stderr
    target.run(op.SetVolume(target.name.encode(), 9 * MIB, 99))
    run(*words, "/", "--overwrite")
    assert target.described() == source.described()


def test_hard_links_that_only_the_target_has_are_separated(source, target, words):
    target.run(op.Create(target.root, b"a"), op.Link(FOUND, target.root, b"b"))
    source.write(b"a", b"1")
    source.write(b"b", b"2")
    run(*words, "/", "--overwrite")
    assert target.described() == source.described()


def test_many_names_that_have_become_separate_files_are_replaced(source, target, words):
    names = [[b"%d.%d" % (file, link) for link in range(7)] for file in range(4)]
    for first, *others in names:
        source.run(op.Create(source.root, first), *(op.Link(FOUND, source.root, name) for name in others))
    run(*words, "/")
    for name in chain(*names):
        source.run(op.Unlink(source.root, name), op.Create(source.root, name), op.Write(FOUND, 0, name))
    run(*words, "/", "--overwrite")
    assert target.described() == source.described()


def test_a_file_with_names_in_two_paths_stays_one_file(source, target, words):
    source.make(b"x/a", b"x/kept/other", b"y/other")
    inode = source.find(b"x/a").inode
    source.run(*(op.Link(inode, source.find(b"y").inode, b"%d" % number) for number in range(10)))
    for data in (b"1", b"2"):
        source.run(op.Write(inode, 0, data))
        run(*words, "/x", "--overwrite")
        run(*words, "/y")
        assert target.described() == source.described()
    source.run(op.Link(inode, source.find(b"x/kept").inode, b"a"))
    run(*words, "/x")
    source.run(op.Write(inode, 0, b"3"))
    run(*words, "/x", "--exclude", "kept", "--overwrite")
    assert [target.run(op.Read(target.find(path).inode, 0, 1)).data for path in (b"y/9", b"x/kept/a")] == [b"3", b"2"]


def test_equal_files_that_only_the_target_has_joined_are_separated(source, target, words):
    for name in (b"a", b"b"):
        source.write(name, b"1", atime=1, mtime=1)
    run(*words, "/")
    target.run(op.Unlink(target.root, b"b"), op.Link(target.find(b"a").inode, target.root, b"b"))
    run(*words, "/")
    assert target.described() == source.described()


def test_a_path_brings_its_missing_parents_and_nothing_else(source, target, words):
    source.run(op.MakeDirectory(source.root, b"a", 0o750), op.MakeDirectory(FOUND, b"b"), op.Create(FOUND, b"c"))
    source.run(op.Create(source.find(b"a").inode, b"other"), op.MakeSymlink(source.root, b"link", b"a"))
    for wrong in ("/a/missing", "/missing/b", "/link/b", "/a/other/x", "/a/other/", "/a/other/..", "/link/", ""):
        run(*words, wrong, code=2)
    assert not target.described()
    run(*words, "a/./b/")
    found, wanted = target.described(), source.described()
    assert found.keys() == {b"a", b"a/b", b"a/b/c"}
    assert (found[b"a"][:5], found[b"a/b"]) == (wanted[b"a"][:5], wanted[b"a/b"])
    target.run(op.MakeDirectory(target.root, b"link"))
    assert "/link: Is a directory" in run(*words, "/link", "--overwrite", code=1).stderr


def test_a_copy_that_was_killed_is_completed(source, target, words):
    source.run(op.MakeDirectory(source.root, b"tree"), op.Create(FOUND, b"small"), op.Write(FOUND, 0, b"a"))
    large = source.run(op.Create(source.find(b"tree").inode, b"large")).file.inode
    source.run(op.Write(large, 0, b"a" * MIB), op.Write(large, 1 << 45, b"a"))  # its hole takes hours
    with subprocess.Popen([sys.executable, "-m", "quorate", *words, "/tree"]) as process:
        try:
            eventually(lambda: any(name.endswith(b".part") for name in target.described()), "the draft", SECONDS)
        finally:
            process.send_signal(signal.SIGKILL)
    source.run(op.SetAttributes(large, size=MIB))
    run(*words, "/tree")
    assert target.described() == source.described()


def test_a_full_volume_stops_the_copy_without_unfinished_files(source, target, words):
    source.write(b"large", b"a" * MIB)
    target.run(op.SetVolume(target.name.encode(), MIB // 2, 9))
    assert "/large: No space left on device, so the copy has stopped" in run(*words, "/", code=1).stderr
    assert not target.described()


def test_small_files_share_calls_and_fail_alone(rig, source, target, words, calls, tmp_path):
    for number in range(50):
        (tmp_path / str(number)).write_text(str(number))
    put = "files", "put", rig.client, f"{tmp_path}/.", "/", "--volume", source.name
    assert not run(*put).stderr
    assert len(calls) == 10
    calls.clear()
    run(*words, "/")
    assert len(calls) == 11  # and the times of the root
    assert target.described() == source.described()

    source.run(op.Unlink(source.root, b"7"), op.MakeDirectory(source.root, b"7"))
    assert json.loads(run(*put, "--json", code=1).stdout).items() >= {("files", 49), ("failures", 1)}
    assert [source.run(op.Read(source.find(b"%d" % number).inode)).data for number in (6, 8)] == [b"6", b"8"]


def test_get_and_put_say_what_they_drop(rig, source, tmp_path):
    source.write(b"plain", b"a", uid=os.geteuid(), gid=os.getegid())
    source.write(b"odd", b"a", uid=os.geteuid() + 1, mode=0o4755)
    source.run(op.Lookup(source.root, b"odd"), op.Link(FOUND, source.root, b"b"), op.SetXattr(FOUND, b"user.a", b""))
    where = rig.client, "--volume", source.name
    assert not run("files", "get", *where, "/plain", tmp_path).stderr
    dropped = json.loads(run("files", "get", *where, "/.", tmp_path, "--json").stdout)["dropped"]
    assert dropped == dict.fromkeys(("owners", "set_id_bits", "hard_links", "extended_attributes"), 2)
    (tmp_path / "link").hardlink_to(tmp_path / "plain")
    os.setxattr(tmp_path / "plain", "user.a", b"")
    said = run("files", "put", *where, tmp_path / "plain", "/new").stderr
    assert said.startswith("not kept: extended attributes of 1 path, hard links of 1 path; ")
