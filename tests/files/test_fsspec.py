"""Files without a mount, through fsspec and through `quorate files`. The tests share one cluster of four replicas."""

import errno
import gc
import json
import os
import pickle
import pty
import signal
import stat
import subprocess
import sys
import time
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from gzip import GzipFile, decompress
from hashlib import sha256
from io import BufferedWriter
from itertools import count
from pathlib import Path
from random import Random
from zipfile import ZipFile

import fsspec
import pytest
from click.testing import CliRunner
from fsspec.tests import abstract

from quorate import ConfigurationError, RequestFailed, connect_sync
from quorate.cli.main import cli
from quorate.files.client import Files
from quorate.files.paths.copying import Copy, Task
from quorate.files.paths.local import Local
from quorate.files.paths.remote import Remote
from quorate.files.protocol.operations import GetRoot, SetQuota, SetVolume
from support.clusters import eventually
from support.files.rig import SECONDS, Rig
from support.samples import long_except

pytestmark = pytest.mark.processes

MIB = 1 << 20
ODD = [b"\xff\xfe", b"new\nline", b"\x1b[31m", b"back\\slash", b"-r", b"*", "é".encode(), b"n" * 255]
_numbers = count()

PROGRAM = """
import io, os, pickle, sys, warnings
import pandas

options = {"client": sys.argv[1], "volume": sys.argv[2]}
table = pandas.DataFrame({"city": ["Köln", "Oslo"] * 500, "sold": range(1000)})
for url in ("quorate://sales/2026.csv", "quorate:///sales/2026.csv.gz"):
    table.to_csv(url, index=False, storage_options=options)
    pandas.testing.assert_frame_equal(pandas.read_csv(url, storage_options=options), table)
table.to_stata("quorate://sales/2026.dta", version=118, write_index=False, storage_options=options)  # it seeks
assert pandas.read_stata("quorate://sales/2026.dta", storage_options=options).values.tolist() == table.values.tolist()
table[:1].to_csv("quorate://sales/2026.csv", index=False, header=False, mode="a", storage_options=options)

fs = pickle.load(sys.stdin.buffer)
warnings.simplefilter("ignore", DeprecationWarning)
with fs.open("parent", "wb") as file:
    file.write(b"before")
    if (child := os.fork()) == 0:
        fs.pipe("child", fs.cat_file("sales/2026.csv", 0, 4))
        file.close()
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0 and not fs.exists("parent")
    file.write(b" and after")
"""
LEFT_OPEN = """
import atexit, pickle, sys, typing

@atexit.register
def finish():
    late.close()
class Own:
    def method(self): pass
typing.Optional[Own]  # its cache keeps the globals alive until all modules are gone
fs = pickle.load(sys.stdin.buffer)
late, text, appended = fs.open("late", "w"), fs.open("text", "w"), fs.open("appended", "a")
large = fs.open("large", "wb")
for file in (late, text, appended):
    file.write("new")
large.write(b"x" * 6_000_000)
"""


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    with closing(Rig(tmp_path_factory.mktemp("fsspec"))) as rig:
        rig.start_replicas()
        yield rig


@pytest.fixture(scope="module")
def admin(rig):
    with connect_sync(rig.client, wait_seconds=SECONDS) as client:
        yield Files(client, timeout=SECONDS)


@pytest.fixture
def volume(rig, admin):
    """A new one for each test."""
    rig.start_replicas()
    name = f"volume-{next(_numbers)}"
    admin.run(SetVolume(name.encode(), 1 << 30, 1000))
    return name


@pytest.fixture
def fs(rig, volume):
    with closing(fsspec.filesystem("quorate", client=rig.client, volume=volume)) as fs:
        yield fs


@pytest.fixture
def files(rig, volume, tmp_path, monkeypatch):
    """Runs `quorate files` in an empty folder, and checks its exit code."""
    monkeypatch.chdir(tmp_path)

    def run(command, *arguments, code=0):
        done = CliRunner().invoke(cli, ["files", command, str(rig.client), "--volume", volume, *arguments])
        assert done.exit_code == code, (done.output, done.exception)
        assert done.exception is None or isinstance(done.exception, SystemExit), done.exception
        return done

    return run


def command_line(rig, volume, command, *arguments):
    return [sys.executable, "-m", "quorate", "files", command, rig.client, "--volume", volume, *arguments]


def names(fs, path="/"):
    """With those of unfinished files, which `ls` leaves out."""
    return sorted(os.fsdecode(child.name) for child in fs._locate(path).children())


def noise(size):
    return Random(size).randbytes(size)


def snapshot(folder):
    """All that a copy has to keep."""
    found = {}
    for path in (folder, *folder.rglob("*")):
        status = path.lstat()
        contents = os.readlink(path) if path.is_symlink() else path.is_file() and sha256(path.read_bytes()).digest()
        found[path.relative_to(folder)] = (status.st_mode, status.st_mtime_ns, contents)
    return found


# fsspec's own tests


class Abstract(abstract.AbstractFixtures):
    @pytest.fixture(scope="class")
    @classmethod
    def fs(cls, rig):
        with closing(fsspec.filesystem("quorate", client=rig.client, wait_seconds=SECONDS)) as fs:
            yield fs

    @pytest.fixture
    def fs_path(self):
        return "/abstract"


