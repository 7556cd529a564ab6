"""Real mounts of real replicas. The tests share one cluster."""

import errno
import fcntl
import json
import mmap
import os
import re
import shutil
import signal
import struct
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from itertools import count
from pathlib import Path
from random import Random

import pytest
from click.testing import CliRunner

from quorate import connect_sync
from quorate.cli.main import cli
from quorate.files.client import Files
from quorate.files.fuse import device
from quorate.files.protocol.operations import FOUND, ROOT, GetRoot, Lookup, Read, SetQuota, SetVolume
from support.clusters import Helpers, eventually
from support.deadlines import scaled
from support.files.rig import SECONDS, Rig, kill, need_fuse, unmount
from support.needs import need_program
from support.samples import crossed, long_except

pytestmark = pytest.mark.processes

HANG_SECONDS = scaled(80)
MKDIR_UNDER_SIGNALS = """
import os, signal, sys
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.01, 0.01)
os.mkdir(sys.argv[1])
signal.setitimer(signal.ITIMER_REAL, 0)
"""
LOCK_A_CHANGED_MAPPING = """
import fcntl, mmap, os, sys
file = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
os.ftruncate(file, 4 << 20)
memory = mmap.mmap(file, 0)
while True:
    memory[:] = os.urandom(len(memory))
    fcntl.flock(file, fcntl.LOCK_EX)
"""
STORE_THEN_CUT = """
import fcntl, mmap, os, sys
mapped, other, size, then = sys.argv[1:]
file, appender = os.open(mapped, os.O_RDWR), os.open(mapped, os.O_WRONLY | os.O_APPEND)
fcntl.fcntl(late_appender := os.open(mapped, os.O_WRONLY), fcntl.F_SETFL, os.O_APPEND)
memory = mmap.mmap(file, 0)
memory[:] = b"S" * len(memory)
os.truncate(other, int(size))
exec(then)
memory.flush()
"""
CUT_AND_GROW_AT_RANDOM = """
import fcntl, mmap, os, random, sys
mapped, other, seed = sys.argv[1:]
file, appender = os.open(mapped, os.O_RDWR), os.open(mapped, os.O_WRONLY | os.O_APPEND)
fcntl.fcntl(late_appender := os.open(mapped, os.O_WRONLY), fcntl.F_SETFL, os.O_APPEND)
other_appender = os.open(other, os.O_WRONLY | os.O_APPEND)
memory, draw = mmap.mmap(file, 0), random.Random(seed)
size = len(memory)
for step in range(1, 15):
    os.truncate(other, size := draw.randint(1, size))
    for _ in range(2):
        if draw.random() < 0.2:
            size += os.write(other_appender, b"other")
            size += os.write(late_appender, bytes([step]) * 20)
        elif draw.random() < 0.6:
            size += os.write(draw.choice([appender, late_appender]), bytes([step]) * draw.choice([10, 300, 5000]))
        else:
            os.posix_fallocate(file, 0, size := size + draw.choice([100, 9000]))
        last = min(size, len(memory)) - 1
        print(memory[draw.choice([0, last])])
        if draw.random() < 0.5:
            memory[last] = 255
            memory.flush()
"""
STORE_TO_RESERVED_ROOM_AND_A_HOLE = """
import mmap, os, sys
file, reserved = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT), int(sys.argv[2])
os.posix_fallocate(file, 0, reserved)
os.ftruncate(file, 2 * reserved)
memory = mmap.mmap(file, 0)
memory[:reserved], memory[-1] = b"N" * reserved, 1
try:
    memory.flush()
except OSError as error:
    print(error.errno)
"""


@pytest.fixture(scope="module")
def rig(tmp_path_factory):
    home = tmp_path_factory.mktemp("fuse")
    need_fuse(home / "probe")
    with closing(Rig(home)) as rig:
        yield rig


@pytest.fixture(autouse=True)
def _running_and_watched(rig):
    """The alarm of pytest-timeout does not end a wait in a mount."""
    rig.start_replicas()
    timer = threading.Timer(HANG_SECONDS, rig.kill_mounts)
    timer.start()
    yield
    timer.cancel()
    assert not [name for name in rig.mounts if "request-failed" in rig.log(name.name)]


def mounted(rig, name):
    process = rig.mounts.get(rig.home / name)
    return rig.home / name if process and process.poll() is None else rig.mount(name)


@pytest.fixture
def a(rig):
    return mounted(rig, "a")


@pytest.fixture
def b(rig):
    return mounted(rig, "b with a space")


@contextmanager
def program(*command):
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
    try:
        yield process
    finally:
        kill(process)
        process.stdin.close()


def waits_for_the_mount(process):
    """Whether it sleeps in one system call for a while. Its status counts how often it was woken."""
    status = Path(f"/proc/{process.pid}/status")
    before = status.read_text()
    time.sleep(0.2)
    return "(running)" not in before and before == status.read_text()


def is_free(path):
    with path.open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        fcntl.flock(file, fcntl.LOCK_UN)
        return True


