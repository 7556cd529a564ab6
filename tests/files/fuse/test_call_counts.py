"""The calls that everyday programs cost on a real mount. The service runs in this process."""

import asyncio
import os
import subprocess
import sys
import tracemalloc
from collections import Counter
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from quorate.files.fuse import delegation, device, mount, room, volume_cache
from quorate.files.fuse.listings import page_query
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, decode_answer, encode_answer
from quorate.files.protocol.results import Entry, Listing
from support.files.kernel import Client, opened_volume
from support.files.machine import Machine
from support.files.rig import need_fuse
from support.needs import need_program

PACKAGES, FILES, COMMITS = 5, 150, 30
IMPORT = f"""import sys; sys.path.append('tree')
for n in range({FILES}): __import__(f'package{{n % {PACKAGES}}}.module{{n}}')"""
COMMIT = f"""import sqlite3; db = sqlite3.connect('db', isolation_level=None); db.execute('create table t(a)')
for _ in range({COMMITS - 1}): db.execute('insert into t values(randomblob(100))')
assert db.execute('pragma integrity_check').fetchall() == [('ok',)]"""


@pytest.fixture
def home(tmp_path, monkeypatch):
    """Nothing periodic happens, so that the counts do not depend on the machine's speed."""
    need_fuse(tmp_path / "probe")
    monkeypatch.setattr(room, "FRESH_SECONDS", 3600)
    monkeypatch.setattr(mount, "_GATHERING_SECONDS", 3600)
    monkeypatch.setattr(delegation, "RENEWAL_SECONDS", 3600)
    monkeypatch.setattr(delegation, "usable_time", lambda *_: 3600 * 10**9)
    for number in range(FILES):
        (package := tmp_path / "tree" / f"package{number % PACKAGES}").mkdir(parents=True, exist_ok=True)
        (package / f"module{number}.py").write_text(f"# {number}\n" * 10 * (number + 1))
    return tmp_path


@asynccontextmanager
async def mounted(home, client):
    """Gives a function that runs a script in a new mount, and checks the number of its calls."""

    async def check(script, calls_max):
        client.sent.clear()
        command = ["sh", "-ec", f"cd mount; {script}", sys.executable]
        await asyncio.to_thread(subprocess.run, command, cwd=home, stdout=subprocess.DEVNULL, check=True)
        calls = Counter(type(one).__name__ for one in client.sent if not isinstance(one, op.RenewLease))
        assert calls.total() <= calls_max

    _, volume = await opened_volume(client)
    wanted, ready = mount.Wanted(device.prepare(home / "mount"), "default", device.Options("test"), 30), asyncio.Event()
    serving = asyncio.create_task(mount.serve(volume, wanted, lambda _: ready.set()))
    try:
        await ready.wait()
        yield check
    finally:
        serving.cancel()
        await asyncio.wait([serving])


@pytest.mark.slow
def test_unpacking_and_walking_a_tree(home):
    async def scenario():
        async with mounted(home, client := Client()) as check:
            await check("tar xf ../tree.tar", 4.5 * FILES)
        for script, cold in (("find tree -ls", 0.15), ("grep -rc '#' tree", 1.3), (f'"$0" -BSc "{IMPORT}"', 1.3)):
            async with mounted(home, client) as check:
                await check(script, cold * FILES)
                await check(script, 0.05 * FILES)
        async with mounted(home, client) as check:
            await check("tar df ../tree.tar", 1.3 * FILES)
            await check("rm -r tree", 1.3 * FILES)

    subprocess.run(["tar", "cf", "tree.tar", "tree"], cwd=home, check=True)
    asyncio.run(scenario())


@pytest.mark.slow
def test_git(home, monkeypatch):
    async def scenario():
        async with mounted(home, Client()) as check:
            await check("git clone -q --template= --no-local ../tree clone", 3 * FILES)
            for calls in (0.15, 0.05):
                await check('changes=$(git -C clone status -s); test -z "$changes"', calls * FILES)

    need_program("git", "git")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    script = "git init -q; git add .; git -c user.name=test -c user.email=test@example.org commit -qm all"
    subprocess.run(["sh", "-ec", script], cwd=home / "tree", check=True)
    asyncio.run(scenario())


@pytest.mark.slow
def test_sqlite(home):
    async def scenario():
        async with mounted(home, Client()) as check:
            await check(f'"$0" -BSc "{COMMIT}"', 7 * COMMITS)

    asyncio.run(scenario())


@pytest.mark.parametrize("files", [2000, pytest.param(20_000, marks=pytest.mark.long)])
@pytest.mark.parametrize("bound", [1 << 20, volume_cache.BYTES_MAX])
def test_a_walk_stays_within_the_bound_of_memory(monkeypatch, files, bound):
    monkeypatch.setattr(volume_cache, "BYTES_MAX", bound)
    cache, machine = volume_cache.VolumeCache(), Machine()
    file, root = machine.run(op.GetAttributes(machine.create())), machine.run(op.GetRoot())
    tracemalloc.start()
    try:
        for first in range(1000, 1000 + files, 100):
            entries = [Entry(n, b"%30d" % n, n, 0, replace(file, inode=n)) for n in range(first + 1, first + 100)]
            answer = encode_answer(Listing(replace(root, inode=first), entries, True, 0))
            with cache.sending(Call(page_query(first))) as pending:
                cache.fill(pending, decode_answer(answer))
        del entries, answer
        assert tracemalloc.get_traced_memory()[0] <= cache.bytes_used <= bound
    finally:
        tracemalloc.stop()
    assert (cache.attributes(1001) is None) == (bound == 1 << 20)