class TestAbstract(
    abstract.AbstractOpenTests,
    abstract.AbstractPipeTests,
    abstract.AbstractCopyTests,
    abstract.AbstractGetTests,
    abstract.AbstractPutTests,
    Abstract,
):
    test_copy_glob_edge_cases = test_get_glob_edge_cases = test_put_glob_edge_cases = None


@pytest.mark.long
class TestAbstractPatterns(Abstract):
    """Many more patterns, which fsspec expands itself."""

    test_copy_glob_edge_cases = abstract.AbstractCopyTests.test_copy_glob_edge_cases
    test_get_glob_edge_cases = abstract.AbstractGetTests.test_get_glob_edge_cases
    test_put_glob_edge_cases = abstract.AbstractPutTests.test_put_glob_edge_cases


# quorate://


def test_another_process_uses_pandas_a_pickle_and_a_fork(rig, volume, fs):
    command = [sys.executable, "-c", PROGRAM, rig.client, volume]
    done = subprocess.run(command, input=pickle.dumps(fs), stderr=subprocess.PIPE, timeout=4 * SECONDS, check=False)
    assert done.returncode == 0, done.stderr
    lines = fs.read_text("sales/2026.csv", encoding="utf-8").splitlines()
    assert (len(lines), lines[0], lines[-1]) == (1002, "city,sold", "Köln,0")
    assert fs.cat(["/child", "/parent"]) == {"/child": b"city", "/parent": b"before and after"}


def test_a_file_that_is_open_at_exit_keeps_its_old_contents_and_is_reported(fs):
    unclosed = ["/appended", "/large", "/text"]
    fs.pipe(dict.fromkeys(unclosed, b"old"))
    command = [sys.executable, "-c", LEFT_OPEN]
    done = subprocess.run(command, input=pickle.dumps(fs), stderr=subprocess.PIPE, timeout=4 * SECONDS, check=True)
    assert sorted(done.stderr.decode().splitlines()) == [
        f"quorate: writing {path} has failed: it was still open at exit, and may be incomplete. Close it to store it"
        for path in unclosed
    ]
    assert fs.cat(fs.find("/")) == {**dict.fromkeys(unclosed, b"old"), "/late": b"new"}


@pytest.mark.parametrize("is_closed_by_wrapper", [True, False])
def test_the_garbage_collector_stores_a_file_after_its_wrapper_has_finished(fs, is_closed_by_wrapper):
    gc.disable()
    try:
        cycle = [file := fs.open("file", "ab")]
        cycle += [BufferedWriter(file) if is_closed_by_wrapper else GzipFile(fileobj=file, mode="wb"), cycle]
        cycle[1].write(b"text")
        del cycle, file
        gc.collect()
    finally:
        gc.enable()
    assert (bytes if is_closed_by_wrapper else decompress)(fs.cat("file")) == b"text"


def test_wrong_options_name_the_remedy(rig):
    with pytest.raises(ConfigurationError, match="storage_options"):
        fsspec.filesystem("quorate")
    with pytest.raises(ConfigurationError, match="no volume 'none'; it can use: default"):
        fsspec.filesystem("quorate", client=rig.client, volume="none").ls("/")


@pytest.mark.parametrize("is_upload", [True, False])
def test_a_directory_that_another_copy_has_just_made_is_merged(fs, tmp_path, is_upload):
    local = fsspec.filesystem("dir", path=str(tmp_path), target_protocol="file")
    ends = [(local, lambda name: Local.locate(bytes(tmp_path / name))), (fs, fs._locate)]
    (source, find_source), (target, find_target) = ends if is_upload else reversed(ends)
    source.mkdir("tree")
    source.pipe("tree/a", b"1")
    tasks = [Task(find_source("tree"), find_target(name), is_merged=False) for name in ("directory", "file")]
    target.mkdir("directory")
    target.touch("file")
    errors = []
    Copy().run(tasks, errors.append)
    assert target.cat("directory/a") == b"1"
    assert [error.errno for error in errors] == [errno.ENOTDIR]


@pytest.mark.parametrize("seed", range(3))
def test_a_writer_seeks_and_truncates_like_a_local_file(fs, tmp_path, monkeypatch, seed):
    monkeypatch.setattr(fs._volume.connection, "write_bytes", 16)
    random = Random(seed)
    for _ in range(6):
        with fs.open("a", "wb") as ours, open(tmp_path / "a", "wb") as judge:
            for _ in range(random.randrange(25)):
                size = random.choice([0, 1, 5, 16, 17, 40])
                data = random.choice([bytes, random.randbytes])(size)
                seek = ("seek", random.randrange(100)), ("seek", size, os.SEEK_CUR), ("seek", 0, os.SEEK_END)
                name, *arguments = random.choice([*[("write", data)] * 4, *seek, ("truncate",), ("truncate", size)])
                assert getattr(ours, name)(*arguments) == getattr(judge, name)(*arguments)
                assert ours.tell() == judge.tell()
        assert fs.cat("a") == (tmp_path / "a").read_bytes()