def fails_with(number):
    return pytest.raises(OSError, match=os.strerror(number))


@pytest.mark.quick
def test_what_one_mount_makes_the_other_sees(a, b):
    name, data = os.fsdecode(b"\xff\n"), Random(1).randbytes(300_000)
    (a / "tree").mkdir()
    (a / "tree" / name).write_bytes(data)
    os.link(a / "tree" / name, a / "tree" / "link")
    (a / "tree" / "symlink").symlink_to(name)
    os.mkfifo(a / "tree" / "pipe")
    os.setxattr(a / "tree" / "link", "user.note", b"a\0b")
    os.chmod(a / "tree" / "link", 0o640)
    os.utime(a / "tree" / "link", ns=(-5, 2**32 * 10**9 + 7))
    (a / "tree").rename(a / "moved")

    assert sorted(os.listdir(b / "moved")) == ["link", "pipe", "symlink", name]
    assert (b / "moved" / "symlink").read_bytes() == data
    seen = (b / "moved" / "link").stat()
    assert (seen.st_mode, seen.st_nlink, seen.st_atime_ns, seen.st_mtime_ns) == (0o100640, 2, -5, 2**32 * 10**9 + 7)
    assert os.listxattr(b / "moved" / "link") == ["user.note"]
    assert os.getxattr(b / "moved" / "link", "user.note") == b"a\0b"
    assert (b / "moved" / "pipe").is_fifo()
    assert shutil.disk_usage(b).used >= len(data)
    shutil.rmtree(b / "moved")
    assert "moved" not in os.listdir(a)


def test_open_sees_what_another_mount_has_closed(a, b):
    for text in ("one", "longer", "LONGER"):
        (a / "grows").write_text(text)
        assert (b / "grows").read_text() == text
    (a / "next").write_text("replaced")
    (a / "next").replace(a / "grows")
    assert (b / "grows").read_text() == "replaced"
    (a / "grows").unlink()
    (b / "grows").write_text("made again")
    assert (a / "grows").read_text() == "made again"


KERNEL = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))


def read_on(file):
    return os.read(file, 1 << 20)


def read_again(file):
    return os.pread(file, 1 << 20, 0)