@pytest.mark.parametrize("mode", ["wb", "xb", "ab", "w", "a"])
@pytest.mark.parametrize("path", ["new", "in/a/new/directory"])
def test_a_writer_that_is_dropped_is_closed_at_once(fs, mode, path):
    gc.disable()
    try:
        fs.open(path, mode).write(b"text" if "b" in mode else "text")
        assert fs.cat(path) == b"text"
    finally:
        gc.enable()


@pytest.mark.parametrize("size", [100_000, MIB + 1, 6 * MIB])
@pytest.mark.parametrize("mode", ["wb", "ab"])
def test_a_write_that_fails_keeps_no_other_writer_open(admin, volume, fs, mode, size):
    def work():
        status = fs.open("status", "wb")
        status.write(b"text")
        with suppress(OSError), fs.open("large", mode) as file:
            file.write(noise(size))

    admin.run(SetVolume(volume.encode(), 65536, 9))
    gc.disable()
    try:
        work()
        assert fs.cat("status") == b"text"
    finally:
        gc.enable()


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")  # as newer Pythons report it too
def test_a_dropped_text_file_that_finds_no_room_is_reported(admin, volume, fs, caplog):
    admin.run(SetVolume(volume.encode(), 65536, 9))
    fs.open("notes", "w").write("a" * 100_000)
    assert "/notes has failed: [Errno 28]" in caplog.text


@pytest.mark.parametrize("mode", ["wb", "wt"])
@pytest.mark.parametrize("compression", ["gzip", "bz2", "xz", "zip"])
def test_closing_a_compressed_file_stores_it_or_raises(admin, volume, fs, compression, mode):
    admin.run(SetVolume(volume.encode(), 65536, 9))
    small, large = (text.encode() if mode == "wb" else text for text in ("text", noise(100_000).hex()))
    with fs.open("file", mode, compression=compression) as file:
        file.write(small)
    with pytest.raises(OSError, match="No space"), fs.open("file", mode, compression=compression) as other:
        other.write(large)
    with suppress(KeyError), fs.open("file", "wb", compression=compression) as other:
        other.write(b"half")
        raise KeyError
    with fs.open("file", "rb", compression=compression) as stored:
        assert stored.read() == b"text"


def test_an_append_does_not_seek_and_no_writer_goes_before_the_start(fs):
    with fs.open("a", "wb") as file:
        file.write(b"one")
        with pytest.raises(OSError, match="Invalid argument"):
            file.seek(-4, os.SEEK_CUR)
    for move in ("seek", "truncate"):
        with fs.open("a", "ab") as file:
            assert file.seek(0, os.SEEK_END) == fs.size("a")
            file.write(b" more")
            with pytest.raises(OSError, match="an append"):
                getattr(file, move)(0)
    assert fs.cat("a") == b"one more more"


@pytest.mark.parametrize("data", [b"", b"\n", b"a", b"a\n\nb\n"])
def test_lines_are_those_of_a_local_file(fs, data):
    fs.pipe_file("/lines", data)
    with fs.open("/lines") as file:
        assert (file.readlines(), file.readlines()) == (data.splitlines(keepends=True), [])


def test_no_listing_shows_a_file_that_is_still_being_written(fs):
    with fs.open("/keys/large", "wb") as file:
        file.write(noise(6 << 20))
        eventually(lambda: names(fs, "/keys"), "the draft", SECONDS)
        assert fs.ls("/keys") == fs.glob("/keys/*") == fs.find("/") == list(fs.get_mapper("/keys")) == []
    assert fs.find("/") == ["/keys/large"]


def test_an_empty_list_removes_nothing(fs):
    fs.pipe("a", b"kept")
    fs.rm([], recursive=True)
    assert fs.cat("a") == b"kept"


def test_an_archive_cannot_be_appended_to_and_stays_whole(fs):
    with fs.open("a.zip", "wb") as file, ZipFile(file, "w") as archive:
        archive.writestr("one", "text")
    before = fs.cat("a.zip")
    with pytest.raises(OSError, match="an append"), fs.open("a.zip", "ab") as file, ZipFile(file, "a") as archive:
        archive.writestr("two", "text")
    assert fs.cat("a.zip") == before


def test_threads_append_and_make_the_same_directories(fs):
    def work(number):
        for line in range(3):
            with fs.open("logs/of/today", "ab") as file:
                file.write(b"%d %d\n" % (number, line))

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(4)))
    lines = fs.cat("logs/of/today").splitlines()
    assert sorted(lines) == [b"%d %d" % (number, line) for number in range(4) for line in range(3)]


def test_a_large_file_needs_bounded_memory(fs, tmp_path):
    size, block = 40 * MIB, noise(MIB)
    fs.ls("/")
    tracemalloc.start()
    try:
        with fs.open("large", "wb") as file:
            for _ in range(size // MIB):
                file.write(block)
        fs.get_file("large", tmp_path / "large")
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < size * 2 // 3
    assert (tmp_path / "large").read_bytes() == block * (size // MIB)
    assert fs.cat_file("large", MIB - 2, MIB + 2) == block[-2:] + block[:2]


def test_symbolic_links_are_followed_but_never_walked_or_removed_through(fs):
    fs.pipe({"/kept/deep/file": b"kept", "/tree/file": b""})
    for target, name in (("../kept", "out"), ("/kept/deep/file", "absolute"), ("loop", "loop"), (".", "self")):
        fs.symlink(target, f"/tree/{name}")
    assert fs.cat_file("/tree/self/out/deep/file") == fs.cat_file("/tree/absolute") == b"kept"
    assert fs.info("/tree/out").items() >= {"type": "directory", "islink": True, "destination": "../kept"}.items()
    assert fs.find("/tree") == [f"/tree/{name}" for name in ("absolute", "file", "loop", "out", "self")]
    with pytest.raises(OSError, match=os.strerror(errno.ELOOP)):
        fs.cat_file("/tree/loop")
    fs.pipe_file("/tree/absolute", b"through the link")
    fs.pipe_file("/tree/out/new/file", b"new")
    fs.rm("/tree", recursive=True)
    assert fs.cat("/", recursive=True, on_error="omit") == {
        "/kept/deep/file": b"through the link",
        "/kept/new/file": b"new",
    }


def test_odd_names_and_deep_paths(fs):
    deep = "/d" * 20
    odd = sorted(f"{deep}/{name.decode(errors='surrogateescape')}" for name in ODD)
    for path in odd:
        fs.pipe_file(path, b"odd")
    assert fs.find("/") == odd
    assert fs.cat_file(f"{deep}/\udcff\udcfe") == b"odd"
    with pytest.raises(NotADirectoryError):
        fs.makedirs(f"{deep}/-r/below", exist_ok=True)
    fs.rm("/d", recursive=True)
    assert names(fs) == []


def test_a_name_that_exists_is_no_pattern(fs, tmp_path):
    fs.pipe({"/k/[a]": b"literal", "/k/a": b"other", "/k/[d]/[f]": b"deep", "/k/d/f": b"other"})
    assert fs.cat("/k/[a]") == b"literal"
    fs.cp("/k/[a]", "/copy")
    fs.get("/k/[a]", str(tmp_path / "file"))
    fs.get("/k/[d]", str(tmp_path), recursive=True)
    assert fs.cat("/copy") == (tmp_path / "file").read_bytes() == b"literal"
    assert (tmp_path / "[d]/[f]").read_bytes() == b"deep"
    fs.mv("/k/[a]", "/moved")
    fs.rm("/k/[d]", recursive=True)
    assert fs.find("/") == ["/copy", "/k/a", "/k/d/f", "/moved"]
    fs.rm("/k/[a]")
    assert names(fs, "/k") == ["d"]


@pytest.mark.parametrize(
    ("source", "target", "recursive"),
    [
        *((name, target, False) for name in ("X", ["X", "other"], Path("X")) for target in ("/new", "/old", "/new/")),
        *((name, target, True) for name in ("X.d", "X.d/", ["X.d"]) for target in ("/new", "/old")),
        (["X", "other"], ["/1", "/2"], False),
    ],
    ids=str,
)
@pytest.mark.parametrize("folder", long_except(["plain", "[p]"], ["[p]"]))
def test_a_local_name_that_exists_is_no_pattern(fs, tmp_path, monkeypatch, source, target, recursive, folder):
    """The judge is what fsspec does with a name without brackets."""

    def put(name, folder):
        for one in (name, f"{name}.d/{name}", "other", "a", "a.d/a"):
            (tmp_path / folder / one).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / folder / one).write_text(one.replace(name, "X"))
        monkeypatch.chdir(tmp_path / folder)
        fs.mkdir("/old")
        named = [type(one)(str(one).replace("X", name)) for one in (source if isinstance(source, list) else [source])]
        fs.put(named if isinstance(source, list) else named[0], target, recursive=recursive)
        found = {path.replace(name, "X"): fs.cat_file(path) for path in fs.find("/")}
        fs.rm(fs.ls("/", detail=False), recursive=True)
        return found

    assert put("[a]", folder) == put("z", "judge") != {}


@pytest.mark.parametrize("source", ["/link", "/li*"])
def test_a_link_to_a_directory_is_copied_as_a_tree_if_it_is_named(fs, source):
    fs.pipe("/tree/file", b"data")
    fs.symlink(".", "/tree/self")
    fs.symlink("tree", "/link")
    fs.cp(source, "/copy", recursive=True)
    assert (fs.islink("/copy"), fs.islink("/copy/self"), fs.cat("/copy/file")) == (False, True, b"data")


def test_a_move_loses_nothing(fs):
    fs.pipe({"/a/x": b"1", "/a/sub/y": b"2", "/b/x": b"3"})
    with pytest.raises(FileExistsError):
        fs.mv(["/a/x", "/b/x"], "/c")
    with pytest.raises(NotImplementedError):
        fs.mv("/a", "/c", recursive=True, maxdepth=1)
    fs.mv("/a/*", "/a/sub/")
    fs.mv("/a/**", "/c", recursive=True)
    fs.mv("/b", "/c")
    fs.mv("/c/", "/e")
    assert fs.cat(fs.find("/")) == {"/e/b/x": b"3", "/e/sub/x": b"1", "/e/sub/y": b"2"}


def test_a_reader_never_mixes_two_files_and_a_failed_writer_leaves_the_old_one(fs):
    fs.pipe_file("file", b"old")
    with suppress(KeyError), fs.open("file", "wb") as file:
        file.write(noise(MIB))
        raise KeyError
    assert (names(fs), fs.cat_file("file")) == (["file"], b"old")
    with fs.open("file") as reader:
        fs.pipe_file("file", noise(MIB))
        assert reader.read() == b"old"
    with fs.open("file") as reader:
        fs.pipe_file("file", b"new")
        with pytest.raises(OSError, match=os.strerror(errno.ESTALE)):
            reader.read()


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EDQUOT], ids=errno.errorcode.get)
def test_without_room_the_old_file_stays_whole(admin, volume, fs, files, tmp_path, number):
    fs.pipe_file("file", b"old")
    root = admin.run(GetRoot(volume.encode())).inode
    admin.run(SetVolume(volume.encode(), 65536, 9) if number == errno.ENOSPC else SetQuota(root, os.getuid(), 65536, 9))
    for size in (100_000, MIB + 1):  # in one call, and under a name of its own
        with pytest.raises(OSError, match=os.strerror(number)):
            fs.pipe_file("file", noise(size))
    (tmp_path / "file").write_bytes(noise(MIB + 1))
    assert f"/file: {os.strerror(number)}, so the copy has stopped" in files("put", "file", "/", code=1).stderr
    assert (names(fs), fs.cat_file("file")) == (["file"], b"old")
    assert json.loads(files("df", "--uid", str(os.getuid()), "--json").stdout).items() >= {
        ("bytes_max", 65536),
        ("files_max", 9),
    }