def cut(path, random):
    os.truncate(path, path.stat().st_size * random.randrange(50, 100) // 100)


def rewrite(path, random):
    path.write_bytes(b"x" * random.randrange(200_000))


def append(path, random):
    with path.open("ab", buffering=0) as file:
        for _ in range(4):
            file.write(b"x" * random.randrange(1, 99))


@pytest.mark.skipif(KERNEL < (6, 6), reason="reads go through the kernel's cache")
@pytest.mark.parametrize(("change", "size"), [(cut, 1 << 20), (rewrite, 1), (append, 1)])
def test_readers_get_only_bytes_that_were_written(a, b, change, size):
    def zeros_seen(read):
        with (b / "racing").open("rb", buffering=0) as file:
            zeros = 0
            while not is_over.is_set():
                zeros += read(file.fileno()).count(0)
                if read is read_on:
                    (b / "racing").stat()
            return zeros

    (a / "racing").write_bytes(b"x" * size)
    is_over, random = threading.Event(), Random(3)
    with ThreadPoolExecutor() as pool:
        readers = pool.map(zeros_seen, (read_on, read_again, read_again))
        try:
            for _ in range(6):
                change(a / "racing", random)
        finally:
            is_over.set()
        assert list(readers) == [0, 0, 0]


def test_mappings_and_programs_agree_with_reads_and_writes(a):
    (a / "mapped").write_bytes(b"one two")
    with (a / "mapped").open("r+b", buffering=0) as file, mmap.mmap(file.fileno(), 0) as memory:
        assert read_again(file.fileno()) == memory[:] == b"one two"
        memory[:3] = b"ONE"
        assert read_again(file.fileno()) == b"ONE two"
        os.pwrite(file.fileno(), b"TWO", 4)
        assert read_again(file.fileno()) == memory[:] == b"ONE TWO"
    subprocess.run([shutil.copy(shutil.which("true"), a)], check=True, timeout=SECONDS)


STORES_TO_THE_FIRST_BYTE = """
import mmap, select, sys
with open(sys.argv[1], "r+b") as file, mmap.mmap(file.fileno(), 1) as memory:
    while not select.select([sys.stdin], [], [], 0.0002)[0]:
        memory[0] = ord("m")
"""


@pytest.mark.parametrize("flags", [os.O_RDWR, pytest.param(os.O_RDWR | os.O_APPEND, marks=pytest.mark.long)])
def test_a_mapping_does_not_overwrite_what_is_written_beside_its_bytes(a, b, flags):
    (a / "beside").write_bytes(b"." * (1 if flags & os.O_APPEND else 100))
    with program(sys.executable, "-c", STORES_TO_THE_FIRST_BYTE, a / "beside") as mapper:
        with open(os.open(a / "beside", flags), "wb", buffering=0) as file:
            eventually(lambda: (a / "beside").read_bytes().startswith(b"m"), "the first store", SECONDS)
            for offset in range(1, 100):
                os.pwrite(file.fileno(), b"w", offset)
                time.sleep(0.0005)
        mapper.stdin.close()
        assert mapper.wait(SECONDS) == 0
    assert (b / "beside").read_bytes() == b"m" + b"w" * 99


MAPS_AND_STORES = """
import mmap, select, sys
with open(sys.argv[1], "r+b") as file:
    while not select.select([sys.stdin], [], [], 0.005)[0]:
        with mmap.mmap(file.fileno(), 1) as memory:
            memory[0] = ord("m")
"""


@crossed(how=["overwrites", "extends", "appends", "appends since fcntl", "is direct"], mapper=["remaps", "stays"])
def test_no_write_is_lost_to_a_write_back_of_its_page(a, b, how, mapper):
    """Since Linux 6.17 a write-back clears its page behind the old end, even while a `write` is putting bytes there."""
    path, is_inside = a / "racing", how in ("overwrites", "is direct")
    path.write_bytes(b"." * (3001 if is_inside else 1))
    flags = os.O_RDWR | {"appends": os.O_APPEND, "is direct": os.O_DIRECT}.get(how, 0)
    source = MAPS_AND_STORES if mapper == "remaps" else STORES_TO_THE_FIRST_BYTE
    with program(sys.executable, "-c", source, path) as mapping, open(os.open(path, flags), "wb", 0) as file:
        if how == "appends since fcntl":
            fcntl.fcntl(file, fcntl.F_SETFL, os.O_APPEND)
        eventually(lambda: path.read_bytes().startswith(b"m"), "the first store", SECONDS)
        for offset in range(1, 3001, 100):
            os.pwrite(file.fileno(), b"w" * 100, offset)
            os.fsync(file.fileno())
        mapping.stdin.close()
        assert mapping.wait(SECONDS) == 0
        assert os.pread(file.fileno(), 4000, 0) == b"m" + b"w" * 3000
    assert (b / "racing").read_bytes() == b"m" + b"w" * 3000


USES_WHAT_STAT_HAS_SHOWN = """
import os, select, sys
file, sink = os.open(sys.argv[1], os.O_RDONLY), os.memfd_create("sink")
while not select.select([sys.stdin], [], [], 0.001)[0]:
    size = os.fstat(file).st_size
    assert os.sendfile(sink, file, size - 1, 1) == 1 and os.fstat(file).st_size >= size
"""


@pytest.mark.parametrize("flags", [0, os.O_APPEND])
def test_a_size_that_stat_has_shown_holds_while_the_file_grows(a, flags):
    (a / "growing").write_bytes(b"x")
    with ExitStack() as stack, open(os.open(a / "growing", os.O_WRONLY | flags), "wb", 0) as file:
        command = sys.executable, "-c", USES_WHAT_STAT_HAS_SHOWN, a / "growing"
        readers = [stack.enter_context(program(*command)) for _ in range(4)]
        for _ in range(150):
            file.write(b"x" * 5000)
            time.sleep(0.003)
        for reader in readers:
            reader.stdin.close()
        assert [reader.wait(SECONDS) for reader in readers] == [0] * 4


@pytest.mark.parametrize("seed", long_except(range(3), [0]))
def test_reads_show_gathered_writes_as_a_local_disk_does(a, tmp_path, seed):
    seen = []
    for folder in (tmp_path, a):
        random, reads = Random(seed), []
        with (folder / "mixed").open("w+b", buffering=0) as file:
            for step in range(400):
                os.pwrite(file.fileno(), random.randbytes(random.randrange(3000)), random.randrange(100 * step + 1))
                reads.append(os.pread(file.fileno(), random.randrange(6000), random.randrange(110 * step + 1)))
                if random.random() < 0.02:
                    file.truncate(random.randrange(100 * step + 1))
        seen.append(reads)
    assert seen[1] == seen[0]


def test_a_file_that_is_closed_last_is_as_old_as_its_write(a, b):
    with (a / "output").open("wb", buffering=0) as output:
        output.write(b"made")
        (a / "input").write_bytes(b"changed")
    assert (b / "output").stat().st_mtime_ns < (b / "input").stat().st_mtime_ns


def sent(file):
    with open(os.memfd_create("sent"), "r+b", buffering=0) as copy:
        while os.sendfile(copy.fileno(), file, copy.tell(), 1 << 20):
            pass
        return read_again(copy.fileno())


@pytest.mark.parametrize(("lock", "mode"), [(fcntl.flock, "rb"), (fcntl.lockf, "r+b")])
def test_whoever_gets_a_lock_sees_the_changes_by_any_way_of_reading(a, b, lock, mode):
    (a / "handed").write_bytes(b"a" * 10_000)
    with (b / "handed").open(mode) as reader, mmap.mmap(reader.fileno(), 100, prot=mmap.PROT_READ) as memory:
        for data in (b"b" * 10_000, b"c" * 20_000, b"d" * 1000):
            assert memory[:] == sent(reader.fileno())[:100]
            before = (a / "handed").stat()
            (a / "handed").write_bytes(data)
            os.utime(a / "handed", ns=(before.st_atime_ns, before.st_mtime_ns))
            lock(reader, fcntl.LOCK_SH)
            assert (memory[:], sent(reader.fileno())[:10_000]) == (data[:100], data[:10_000])
            assert sent(reader.fileno()) == read_again(reader.fileno()) == data
            lock(reader, fcntl.LOCK_UN)


def test_an_append_under_a_lock_and_after_a_seek_knows_where_it_has_landed(a, b):
    with (a / "placed").open("ab", buffering=0) as first, (b / "placed").open("ab", buffering=0) as second:
        for count_so_far, file in enumerate([first, second] * 2, start=1):
            fcntl.flock(file, fcntl.LOCK_EX)
            file.seek(0, os.SEEK_END)
            file.write(b"12345")
            assert file.tell() == 5 * count_so_far
            fcntl.flock(file, fcntl.LOCK_UN)


def test_overlapping_writes_keep_their_order_and_fsync_commits_them(rig, a):
    random, expected = Random(2), bytearray(3000)
    with connect_sync(rig.client, wait_seconds=SECONDS) as client, (a / "overlaps").open("w+b", buffering=0) as file:
        file.truncate(len(expected))
        for _ in range(40):
            offset, data = random.randrange(2000), random.randbytes(random.randint(1, 1000))
            os.pwrite(file.fileno(), data, offset)
            expected[offset : offset + len(data)] = data
        with mmap.mmap(file.fileno(), 0) as memory:
            memory[5:11] = expected[5:11] = b"mapped"
        os.fsync(file.fileno())
        assert Files(client).run(Read(FOUND), after=[Lookup(ROOT, b"overlaps")]).data == expected


def test_an_open_file_outlives_its_name(a, b):
    with (a / "doomed").open("w+b", buffering=0) as file:
        (b / "doomed").unlink()
        file.write(b"still here")
        os.fsync(file.fileno())
        assert (os.fstat(file.fileno()).st_nlink, os.pread(file.fileno(), 99, 0)) == (0, b"still here")


def append_lines(path, mark, numbers):
    with path.open("ab", buffering=0) as file:
        for number in numbers:
            file.write(b"%b%d\n" % (mark, number))


def assert_lines(path, marks, total):
    lines = path.read_bytes().split()
    assert len(lines) == len(marks) * total
    for mark in marks:
        assert [int(line[1:]) for line in lines if line.startswith(mark)] == list(range(total))


@pytest.mark.parametrize("flags", [os.O_RDWR, os.O_WRONLY, os.O_WRONLY | os.O_APPEND])
def test_fallocate_reserves_room_and_keeps_what_others_have_written(a, b, flags):
    name, size = f"reserved-{flags}", (1 << 20) + 70_000
    with open(os.open(a / name, flags | os.O_CREAT), "wb") as file:
        (b / name).write_bytes(b"D" * 9000)
        os.posix_fallocate(file.fileno(), 5, size - 5)
        with fails_with(errno.ENOSPC):
            os.posix_fallocate(file.fileno(), 0, 1 << 60)
        assert os.fstat(file.fileno()).st_blocks * 512 >= size
    assert (b / name).read_bytes() == (b"D" * 9000).ljust(size, b"\0")


@crossed(
    size=[0, 5000, 14_000],
    then=[
        "pass",
        "os.write(appender, b'N' * 100); os.fsync(appender)",
        "os.write(appender, b'N' * 100); memory[int(size) + 10] = 1",
        "os.write(late_appender, b'N' * 100); os.fsync(late_appender)",
        "os.write(late_appender, b'N' * 9000); memory[int(size) + 10] = 1",
        "os.posix_fallocate(file, 0, 15_000)",
    ],
)
def test_a_mapping_does_not_bring_back_what_another_mount_has_cut_off(a, b, tmp_path, size, then):
    for mapped, other in ((tmp_path, tmp_path), (a, b)):
        (mapped / "cut").write_bytes(b"old" * 5000)
        in_a_child(STORE_THEN_CUT, mapped / "cut", other / "cut", size, then)
    assert (b / "cut").read_bytes() == (tmp_path / "cut").read_bytes()


@pytest.mark.parametrize("seed", long_except(range(4), [0]))
def test_a_mapping_follows_appends_and_fallocate_after_each_cut(a, b, tmp_path, seed):
    seen = []
    for mapped, other in ((tmp_path, tmp_path), (a, b)):
        (mapped / "cuts").write_bytes(b"old" * 20_000)
        loads = in_a_child(CUT_AND_GROW_AT_RANDOM, mapped / "cuts", other / "cuts", seed)
        seen.append((loads, (other / "cuts").read_bytes()))
    assert seen[1] == seen[0]


@pytest.mark.parametrize("limit", ["volume", "quota"])
def test_stores_to_reserved_room_are_kept_when_those_to_a_hole_do_not_fit(rig, limit):
    reserved, name = 200 << 10, f"tight-{limit}"
    with connect_sync(rig.client, wait_seconds=SECONDS) as client:
        files = Files(client)
        files.run(SetVolume(name.encode(), reserved + 8192 if limit == "volume" else 1 << 30, 10))
        if limit == "quota":
            files.run(SetQuota(FOUND, os.getuid(), reserved + 8192, None), after=[GetRoot(name.encode())])
    path = rig.mount(name, "--volume", name) / "mapped"
    told = in_a_child(STORE_TO_RESERVED_ROOM_AND_A_HOLE, path, reserved)
    assert int(told) == (errno.ENOSPC if limit == "volume" else errno.EDQUOT)
    assert path.read_bytes() == (b"N" * reserved).ljust(2 * reserved, b"\0")


def in_a_child(script, *arguments):
    return subprocess.check_output([sys.executable, "-c", script, *map(str, arguments)], timeout=SECONDS)


def test_an_open_fifo_outlives_its_name(a):
    script = "mkfifo fifo; exec 3<>fifo; rm fifo; echo word | cat >&3; head -n 1 <&3; stat -L -c '%F %h' /dev/fd/3"
    assert subprocess.check_output(["sh", "-ec", script], cwd=a, timeout=SECONDS) == b"word\nfifo 0\n"


def test_appends_of_two_mounts_lose_nothing(a, b):
    with ThreadPoolExecutor() as pool:
        list(pool.map(append_lines, (a / "log", b / "log"), (b"a", b"b"), [range(10)] * 2))
    assert_lines(a / "log", (b"a", b"b"), 10)


@pytest.mark.parametrize("lock", [fcntl.flock, fcntl.lockf])
def test_a_lock_hands_an_open_file_over(a, b, lock):
    def count_up(folder):
        with (folder / "counter").open("r+b", buffering=0) as file:
            for _ in range(3):
                lock(file, fcntl.LOCK_EX)
                os.pwrite(file.fileno(), b"%4d" % (int(os.pread(file.fileno(), 4, 0)) + 1), 0)
                lock(file, fcntl.LOCK_UN)

    (a / "counter").write_text("   0")
    with ThreadPoolExecutor() as pool:
        list(pool.map(count_up, (a, b)))
    assert (a / "counter").read_text() == "   6"


def lock_a_range(descriptor, _):
    fcntl.lockf(descriptor, fcntl.LOCK_SH, 1, 1)
    fcntl.lockf(descriptor, fcntl.LOCK_UN, 1, 1)


BESIDE = {
    "opens": lambda _, path: os.close(os.open(path, os.O_RDWR)),
    "locks": lock_a_range,
    "writes": lambda descriptor, _: os.pwrite(descriptor, b"x", 0),
}


@crossed(begins_with=["open", "lock"], beside=BESIDE)
def test_the_end_of_a_file_is_found_whatever_others_do_with_it_on_that_mount(a, b, begins_with, beside):
    """Each of these makes the kernel ignore the size that it has just asked for."""
    name, is_over = f"end after {begins_with} beside {beside}", threading.Event()

    def disturb():
        with (b / name).open("r+b") as file:
            while not is_over.wait(0.0005):
                BESIDE[beside](file.fileno(), b / name)

    with ThreadPoolExecutor() as pool, (b / name).open("w+b", buffering=0) as kept:
        others = [pool.submit(disturb) for _ in range(3)]
        try:
            for size in (1010, 1020, 500, 5000, 5010, 5000, 9000, 9001):
                os.truncate(a / name, size)
                with (b / name).open("r+b", buffering=0) if begins_with == "open" else nullcontext(kept) as file:
                    if begins_with == "lock":
                        fcntl.flock(file, fcntl.LOCK_EX)
                    assert (len(os.pread(file.fileno(), 10_000, 0)), file.seek(0, os.SEEK_END)) == (size, size)
        finally:
            is_over.set()
        assert [other.result() for other in others] == [None] * 3


@pytest.mark.parametrize("how", ["its parent is renamed", "it is unmounted lazily"])
def test_a_lock_shows_the_size_wherever_the_mount_is_now(rig, a, how):
    """`sendfile` goes by the size that the kernel has, and never asks."""
    (rig.home / how).mkdir()
    folder = rig.mount(f"{how}/mount")
    (a / how).write_bytes(b"a")
    with (folder / how).open("r+b") as reader:
        if "renamed" in how:
            (rig.home / how).rename(rig.home / "renamed")
        else:
            unmount(folder, is_lazy=True)
        (a / how).write_bytes(b"b" * 5000)
        fcntl.flock(reader, fcntl.LOCK_SH)
        assert sent(reader.fileno()) == b"b" * 5000
    rig.mounts[folder].terminate()
    assert rig.mounts[folder].wait(SECONDS) == 0
    assert not device.is_mounted(rig.home / "renamed" / "mount")
    del rig.mounts[folder]


def test_a_lock_shows_a_write_that_came_before_a_chmod(a, b):
    (a / "mode").write_text("old")
    with (b / "mode").open("rb", buffering=0) as file:
        assert file.read() == b"old"
        (a / "mode").write_text("new")
        os.fchmod(file.fileno(), 0o600)
        fcntl.flock(file, fcntl.LOCK_SH)
        assert os.pread(file.fileno(), 3, 0) == b"new"


@pytest.mark.parametrize("look", [os.fstat, os.stat, id], ids=["fstat", "stat", "nothing"])
def test_a_lock_shows_a_write_that_left_size_and_mtime_as_they_were(a, b, look):
    def put(text):
        (a / "dated").write_text(text)
        os.utime(a / "dated", (1000, 1000))

    put("old")
    with (b / "dated").open("rb", buffering=0) as file:
        assert file.read() == b"old"
        put("new")
        fcntl.flock(file, fcntl.LOCK_SH)
        look(b / "dated" if look is os.stat else file.fileno())
        assert os.pread(file.fileno(), 3, 0) == b"new"
        assert os.fstat(file.fileno()).st_mtime_ns == 1000 * 10**9


@pytest.mark.parametrize("moved", ["rotated/log", "rotated"])
def test_what_another_mount_has_moved_aside_is_not_overwritten(a, b, moved):
    (a / "rotated").mkdir(exist_ok=True)
    (a / "rotated/log").write_text("precious")
    assert (b / "rotated/log").read_text() == "precious"
    (a / moved).rename(a / f"{moved}.old")
    (a / "rotated").mkdir(exist_ok=True)
    (b / "rotated/log").write_text("new")
    assert (a / "rotated/log".replace(moved, f"{moved}.old")).read_text() == "precious"
    assert (a / "rotated/log").read_text() == "new"


def replace_it(path):
    new = path.with_name(f"new-{threading.get_ident()}")
    new.write_bytes(b"whole")
    new.rename(path)


def use_as_lock_file(path):
    with path.open("wb"), suppress(FileNotFoundError):
        path.unlink()


@pytest.mark.parametrize(("busy", "use"), [(replace_it, Path.read_bytes), (use_as_lock_file, use_as_lock_file)])
def test_a_name_that_changes_all_the_time_can_be_opened(a, b, busy, use):
    def repeat(action, folder):
        while next(rounds) < 60:
            assert action(folder / "name") in (None, b"whole")

    rounds = count()
    replace_it(a / "name")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(repeat, [busy] * 4 + [use] * 4, [a] * 4 + [b] * 4))