def test_another_user_is_refused_when_opening_and_a_tree_is_copied_without_it(fs, files, tmp_path, monkeypatch):
    fs.pipe({"/tree/open": b"", "/tree/secret": b"secret"})
    fs.chmod("/tree/secret", 0o600)
    fs.chmod("/tree/open", 0o644)
    fs.chmod("/tree", 0o755)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)  # which is what the client claims
    for path, mode in (("/tree/secret", "rb"), ("/tree/open", "wb"), ("/tree/open", "ab"), ("/tree/new", "wb")):
        with pytest.raises(PermissionError, match=path):
            fs.open(path, mode)
    assert "/tree/secret: Permission denied" in files("get", "/tree", ".", code=1).stderr
    assert os.listdir(tmp_path / "tree") == ["open"]
    assert "/tree/open: Permission denied" in files("rm", "-r", "/tree", code=1).stderr


# quorate files


def test_a_tree_comes_back_as_it_was(fs, files, tmp_path):
    tree = tmp_path / "tree"
    (tree / "closed/empty").mkdir(parents=True)
    for name in ODD:
        (tree / os.fsdecode(name)).write_bytes(name)
    (tree / "closed/holes").write_bytes(bytes(MIB) + b"middle" + bytes(2 * MIB))
    (tree / "closed/holes").chmod(0o440)
    (tree / "dangling").symlink_to("/no/such\nfile")
    (tree / "up").symlink_to("..")
    os.utime(tree / "closed/empty", ns=(0, 123_456_789_123_456_789))
    (tree / "closed").chmod(0o550)
    size = 3 * MIB + 6 + sum(map(len, ODD))
    tally = {"files": len(ODD) + 1, "directories": 3, "links": 2, "bytes": size, "failures": 0}
    tally |= {"unchanged": 0, "kept": 0, "dropped": {}}

    assert json.loads(files("put", "tree", "/", "--json").stdout) == tally
    assert files("get", "/tree", "copy").stdout == "copied 9 files (3.1 MB), 3 directories and 2 links\n"
    assert snapshot(tmp_path / "copy") == snapshot(tree)

    listed = json.loads(files("ls", "/tree", "--json").stdout)
    assert [one["name"].encode(errors="surrogateescape") for one in listed] == sorted(os.listdir(bytes(tree)))
    lines = files("ls", "/tree").stdout.splitlines()
    assert {r"\xff\xfe", r"new\nline", r"\x1b[31m", r"back\\slash", "é", "closed/"} < set(lines)
    assert len(lines) == len(listed)
    assert r" dangling -> /no/such\nfile" in files("ls", "-l", "/tree/dangling").stdout
    assert files("df").stdout.splitlines()[-1].split() == ["files", "15", "985", "1,000"]
    fs.chmod("/tree/closed", 0o750)  # as with `rm`, only root could empty it otherwise
    assert json.loads(files("rm", "-r", "/tree", "--json").stdout) == {"removed": 14, "failures": 0}
    assert names(fs) == []


def test_bytes_are_counted_as_copied_not_as_stat_says(fs, files):
    copied = json.loads(files("put", "/proc/version", "/", "--json").stdout)
    assert copied["bytes"] == fs.size("/version") > os.stat("/proc/version").st_size


@pytest.mark.parametrize(
    "paths",
    ["a a/sub", "a a", "a/sub a", "la la/sub", "la/sub la", "a a/tob/sub", "a/tob a/tob/sub", "b a/tob/sub", "a la/sub",
     "a a/../b", "a/sub a/sub/../../b", "la/sub a/sub"],
)  # fmt: skip
def test_a_path_that_an_earlier_one_has_cut_is_missing_as_for_rm(fs, files, tmp_path, paths):
    for name in "ab":
        (tmp_path / "tree" / name / "sub").mkdir(parents=True)
        (tmp_path / "tree" / name / "sub/file").write_text(name)
    (tmp_path / "tree/la").symlink_to("a")
    (tmp_path / "tree/a/tob").symlink_to("../b")
    files("put", "tree/.", "/")
    judge = subprocess.run(["rm", "-r", *paths.split()], cwd=tmp_path / "tree", capture_output=True, check=False)
    said = files("rm", "-r", *paths.split(), code=judge.returncode).stderr
    assert said.count("No such file") == judge.returncode
    files("get", "/.", "left")
    left, wanted = (
        {path.relative_to(top) for path in top.rglob("*")} for top in (tmp_path / "left", tmp_path / "tree")
    )
    assert left == wanted


@pytest.mark.parametrize("flags", [(), ("-r",)])
def test_rm_spares_a_tree_that_took_the_place_of_a_checked_file(fs, files, monkeypatch, flags):
    fs.pipe({"/first": b"", "/second": b""})
    remove_tree = Remote.remove_tree

    def remove_and_meddle(place, removed):
        remove_tree(place, removed)
        if place.name == b"first":
            fs.rm("/second")
            fs.pipe("/second/precious", b"data")

    monkeypatch.setattr(Remote, "remove_tree", remove_and_meddle)
    assert "/second: Another file has taken its place" in files("rm", *flags, "/first", "/second", code=1).stderr
    assert fs.cat("/second/precious") == b"data"


@pytest.mark.parametrize("name", ["request_bytes_max", "reply_bytes_max"])
def test_no_limit_is_lowered_under_running_clients(rig, fs, name):
    done = CliRunner().invoke(cli, ["settings", str(rig.client), f"{name}={MIB}"])
    assert (done.exit_code, f"with a lower {name}" in done.stderr) == (2, True), done.output
    fs.pipe("/large", b"x" * 2 * MIB)
    assert fs.cat("/large") == b"x" * 2 * MIB


def test_targets_are_chosen_as_cp_does(fs, files, tmp_path):
    (tmp_path / "tree").mkdir(0o700)
    (tmp_path / "tree/a").write_text("a")
    (tmp_path / "link").symlink_to("tree/a")
    files("put", "tree/a", "/named")
    files("put", "tree/.", "/")
    files("put", "link", "tree/", "/")
    files("put", "tree", "/new/")
    assert fs.cat(fs.find("/")) == dict.fromkeys(["/a", "/link", "/named", "/new/a", "/tree/a"], b"a")
    assert stat.S_IMODE(fs.info("/")["mode"]) == 0o1777


def test_wrong_arguments_change_nothing(fs, files, tmp_path):
    fs.pipe({"/a/x": b"1", "/b/x": b"2"})
    for arguments, reason in (
        (("get", "/a/x", "/b/x", "."), "one would be lost"),
        (("get", "/a/.", "/b/x", "."), "copy it alone"),
        (("get", "/a/x", "/none", "."), "/none: No such file"),
        (("get", "/a", "/b", "none"), "none: No such file"),
        (("get", "/a/x", "none/"), "none/: No such file"),
        (("get", "/a/x", "none/x"), "none/x: No such file"),
        (("put", "none\x1b", "/"), r"none\x1b: No such file"),
        (("ls", "/a/x/y"), "Not a directory"),
        (("ls", "/none"), "No such file"),
        (("rm", "/a/x", "/b"), "-r removes it"),
        (("rm", "/a/x", "/none"), "No such file"),
        (("rm", "-r", "/a/.."), "cannot be removed"),
        (("rm", "-r", ""), "cannot be empty"),
        (("df", "--volume", "none"), "it can use: default"),
    ):
        assert reason in files(*arguments, code=2).stderr
    assert (fs.find("/"), os.listdir(tmp_path)) == (["/a/x", "/b/x"], [])


def test_a_file_is_no_directory_and_a_dangling_link_no_target(fs, files, tmp_path):
    fs.pipe("/tree/file", b"")
    fs.symlink("nowhere", "/dangling")
    files("get", "/tree", "tree")
    (tmp_path / "dangling").symlink_to("nowhere")
    for command in ("put", "get"):
        assert "Not a directory" in files(command, "tree/file/", "new", code=2).stderr
        assert "Not a directory" in files(command, "tree/file/.", "new", code=2).stderr
        assert "Not a directory" in files(command, "tree", "tree/file/", code=2).stderr
        for source, target in (("tree", "dangling"), ("tree", "dangling/"), ("tree/file", "dangling")):
            assert "leads nowhere" in files(command, source, target, code=2).stderr
    for command in ("rm", "ls"):
        assert "Not a directory" in files(command, "tree/file/", code=2).stderr
    assert names(fs) == sorted(os.listdir(tmp_path)) == ["dangling", "tree"]