def test_ranges_are_locked_until_their_file_is_closed(a, b):
    layout = struct.Struct("hhqqi4x")
    with (b / "ranges").open("wb") as other:
        with (a / "ranges").open("wb") as file:
            fcntl.lockf(file, fcntl.LOCK_EX, 10, 20)
            fcntl.lockf(other, fcntl.LOCK_EX | fcntl.LOCK_NB, 20, 0)
            with pytest.raises(BlockingIOError):
                fcntl.lockf(other, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 29)
            in_the_way = fcntl.fcntl(other, fcntl.F_GETLK, layout.pack(fcntl.F_WRLCK, 0, 0, 0, 0))
            assert layout.unpack(in_the_way) == (fcntl.F_WRLCK, 0, 20, 10, 0)
        fcntl.lockf(other, fcntl.LOCK_EX | fcntl.LOCK_NB)


def test_a_lock_ends_with_its_close_behind_many_others(a):
    (a / "crowd").mkdir()
    with ThreadPoolExecutor(30) as threads:
        others = list(threads.map(lambda name: (a / "crowd" / str(name)).open("wb"), range(200)))
    with (a / "crowd" / "lock").open("wb") as waiting:
        with (a / "crowd" / "lock").open("wb") as holder:
            fcntl.flock(holder, fcntl.LOCK_EX)
            for other in others:
                other.close()
        fcntl.flock(waiting, fcntl.LOCK_EX | fcntl.LOCK_NB)
        assert not is_free(a / "crowd" / "lock")