@pytest.mark.parametrize(
    "path",
    ["no/../d/f", "no/..", "no/../d", "no/.", "no/../new", "dangling/../d", "dangling/..", "over-no", "over-no/",
     "with-slash", "d/f/../f", "d/f/.."],
)  # fmt: skip
def test_a_path_that_the_kernel_refuses_is_refused_on_both_sides(fs, files, tmp_path, path):
    (tmp_path / "d").mkdir()
    (tmp_path / "d/f").write_text("precious")
    (tmp_path / "f").write_text("other")
    for name, target in {"dangling": "no", "over-no": "no/../d/f", "with-slash": "d/f/"}.items():
        (tmp_path / name).symlink_to(target)
    files("put", ".", "/")
    before = sorted(tmp_path.rglob("*")), fs.find("/", withdirs=True)
    for arguments in ((path, "new"), ("f", path)):
        assert subprocess.run(["cp", "-rH", *arguments], capture_output=True, check=False).returncode
        files("put", *arguments, code=2)
        files("get", *arguments, code=2)
    assert (sorted(tmp_path.rglob("*")), fs.find("/", withdirs=True)) == before
    assert (tmp_path / "d/f").read_bytes() == fs.cat("/d/f") == b"precious"


def test_fsspec_takes_dots_and_links_in_local_paths_as_the_kernel_does(fs, tmp_path):
    fs.pipe("/tree/x", b"x")
    (tmp_path / "d/sub").mkdir(parents=True)
    (tmp_path / "link").symlink_to("d/sub")
    (tmp_path / "dangling").symlink_to("gone/")
    fs.get("/tree", f"{tmp_path}/link/../new", recursive=True)
    with pytest.raises(FileNotFoundError):
        fs.get("/tree/x", f"{tmp_path}/dangling")
    assert (sorted(os.listdir(tmp_path)), os.listdir(tmp_path / "d/new")) == (["d", "dangling", "link"], ["x"])


def test_fsspec_copies_what_is_in_a_tree_that_ends_in_a_dot(fs, tmp_path):
    fs.pipe({"/tree/x": b"x", "/put/old": b"", "/copied/old": b""})
    fs.get("/tree/.", str(tmp_path), recursive=True)
    fs.put(f"{tmp_path}/.", "/put", recursive=True)
    fs.copy("/tree/.", "/copied", recursive=True)
    assert (os.listdir(tmp_path), names(fs, "/put"), names(fs, "/copied")) == (["x"], ["old", "x"], ["old", "x"])


def test_a_copy_stays_in_its_folder_and_keeps_what_is_in_its_way(fs, files, tmp_path):
    fs.pipe({f"/tree/{name}": b"new" for name in ("directory/file", "link", "fifo", "full", "plain/file")})
    fs.chmod("/tree/link", 0o4755)
    outside, tree = tmp_path / "outside", tmp_path / "tree"
    for folder in (outside, tree, tree / "full"):
        folder.mkdir()
    for file in (outside / "file", tree / "full/file", tree / "plain"):
        file.write_text("old")
    (tree / "directory").symlink_to(outside)
    (tree / "link").symlink_to(outside / "file")
    os.mkfifo(tree / "fifo")
    before = snapshot(outside)

    assert "4 paths could not be copied" in files("get", "/tree", ".", code=1).stderr
    assert snapshot(outside) == before
    assert (tree / "full/file").read_text() == (tree / "plain").read_text() == "old"
    assert ((tree / "link").lstat().st_mode, (tree / "link").read_text()) == (stat.S_IFREG | 0o755, "new")
    assert "tree/fifo: FIFOs, sockets and devices are not copied" in files("put", "tree", "/back", code=1).stderr
    for name in (b"..", b"../outside", b"/etc", b""):  # which only a cluster with more than f traitors would list
        with pytest.raises(OSError, match="Not the name of a file"):
            Local.locate(b"tree").child(name)


def test_a_file_that_is_removed_while_it_is_fetched_leaves_the_local_one(fs, files, tmp_path, monkeypatch):
    blocks = Remote.blocks

    def interrupted(place):
        yield from blocks(place, 0, 2)
        place.remove()
        yield from blocks(place, 2)

    monkeypatch.setattr(Remote, "blocks", interrupted)
    (tmp_path / "file").write_text("old")
    fs.pipe_file("file", b"new")
    files("get", "/file", ".", code=1)
    fs.pipe_file("file", b"new")
    with pytest.raises(OSError, match=os.strerror(errno.ESTALE)):
        fs.get("file", "file")
    assert (os.listdir(tmp_path), (tmp_path / "file").read_text()) == (["file"], "old")


def test_a_hangup_leaves_nothing_unfinished(fs, files, tmp_path, monkeypatch):
    def endless(_):
        yield b"data"
        time.sleep(0.2)  # the main thread blocks meanwhile
        signal.raise_signal(signal.SIGHUP)  # a signal that reaches this thread does not wake that one
        for _ in range(int(100 * SECONDS)):
            time.sleep(0.01)
            yield b""

    fs.pipe("/file", b"data")
    monkeypatch.setattr(Remote, "blocks", endless)
    before = signal.signal(signal.SIGHUP, lambda *_: None)
    try:
        files("get", "/file", "file", code=1)
    finally:
        signal.signal(signal.SIGHUP, before)
    eventually(lambda: not os.listdir(tmp_path), "the removal", SECONDS)  # a process would wait for the thread