def test_a_signal_ends_the_wait_for_a_lock(a, b):
    with (a / "wanted").open("wb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        assert subprocess.run(["flock", "--wait", "0.2", b / "wanted", "true"], check=False).returncode == 1
    eventually(lambda: is_free(b / "wanted"), "the end of the lock", SECONDS)


def test_a_full_volume_fails_the_write_itself_and_ctrl_c_saves_the_last_ones(rig):
    with connect_sync(rig.client, wait_seconds=SECONDS) as client:
        Files(client).run(SetVolume(b"small", 1 << 20, 10))
    small = rig.mount("small", "--volume", "small")
    assert os.listdir(small) == []
    file = os.open(small / "full", os.O_CREAT | os.O_RDWR)
    os.write(file, b"synced")
    os.fsync(file)
    with fails_with(errno.ENOSPC):
        for _ in range(400):
            os.write(file, bytes(4000))
    size = os.lseek(file, 0, os.SEEK_CUR)
    os.close(file)
    assert (small / "full").read_bytes() == b"synced".ljust(size, b"\0")
    (small / "full").unlink()

    with (small / "unsynced").open("wb", buffering=0) as unsynced:
        unsynced.write(b"last words")
        rig.mounts[small].send_signal(signal.SIGINT)
        assert rig.mounts[small].wait(SECONDS) == 0
        with suppress(OSError):
            unsynced.close()
    assert not device.is_mounted(small)
    with connect_sync(rig.client, wait_seconds=SECONDS) as client:
        found = [GetRoot(b"small"), Lookup(FOUND, b"unsynced")]
        assert Files(client).run(Read(FOUND), after=found).data == b"last words"


@pytest.mark.parametrize(
    ("folder", "options", "words"),
    [
        ("a", (), "is mounted already"),
        ("cluster", (), "is not empty"),
        ("no/such", (), "No such file or directory"),
        ("unused", ("--volume", "nowhere"), "no volume 'nowhere'; with --volume it can mount: default"),
    ],
)
def test_a_mistake_is_named(rig, a, folder, options, words, monkeypatch):
    monkeypatch.setattr("quorate.cli.mount.configure_logging", lambda *_: None)
    done = CliRunner().invoke(cli, ["mount", str(rig.client), str(rig.home / folder), "--wait", "30", *options])
    assert (done.exit_code, words in done.stderr) == (2, True), done.stderr


def test_fusermount3_hands_the_device_over(rig):
    need_program("fusermount3", "fuse3")
    folder = device.prepare(rig.home / "by helper")
    opened = device.mount_through_helper(folder, device.Options("quorate:default"))
    try:
        assert device.is_mounted(folder)
        assert os.read(opened, 1 << 20)[4:8] == struct.pack("I", 26)  # INIT
    finally:
        os.close(opened)
        device.unmount_if_dead(folder)
    assert not device.is_mounted(folder)


@pytest.mark.long
def test_a_client_that_may_only_read_mounts_read_only(rig, a):
    (a / "published").write_text("news")
    added = Helpers.quorate("client", "add", str(rig.directory), "reader", "--out", f"{rig.home}/key", "--read-only")
    assert added.returncode == 0, added.stderr
    reader = rig.mount("reader", "--json", "--log-level", "error", client=rig.home / "key")
    said = {"folder": str(reader), "volume": "default", "read_only": True, "pid": rig.mounts[reader].pid}
    assert json.loads(rig.said[reader]) == said | {"subdir": "/"}
    assert (reader / "published").read_text() == "news"
    with fails_with(errno.EROFS):
        (reader / "published").write_text("fake")


@pytest.mark.long
def test_a_frozen_mount_cannot_write_after_losing_its_lock(rig, b):
    frozen = rig.mount("frozen", "--lease", "3")
    (frozen / "guarded").write_text("first")
    lock, guarded = (frozen / "lock").open("wb"), os.open(frozen / "guarded", os.O_RDWR)
    fcntl.flock(lock, fcntl.LOCK_EX)
    rig.mounts[frozen].send_signal(signal.SIGSTOP)
    eventually(lambda: is_free(b / "lock"), "the end of the lease", 2 * SECONDS)
    (b / "guarded").write_text("other")
    rig.mounts[frozen].send_signal(signal.SIGCONT)

    os.write(guarded, b"stale")
    with fails_with(errno.EIO):
        (frozen / "guarded").unlink()
    fcntl.flock(lock, fcntl.LOCK_UN)
    with fails_with(errno.EIO):
        os.close(guarded)
    lock.close()
    assert (frozen / "guarded").read_text() == "other"
    (frozen / "guarded").unlink()


def test_a_dead_primary_is_a_pause_and_nothing_runs_twice(rig, a):
    primary = max(replica["view"] or 0 for replica in Helpers.status(rig.directory)["replicas"]) % 4

    def numbers():
        yield from range(2)
        threading.Timer(0.005, rig.kill_replicas, [primary]).start()
        yield from range(2, 8)
        eventually(lambda: primary not in rig.replicas, "the kill")
        yield from range(8, 10)

    append_lines(a / "pause", b"a", numbers())
    assert_lines(a / "pause", (b"a",), 10)


def contents_of(number):
    random = Random(number)
    return random.randbytes(random.choice((10, 5000, 150_000)))


def write_until_it_fails(folder, numbers, synced):
    with suppress(OSError):
        for number in numbers:
            with (folder / str(number)).open("wb", buffering=0) as file:
                file.write(contents_of(number))
                os.fsync(file.fileno())
                synced.append(number)


def test_synced_files_survive_the_death_of_everything(rig, a, b):
    """All replicas and one mount are killed in the middle of writing. On the other mount programs wait."""
    (a / "day").mkdir()
    numbers, synced = count(), []
    with ThreadPoolExecutor() as pool:
        for _ in range(3):
            pool.submit(write_until_it_fails, a / "day", numbers, synced)
        try:
            eventually(lambda: len(synced) >= 9, "files", SECONDS)
        finally:
            kill(*rig.replicas.values(), rig.mounts[a])
            rig.kill_replicas()

    with (
        program(sys.executable, "-ISc", MKDIR_UNDER_SIGNALS, b / "patient") as patient,
        program("cat", b / "day" / "0") as impatient,
    ):
        eventually(lambda: waits_for_the_mount(impatient), "a wait", SECONDS)
        impatient.send_signal(signal.SIGINT)
        assert impatient.wait(SECONDS) == -signal.SIGINT
        assert patient.poll() is None
        rig.start_replicas()
        assert patient.wait(2 * SECONDS) == 0

    assert rig.mount("a") == a  # over the dead mount
    for number in synced:
        assert (a / "day" / str(number)).read_bytes() == contents_of(number)


def children_of(process):
    return [int(pid) for pid in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()]


def waits_in_the_kernel(pids):
    """Whether a thread of these processes is in a wait that no signal ends."""
    return any("\tD (" in status.read_text() for pid in pids for status in Path(f"/proc/{pid}/task").glob("*/status"))


@pytest.mark.parametrize(("ending", "children"), [("SIGTERM", "live"), ("SIGKILL", "live"), ("SIGTERM", "killed")])
def test_a_mount_can_end_while_the_kernel_drops_pages_for_a_lock(rig, a, ending, children):
    mount = rig.mounts[a]
    with program(sys.executable, "-ISc", LOCK_A_CHANGED_MAPPING, a / ending) as locker:
        try:
            eventually(lambda: waits_in_the_kernel([mount.pid, *children_of(mount)]), "a write-back", SECONDS)
            for pid in children_of(mount) if children == "killed" else ():
                os.kill(pid, signal.SIGKILL)
            mount.send_signal(signal.Signals[ending])
            mount.wait(SECONDS)
            assert locker.wait(SECONDS) != 0
        except subprocess.TimeoutExpired:
            subprocess.run(["umount", "-f", a], check=False)
            raise
    assert (rig.mount("a") / ending).exists()


def test_a_mount_that_is_asked_to_end_saves_what_mappings_hold(rig, a, b):
    script = (
        "import mmap, os, sys; file = os.open(sys.argv[1], os.O_RDWR); memory = mmap.mmap(file, 0)\n"
        "memory[:] = b'new'; os.mkdir(sys.argv[1] + '-stored'); input()"
    )
    (a / "ending").write_bytes(b"old")
    with program(sys.executable, "-ISc", script, a / "ending"):
        eventually((b / "ending-stored").exists, "a store", SECONDS)
        rig.mounts[a].terminate()
        time.sleep(0.005)
        rig.mounts[a].send_signal(signal.SIGINT)
        assert rig.mounts[a].wait(SECONDS) in (0, -signal.SIGINT)  # the latter if it was ending by then
    assert (b / "ending").read_bytes() == b"new"


def test_a_lock_shows_changes_after_the_mounts_children_were_killed(rig, a, b):
    (a / "orphaned").write_bytes(b"a")
    with (b / "orphaned").open("rb") as reader, mmap.mmap(reader.fileno(), 0, prot=mmap.PROT_READ) as memory:
        for data in (b"b", b"c", b"d"):
            (a / "orphaned").write_bytes(data)
            fcntl.flock(reader, fcntl.LOCK_SH)
            assert memory[:] == data
            assert children_of(rig.mounts[b])
            for pid in children_of(rig.mounts[b]):
                os.kill(pid, signal.SIGKILL)


def test_without_a_quorum_a_writer_can_be_killed_and_folders_unmounted(rig, a, b):
    with program("sh", "-c", 'exec >"$0"; printf x; read line; while :; do printf %99999s; done', a / "full") as writer:
        eventually(lambda: (a / "full").exists() and (a / "full").stat().st_size, "a write", SECONDS)
        rig.kill_replicas()
        writer.stdin.close()
        eventually(lambda: waits_for_the_mount(writer), "a full buffer", SECONDS)
        # A mount that has to ask for the free space first takes no write at all.
        has_written = not re.search("^wchar: 1$", Path(f"/proc/{writer.pid}/io").read_text(), re.MULTILINE)
        writer.send_signal(signal.SIGTERM)
        assert writer.wait(SECONDS) == -signal.SIGTERM
    time.sleep(5)  # so that neither the kernel's cache nor a delegation can answer

    with program("cat", a / "full") as waiting:
        eventually(lambda: waits_for_the_mount(waiting), "a wait", SECONDS)
        rig.mounts[a].terminate()
        unmount(b)
        assert waiting.wait(SECONDS) != 0
    assert rig.mounts[b].wait(SECONDS) == 0
    assert rig.mounts[a].wait(SECONDS) == int(has_written)
    assert ("the cluster has not confirmed" in rig.log("a")) == has_written
    assert not device.is_mounted(a)
    assert not device.is_mounted(b)