def test_a_terminal_shows_progress_and_a_signal_leaves_nothing_unfinished(rig, volume, fs, tmp_path):
    fs.pipe_file("endless", b"old")
    with (tmp_path / "endless").open("wb") as file:
        file.truncate(1 << 40)
    terminal, inside = pty.openpty()
    command = command_line(rig, volume, "put", tmp_path / "endless", "/")
    with open(terminal, "rb", 0) as screen, subprocess.Popen(command, stderr=inside, env={"TERM": "xterm"}) as process:
        try:
            os.close(inside)
            shown = b""
            while b"MB/s" not in shown and b"GB/s" not in shown:
                shown += screen.read(4096)
            eventually(lambda: len(names(fs)) == 2, "the unfinished file", SECONDS)
            process.send_signal(signal.SIGTERM)
            assert process.wait(SECONDS) == 1
        finally:
            process.kill()
    assert (names(fs), fs.cat_file("endless")) == (["endless"], b"old")


# Failures


def test_a_killed_primary_is_a_pause(rig, fs):
    data = noise(3 * MIB)
    with fs.open("file", "wb") as file, fs.open("log", "ab") as log:
        file.write(data[: 2 * MIB])
        with connect_sync(rig.client) as client:
            rig.kill_replicas(client.inspect(1)["view"] % 4)
        log.write(b"once")
        log.flush()
        file.write(data[2 * MIB :])
    assert fs.cat(["/file", "/log"]) == {"/file": data, "/log": b"once"}


def test_without_a_quorum_no_file_seems_to_be_missing(rig, volume, files):
    with closing(fsspec.filesystem("quorate", client=rig.client, volume=volume, timeout=2)) as fs:
        eventually(lambda: _answers(fs), "an answer", SECONDS)
        rig.kill_replicas()
        with pytest.raises(RequestFailed):
            fs.find("/")
    assert "Error: " in files("ls", "--wait", "0.1", code=1).stderr


def _answers(fs):
    with suppress(RequestFailed):
        return fs.exists("/")
    return False


@pytest.mark.parametrize("encoding", ["utf-16", "utf-32", "utf-8-sig"])
def test_text_has_one_byte_order_mark(fs, encoding):
    for mode in "wa":
        with fs.open("/marked", mode, encoding=encoding) as file:
            file.write("x")
    assert fs.cat_file("/marked") == "xx".encode(encoding)


def test_a_pipe_is_refused_as_what_it_is():
    reading, writing = os.pipe()
    with open(reading), open(writing, "w"), pytest.raises(OSError, match="Pipes are not copied"):
        Local.locate(b"/dev/fd/%d" % reading)


def test_a_dash_is_not_taken_for_the_name_of_a_copy(fs, files, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    fs.pipe("/body", b"body")
    assert "standard output" in files("get", "/body", "-", code=2).stderr
    assert not (tmp_path / "-").exists()
    files("get", "/body", "./-")
    assert (tmp_path / "-").read_bytes() == b"body"


@pytest.mark.parametrize("name", ["/dev/fd/{}", "/proc/self/fd/{}", "link"])
def test_the_file_behind_a_descriptor_is_not_replaced(fs, files, tmp_path, name):
    fs.pipe("/body", b"body")
    with (tmp_path / "out").open("ab", buffering=0) as out:
        (tmp_path / "link").symlink_to(f"/dev/fd/{out.fileno()}")
        assert "descriptor" in files("get", "/body", name.format(out.fileno()), code=2).stderr
        fs.get_file("/body", name.format(out.fileno()))
        out.write(b" and after")
    assert (tmp_path / "out").read_bytes() == b"body and after"


@pytest.mark.parametrize("key", ["a?", "a*", "a[1]"])
def test_the_key_of_a_mapper_is_no_pattern(fs, key):
    mapper = pickle.loads(pickle.dumps(fs.get_mapper("/m")))  # noqa: S301
    mapper["a1"] = b"kept"
    for use in (mapper.__delitem__, mapper.__getitem__, lambda key: mapper.getitems([key])):
        with pytest.raises(KeyError):
            use(key)
    with pytest.raises(FileNotFoundError):
        mapper.delitems([key])
    assert (mapper.get(key), mapper.pop(key, 0), key in mapper) == (None, 0, False)
    assert mapper.getitems([key, "a1"], on_error="omit") == {"a1": b"kept"}
    assert isinstance(mapper.getitems([key], on_error="return")[key], KeyError)
    fs.get_mapper("/[m]").clear()
    mapper[key] = b"own"
    assert mapper.pop(key) == b"own"
    assert dict(mapper) == {"a1": b"kept"}


def test_a_listing_leaves_out_newer_names(fs, monkeypatch):
    monkeypatch.setattr("quorate.files.paths.remote._ENTRIES_A_CALL", 3)
    fs.pipe({"/a": b"", "/b": b""})
    children = fs._locate("/").children()
    first = next(children)
    fs.pipe("/new", b"")
    assert [one.name for one in (first, *children)] == [b"a", b"b"]
