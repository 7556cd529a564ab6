"""What a real mount cannot be made to do on demand. The service runs in this process, and a socket is the device."""

import asyncio
import errno
import fcntl
import os
import socket
import struct
from itertools import count
from mmap import PAGESIZE
from random import Random

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.errors import PermissionDenied
from quorate.files.client import AsyncFiles
from quorate.files.fuse import locks, mount, open_files, server, wire
from quorate.files.fuse.cluster import MOUNT, Cluster
from quorate.files.fuse.gathering import Author, WriteBuffer
from quorate.files.fuse.lease import Locker
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.limits import STEPS_MAX
from support.files.kernel import Client, Kernel, NoCache, opened_volume

AUTHOR = Author(MOUNT, 0)


def test_writes_that_continue_each_other_become_one():
    gathered = WriteBuffer(100)
    for offset, data in ((0, b"ab"), (2, b"cd"), (1, b"X"), (2, b"Y")):
        gathered.add(AUTHOR, offset, data)
    assert not gathered.is_full
    assert [batch.pieces for [batch] in gathered.take()] == [[(0, b"abcd"), (1, b"XY")]]


@pytest.mark.parametrize(
    ("writes", "last"),
    [(1, (AUTHOR, 0, bytes(100))), (1, (Author(Caller(7), 0), 1, b"x")), (STEPS_MAX + 1, (AUTHOR, 0, b"x"))],
)
def test_a_batch_is_what_one_call_can_carry(writes, last):
    gathered = WriteBuffer(100)
    for _ in range(writes):
        gathered.add(AUTHOR, 0, b"x")
    gathered.add(*last)
    assert gathered.is_full
    assert [len(batch.pieces) for [batch] in gathered.take()] == [writes, 1]


def test_a_change_whose_answer_is_lost_runs_once(run):
    async def scenario():
        client, volume = await opened_volume()
        inode = client.machine.create()
        client.answers_to_lose = 2
        for _ in range(2):
            await volume.lease.change(op.Write(inode, None, b"line\n"), AUTHOR)
        assert client.machine.run(op.Read(inode)).data == b"line\nline\n"

    run(scenario())


def test_only_who_may_unmount_gets_the_last_attributes_of_the_root(run, monkeypatch):
    monkeypatch.setattr("quorate.files.fuse.root._PATIENCE_SECONDS", 0)

    async def scenario():
        client, volume = await opened_volume()
        volume.root.note((await volume.lease.change(op.SetAttributes(op.ROOT, mode=0o700), AUTHOR)).after)
        client.quorum.clear()
        other = asyncio.create_task(volume.root.attributes(os.getuid() + 1))
        last, is_current = await volume.root.attributes(os.getuid())
        assert (last.mode & 0o777, is_current, other.done()) == (0o700, False, False)
        client.quorum.set()
        assert await other == (last, True)

    run(scenario())


def test_open_files_are_held_again_as_soon_as_the_end_of_the_lease_shows(run, monkeypatch):
    async def scenario():
        client, volume = await opened_volume()
        inode, pauses, sleep = client.machine.create(b"open"), [], asyncio.sleep
        await volume.lease.hold(inode)
        await volume.cluster.run(op.EndLease(), lease=volume.lease.number)

        async def pause_once(seconds):
            pauses.extend([seconds] if seconds else [])
            if len(pauses) > 1:
                raise EOFError
            await sleep(0)

        with monkeypatch.context() as patch, pytest.raises(EOFError):  # noqa: PT012
            patch.setattr(asyncio, "sleep", pause_once)
            await volume.lease.keep()
        client.machine.run(op.Unlink(op.ROOT, b"open"))
        assert client.machine.run(op.GetAttributes(inode)).links == 0

    run(scenario())


@pytest.mark.parametrize("answered", [40, 20])
def test_a_mount_that_ends_waits_as_long_as_the_cluster_answers(run, monkeypatch, caplog, answered):
    monkeypatch.setattr(mount, "SILENCE_SECONDS", 0)
    monkeypatch.setattr(mount, "_QUICK_SECONDS", 0)

    async def scenario():
        _, volume = await opened_volume()
        work, waits = asyncio.get_running_loop().create_future(), count(1)

        async def wait(futures, timeout):
            number = next(waits)
            if number <= answered:
                await volume.cluster.run(op.GetRoot())
            await volume.cluster.run_at_once(op.RenewLease(30), Caller(), lease=volume.lease.number)
            if number == 40:
                work.set_result(None)

        with monkeypatch.context() as patch:
            patch.setattr(asyncio, "wait", wait)
            await mount._wait_while_answered(work, volume.cluster)
        assert (work.done(), next(waits)) == ((True, 41) if answered == 40 else (False, 22))

    run(scenario())
    assert caplog.messages == ["committing-before-the-end"]


def test_a_mount_that_ends_outwaits_a_dead_holder_of_a_delegation(run, monkeypatch):
    async def scenario():
        client, volume = await opened_volume()
        client.machine.run(op.Delegate(op.ROOT), lease=client.machine.run(op.BeginLease(600)).number)
        work = asyncio.create_task(volume.cluster.run(op.SetAttributes(op.ROOT, mode=0o755)))

        async def wait(futures, timeout):
            client.machine.wait(max(0, timeout - 1))  # the last try needs time too
            calls = client.calls
            while not work.done() and client.calls < calls + 2:
                await asyncio.sleep(0.01)

        with monkeypatch.context() as patch:
            patch.setattr(asyncio, "wait", wait)
            await mount._wait_while_answered(work, volume.cluster)
        assert work.done()

    run(scenario())


@pytest.mark.parametrize(("operation", "logged"), [(op.BeginLease(30), []), (op.GetRoot(), ["call-failed"])])
def test_a_read_only_key_is_refused_its_lease_without_a_warning(run, caplog, operation, logged):
    async def refuse(*_):
        raise PermissionDenied("this client may only read")

    async def scenario():
        client = Client()
        client.invoke = client.query = refuse
        with pytest.raises(PermissionError):
            await Cluster(AsyncFiles(client)).run_at_once(operation, MOUNT)

    run(scenario())
    assert caplog.messages == logged


def test_the_log_says_once_that_the_cluster_does_not_answer(run, monkeypatch, caplog):
    monkeypatch.setattr("quorate.files.fuse.cluster.SILENCE_SECONDS", 0)

    async def scenario():
        client = Client()
        client.quorum.clear()
        cluster = Cluster(AsyncFiles(client))
        calls = asyncio.gather(*(cluster.run(op.GetRoot()) for _ in range(3)))
        while not caplog.messages:
            await asyncio.sleep(0)
        client.quorum.set()
        await calls

    run(scenario())
    assert caplog.messages == ["cluster-does-not-answer", "cluster-answers-again"]


def test_a_lock_whose_answer_is_lost_is_not_taken_again_after_it_was_given_up(run):
    async def scenario():
        client, (_, _, lease, *_) = await opened_volume()
        inode = client.machine.create()
        client.answers_to_lose = 1
        locking = asyncio.ensure_future(lease.lock(inode, op.LockRange(1, op.LockKind.EXCLUSIVE), handle=9))
        while client.answers_to_lose:
            await asyncio.sleep(0)
        client.machine.run(op.SetLock(inode, op.LockRange(1, op.LockKind.UNLOCK)), lease=lease.number)
        await locking
        assert (await lease.lock(inode, op.LockRange(2, op.LockKind.EXCLUSIVE), handle=9)).inode == inode

    run(scenario())


def test_a_lease_without_locks_is_replaced_with_its_holds(run):
    async def scenario():
        client, volume = await opened_volume()
        inode = client.machine.create()
        await volume.lease.hold(inode)
        client.machine.wait(31)
        await volume.lease.change(op.Write(inode, 0, b"kept"), AUTHOR)
        await volume.lease.change(op.Unlink(op.ROOT, b"file"), AUTHOR)
        assert client.machine.run(op.Read(inode)).data == b"kept"

    run(scenario())


def test_what_was_written_under_a_lost_lock_is_never_sent(run):
    async def scenario():
        client, (_, _, lease, files, _) = await opened_volume()
        lock, guarded = client.machine.create(b"lock"), client.machine.create(b"guarded")
        await lease.lock(lock, op.LockRange(1, op.LockKind.EXCLUSIVE), handle=9)
        handle = files.add(guarded, may_write=True)
        await files.write(handle.file, AUTHOR, 0, b"stale")
        client.machine.wait(31)
        with pytest.raises(OSError, match="Input/output"):
            await lease.change(op.Unlink(op.ROOT, b"guarded"), AUTHOR)
        await files.write(handle.file, Author(MOUNT, lease.epoch), 5, b"stale too")

        await lease.unlock(lock, Locker(1, is_flock=False))
        await files.flush(guarded)
        assert handle.failure == errno.EIO
        await lease.change(op.Write(guarded, None, b"fresh"), Author(MOUNT, lease.epoch))
        assert client.machine.run(op.Read(guarded)).data == b"fresh"

    run(scenario())


def test_a_file_whose_lock_is_lost_is_not_read(run):
    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        read = struct.pack("=QQI4x", kernel.handle, 0, 10)
        assert await kernel.flock(1, fcntl.F_RDLCK) == 0
        client.machine.wait(31)
        assert await kernel.ask(1, wire.Opcode.READ, kernel.inode, read) == errno.EIO
        assert await kernel.ask(1, wire.Opcode.GETATTR, kernel.inode, bytes(16)) == errno.EIO
        assert await kernel.flock(1, fcntl.F_UNLCK) == 0
        assert await kernel.ask(1, wire.Opcode.READ, kernel.inode, read) == 0

    run(scenario())


@pytest.mark.parametrize(
    ("requests", "outcomes"),
    [
        ("write write sync sync", "fails works fails works"),
        ("sync write", "fails works"),
        ("close other other", "fails fails works"),
        ("write other", "fails works"),
        ("close truncate other", "fails works works"),
    ],
)
def test_a_gathered_write_that_fails_is_told(run, requests, outcomes):
    """`other` syncs a handle that is opened later."""

    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        write = (wire.Opcode.WRITE, struct.pack("=QQ24x", kernel.handle, 0) + b"x")
        assert await kernel.ask(1, write[0], kernel.inode, write[1]) == 0
        client.machine.run(op.SetQuota(op.ROOT, 0, 0, None))
        await volume.open_files.flush_all()
        client.machine.run(op.SetQuota(op.ROOT, 0, None, None))
        other = volume.open_files.add(kernel.inode, may_write=False).number
        kinds = {
            "write": write,
            "sync": (wire.Opcode.FSYNC, struct.pack("=Q", kernel.handle)),
            "other": (wire.Opcode.FSYNC, struct.pack("=Q", other)),
            "close": (wire.Opcode.FLUSH, struct.pack("=Q16x", kernel.handle)),
            "truncate": (wire.Opcode.SETATTR, struct.pack("=I84x", 1 << 3)),
        }
        told = [await kernel.ask(1, kinds[name][0], kernel.inode, kinds[name][1]) for name in requests.split()]
        assert told == [errno.EDQUOT if one == "fails" else 0 for one in outcomes.split()]

    run(scenario())


@pytest.mark.parametrize("seed", range(6))
def test_no_write_that_has_returned_fails_for_lack_of_room(run, seed):
    async def program(kernel, thread, inode, handle):
        draw, offset = Random(f"{seed} {thread}"), 0
        for _ in range(40):
            size, flags = draw.choice([1, 4096, 100_000, 600_000]), draw.choice([0, 0, os.O_APPEND])
            body = struct.pack("=QQ16xI4x", handle, offset, flags) + bytes([1]) * size
            offset += 0 if await kernel.ask(thread, wire.Opcode.WRITE, inode, body) else size

    async def scenario():
        client, volume = await opened_volume()
        kernel, files = Kernel(client, volume), volume.open_files
        client.machine.run(op.SetQuota(op.ROOT, 0, (1 + seed) << 20, None))
        handles = [files.add(client.machine.create(b"%d" % number), may_write=True) for number in range(3)]
        await asyncio.gather(*(program(kernel, one.number, one.file.inode, one.number) for one in handles))
        await files.flush_all()
        assert files.failed_bytes == 0
        assert client.machine.run(op.GetSpace(op.ROOT, 0)).bytes_free < 100_000

    run(scenario())


@pytest.mark.parametrize("kind", ["scattered", "given away", "beside a mapping"])
def test_small_writes_near_the_end_fail_themselves(run, kind):
    async def scenario():
        client, volume = await opened_volume()
        kernel, files = Kernel(client, volume), volume.open_files
        client.machine.run(op.SetQuota(op.ROOT, 7 if kind == "given away" else 0, 1 << 20, None))
        if kind == "given away":
            await kernel.ask(1, wire.Opcode.SETATTR, kernel.inode, struct.pack("=I72xI8x", 1 << 1, 7))
        mapped = files.add(client.machine.create(b"mapped"), may_write=True)
        if kind == "beside a mapping":
            await files.write(mapped.file, AUTHOR, 0, b"x")  # so it is flushed first
        for block in range(1, 40):
            body = struct.pack("=QQ24x", kernel.handle, (block << 16) - 1) + b"x"
            await kernel.ask(1, wire.Opcode.WRITE, kernel.inode, body)
            if kind == "beside a mapping" and block == 2:
                body = struct.pack("=QQ4xI16x", mapped.number, 1, 1) + bytes([1]) * 950_000
                await kernel.ask(1, wire.Opcode.WRITE, mapped.file.inode, body)
        await files.flush_all()
        assert not files[kernel.handle].failure
        assert client.machine.run(op.GetAttributes(kernel.inode)).size >= 2 << 16

    run(scenario())


def test_without_a_quorum_no_more_is_gathered_than_was_known_to_fit(run, monkeypatch):
    monkeypatch.setattr("quorate.files.fuse.room._PATIENCE_SECONDS", 0.01)

    async def scenario():
        client, volume = await opened_volume()
        client.machine.run(op.SetQuota(op.ROOT, 0, 1 << 20, None))
        while not await volume.room.take(0, 200_000, 0):
            pass  # a busy machine has missed the answer
        client.quorum.clear()
        assert not [await volume.room.take(0, 200_000, 0) for _ in range(4)][-1]

    run(scenario())


def test_gathered_bytes_and_handles_have_bounds(run, monkeypatch):
    monkeypatch.setattr(open_files, "GATHERED_BYTES_MAX", 10)
    monkeypatch.setattr(open_files, "HANDLES_MAX", 2)

    async def scenario():
        client, (*_, files, _) = await opened_volume()
        one, other = (files.add(client.machine.create(name), may_write=True) for name in (b"one", b"other"))
        for handle in (one, other):
            await files.write(handle.file, AUTHOR, 0, bytes(6))
        assert files.unwritten == {one.file.inode: 6}
        with pytest.raises(OSError, match="Too many open files"):
            files.need_room()
        await files.remove(one)
        files.need_room()
        assert client.machine.run(op.GetAttributes(one.file.inode)).size == 6

    run(scenario())


def test_a_full_server_refuses_requests_and_still_hears_an_interrupt(run, monkeypatch):
    monkeypatch.setattr(server, "JOBS_MAX", 2)

    async def scenario():
        def send(opcode, unique, body):
            kernel.send(struct.pack("=IIQQ16x", 40 + len(body), opcode, unique, wire.ROOT_NODE) + body)

        async def reply():
            return struct.unpack_from("=4xiQ", await asyncio.get_running_loop().sock_recv(kernel, 4096))

        client, volume = await opened_volume()
        client.quorum.clear()
        serving = asyncio.create_task(server.Server(device.fileno(), volume, NoCache()).serve())
        for unique in (1, 2, 3):
            send(wire.Opcode.LOOKUP, unique, b"missing\0")
        assert await reply() == (-errno.ENOMEM, 3)
        send(wire.Opcode.INTERRUPT, 4, struct.pack("=Q", 1))
        assert await reply() == (-errno.EINTR, 1)
        client.quorum.set()
        assert await reply() == (-errno.ENOENT, 2)
        serving.cancel()

    kernel, device = socket.socketpair(type=socket.SOCK_DGRAM)
    with kernel, device:
        kernel.setblocking(False)
        run(scenario())


def test_a_lock_and_an_open_fail_if_the_kernel_may_keep_an_old_size(run):
    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        assert await kernel.ask(7, wire.Opcode.OPEN, kernel.inode, bytes(8)) == 0
        kernel.cache.can_start = False
        assert await kernel.ask(7, wire.Opcode.OPEN, kernel.inode, bytes(8)) == errno.EIO
        assert await kernel.flock(7, op.LockKind.EXCLUSIVE) == errno.ENOLCK
        kernel.cache.can_start = True
        assert await kernel.flock(8, op.LockKind.EXCLUSIVE, wire.Opcode.SETLK) == 0
        assert len(volume.open_files[kernel.handle].file.handles) == 2

    run(scenario())


@pytest.mark.parametrize("flag", [op.RenameFlag.REPLACE, op.RenameFlag.EXCHANGE])
def test_a_lookup_that_races_with_the_mounts_own_rename_still_finds_the_directory(run, flag):
    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        moved = client.machine.run(op.MakeDirectory(op.ROOT, b"old", 0o755)).file.inode
        client.machine.run(op.MakeDirectory(op.ROOT, b"new", 0o755))
        client.quorum.clear()
        body = struct.pack("=QI4x", wire.ROOT_NODE, flag) + b"old\0new\0"
        renamed = kernel.ask(7, wire.Opcode.RENAME2, wire.ROOT_NODE, body)
        for _ in range(10):
            await asyncio.sleep(0)
        racing = kernel.ask(8, wire.Opcode.LOOKUP, wire.ROOT_NODE, b"old\0")
        await asyncio.sleep(0)
        client.quorum.set()
        assert [await renamed, await racing, struct.unpack_from("=Q", kernel.result)[0]] == [0, 0, moved]
        later = await kernel.ask(8, wire.Opcode.LOOKUP, wire.ROOT_NODE, b"old\0")
        assert later == errno.ENOENT or struct.unpack_from("=Q", kernel.result)[0] != moved

    run(scenario())


def test_a_lookup_is_refused_even_if_the_kernel_has_allowed_it_by_an_old_mode(run):
    async def scenario():
        client, volume = await opened_volume()
        closed = client.machine.run(op.MakeDirectory(op.ROOT, b"closed", 0o700)).file.inode
        client.machine.run(op.MakeDirectory(closed, b"inner", 0o755))
        assert await Kernel(client, volume).ask(7, wire.Opcode.LOOKUP, closed, b"inner\0", uid=1234) == errno.EACCES

    run(scenario())


def test_a_signal_to_a_program_that_cannot_be_seen_ends_no_change(run):
    """It may be a timer's, and the program would make the change again."""

    async def scenario():
        client, volume = await opened_volume()
        kernel, unseen = Kernel(client, volume), 2**31
        client.quorum.clear()
        making = kernel.ask(unseen, wire.Opcode.MKDIR, wire.ROOT_NODE, struct.pack("=II", 0o755, 0) + b"new\0")
        asking = kernel.ask(unseen + 1, wire.Opcode.LOOKUP, wire.ROOT_NODE, b"name\0")
        await asyncio.sleep(0)
        jobs = list(kernel.server._jobs.values())
        for job in jobs:
            job.is_interrupted = True
        kernel.server._let_programs_go(jobs)
        client.quorum.set()
        assert [await making, await asking] == [0, errno.EINTR]

    run(scenario())


def test_a_file_without_writers_is_locked_even_if_the_mount_is_read_only(run):
    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        volume.open_files[kernel.handle].may_write = False
        kernel.cache.renew_size = lambda *_: asyncio.sleep(0, result=False)
        assert await kernel.flock(7, op.LockKind.SHARED) == 0

    run(scenario())


def test_the_second_try_opens_a_file_that_is_replaced_after_its_lookup(run):
    async def try_to_open(kernel, machine):
        for _ in range(2):  # the kernel looks a name up anew if it has found another inode than it knew
            assert await kernel.ask(7, wire.Opcode.LOOKUP, wire.ROOT_NODE, b"name\0") == 0
            machine.create(b"new")
            machine.run(op.Rename(op.ROOT, b"new", op.ROOT, b"name"))
        return await kernel.ask(7, wire.Opcode.OPEN, struct.unpack_from("=Q", kernel.result)[0], bytes(8))

    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        client.machine.create(b"name")
        assert [await try_to_open(kernel, client.machine) for _ in range(4)] == [errno.ESTALE, 0] * 2

    run(scenario())


@pytest.mark.parametrize(
    ("flags", "changed", "outcome", "size"),
    [
        (0, {}, 0, 3),
        (os.O_TRUNC, {}, 0, 0),
        (os.O_EXCL, {}, errno.EEXIST, 3),
        (os.O_TRUNC, {"uid": 5}, errno.ESTALE, 3),
        (os.O_TRUNC, {"mode": 0o400}, errno.ESTALE, 3),
    ],
)
def test_the_second_try_to_create_opens_only_a_file_that_needs_no_check(run, flags, changed, outcome, size):
    async def scenario():
        client, volume = await opened_volume()
        kernel, inode = Kernel(client, volume), client.machine.create(b"name")
        client.machine.run(op.SetAttributes(inode, size=3, **changed))
        body = struct.pack("=II8x", os.O_WRONLY | flags, 0o644) + b"name\0"
        assert await kernel.ask(7, wire.Opcode.CREATE, wire.ROOT_NODE, body) in (errno.ESTALE, errno.EEXIST)
        assert await kernel.ask(7, wire.Opcode.CREATE, wire.ROOT_NODE, body) == outcome
        assert client.machine.run(op.GetAttributes(inode)).size == size

    run(scenario())


@pytest.mark.parametrize("opcode", [wire.Opcode.SETLKW, wire.Opcode.SETLK])
def test_the_holder_of_a_lock_does_not_queue_behind_all_who_want_it(run, monkeypatch, opcode):
    monkeypatch.setattr(locks, "RENEWAL_SECONDS", 3600)  # renewals hold up nobody, but would be counted

    async def work(kernel, client, owner):
        while await kernel.flock(owner, op.LockKind.EXCLUSIVE, opcode):
            await asyncio.sleep(0.001)
        before = client.calls
        assert await kernel.flock(owner, op.LockKind.UNLOCK) == 0
        return client.calls - before

    async def scenario():
        client, volume = await opened_volume()
        client.delay = 0.0002
        kernel = Kernel(client, volume)
        assert max(await asyncio.gather(*(work(kernel, client, owner) for owner in range(1, 31)))) <= 4

    run(scenario())


@pytest.mark.parametrize("final", ["write-back", "unlock", "waiting unlock", "close", "release"])
def test_a_full_server_refuses_nothing_that_nobody_would_repeat(run, monkeypatch, final):
    async def scenario():
        client, volume = await opened_volume()
        kernel, opcodes = Kernel(client, volume), wire.Opcode
        client.machine.run(op.Write(kernel.inode, 0, b"before"))
        assert await kernel.flock(1, op.LockKind.EXCLUSIVE) == 0
        monkeypatch.setattr(server, "JOBS_MAX", 0)
        assert await kernel.ask(2, opcodes.LOOKUP, wire.ROOT_NODE, b"name\0") == errno.ENOMEM
        stores = struct.pack("=QQ4xI16x", kernel.handle, 0, 1) + b"stores"
        ask = {
            "write-back": lambda: kernel.ask(1, opcodes.WRITE, kernel.inode, stores),
            "unlock": lambda: kernel.flock(1, op.LockKind.UNLOCK, opcodes.SETLK),
            "waiting unlock": lambda: kernel.flock(1, op.LockKind.UNLOCK),
            "close": lambda: kernel.ask(1, opcodes.FLUSH, kernel.inode, struct.pack("=Q16x", kernel.handle)),
            "release": lambda: kernel.ask(1, opcodes.RELEASE, kernel.inode, struct.pack("=Q16x", kernel.handle)),
        }
        assert await ask[final]() == 0
        await kernel.server.finish()
        await volume.open_files.flush_all()
        assert client.machine.run(op.Read(kernel.inode)).data == (b"stores" if final == "write-back" else b"before")
        assert bool(volume.lease.lockers(kernel.inode)) == (final in ("write-back", "close"))

    run(scenario())


def test_without_a_quorum_a_write_back_waits_only_if_no_more_can_be_gathered(run, monkeypatch):
    monkeypatch.setattr("quorate.files.fuse.contents._WRITE_BACK_SECONDS", 0.001)
    monkeypatch.setattr("quorate.files.fuse.room._PATIENCE_SECONDS", 0.001)
    monkeypatch.setattr(open_files, "GATHERED_BYTES_MAX", 2 << 20)

    async def scenario():
        def write_back(number):
            body = struct.pack("=QQ4xI16x", kernel.handle, number << 20, 1) + bytes([1 + number]) * (1 << 20)
            return kernel.ask(1, wire.Opcode.WRITE, kernel.inode, body)

        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        client.machine.run(op.SetAttributes(kernel.inode, size=4 << 20))
        client.quorum.clear()
        assert [await write_back(number) for number in range(3)] == [0, 0, 0]
        last = write_back(3)
        assert not (await asyncio.wait([last], timeout=0.1))[0]
        client.quorum.set()
        assert await last == 0
        await volume.open_files.flush_all()
        assert [client.machine.run(op.Read(kernel.inode, at << 20, 1)).data[0] for at in range(4)] == [1, 2, 3, 4]

    run(scenario())


def test_those_who_wait_for_a_lock_are_bounded(run, monkeypatch):
    monkeypatch.setattr(locks, "WAITERS_MAX", 3)

    async def scenario():
        kernel, waiting = Kernel(*await opened_volume()), {}
        assert await kernel.flock(1, op.LockKind.EXCLUSIVE) == 0
        for owner in (2, 3, 4):
            waiting[owner] = kernel.flock(owner, op.LockKind.SHARED)
            await asyncio.sleep(0)
        assert await kernel.flock(5, op.LockKind.SHARED) == errno.ENOLCK
        assert await kernel.flock(1, op.LockKind.UNLOCK) == 0
        assert await asyncio.gather(*waiting.values()) == [0, 0, 0]

    run(scenario())


def test_a_read_shows_a_write_that_was_sent_in_a_turn_that_goes_on(run):
    async def scenario():
        async def ask(offset, count):
            return await volume.cluster.run(op.Read(inode, offset, count))

        client, volume = await opened_volume()
        inode = client.machine.run(op.Create(op.ROOT, b"file", 0o600)).file.inode
        file = volume.open_files.add(inode, may_write=True).file
        assert await file.cache.read(0, 9, ask) == b""
        await volume.open_files.write(file, AUTHOR, 0, b"new")
        async with volume.open_files.turn(inode):
            assert await file.cache.read(0, 9, ask) == b"new"

    run(scenario())


@pytest.mark.parametrize(
    ("offered", "is_direct"), [((2**30 - 1,), False), ((2**31 - 1, 15), False), ((2**30, 16), True)]
)
def test_only_a_kernel_that_can_still_map_files_is_asked_to_read_directly(offered, is_direct):
    request = wire.Request(wire.Opcode.INIT, 1, 0, 0, 0, 0, struct.pack(f"=12x{len(offered)}I", *offered))
    assert bool(wire.features(request) & wire.Feature.DIRECT_IO_ALLOW_MMAP) == is_direct
    assert struct.unpack("=32xI28x", wire.welcome(request)) == (16 * is_direct,)


def test_only_a_cluster_of_files_is_mounted(cluster_folder, tmp_path, monkeypatch):
    monkeypatch.setattr("quorate.cli.mount.configure_logging", lambda *_: None)
    done = CliRunner().invoke(cli, ["mount", str(cluster_folder.path / "client"), str(tmp_path / "shared")])
    assert done.exit_code == 2
    assert "replicates redis; a mount needs the service files" in done.stderr


@pytest.mark.parametrize("flags", [0, os.O_DSYNC])
@pytest.mark.parametrize("order", [(wire.Opcode.WRITE, wire.Opcode.READ), (wire.Opcode.READ, wire.Opcode.WRITE)])
def test_a_page_that_is_read_during_a_write_has_the_written_bytes(run, flags, order):
    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        client.machine.run(op.Write(kernel.inode, 0, b"old"))
        client.delay = 0.01
        bodies = {
            wire.Opcode.WRITE: struct.pack("=QQ4xI8xI4x", kernel.handle, 0, 0, flags) + b"new",
            wire.Opcode.READ: struct.pack("=QQII", kernel.handle, 0, 4096, 0),
        }
        replies = {opcode: kernel.ask(opcode, opcode, kernel.inode, bodies[opcode]) for opcode in order}
        assert await replies[wire.Opcode.READ] == 0
        assert kernel.result == b"new"

    run(scenario())


WAYS_TO_WRITE = {"append": (2, os.O_APPEND), "write": (0, 0), "write back": (1, 0)}
FILLED = b"x" * (PAGESIZE - 2)


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        (["read", ("append", 2, b"cd"), ("write back", 0, b"Ab\0\0")], b"Abcd"),
        (["read", ("append", 2, b"cd"), ("write back", 0, b"\0\0C\0")], b"\0\0Cd"),
        ([("append", 2, b"cd"), "read", ("write back", 0, b"Ab"), ("write back", 0, b"AB\0\0")], b"ABcd"),
        (
            ["read", ("append", 2, FILLED + b"y"), ("write back", 0, b"Ab" + bytes(len(FILLED)) + b"Y")],
            b"Ab" + FILLED + b"Y",
        ),
        # These zeros are the program's own.
        (["read", ("append", 2, b"cd"), "read", ("write back", 0, b"ab\0\0")], b"ab\0\0"),
        (["read", ("append", 2, FILLED), "read", ("write back", 0, bytes(PAGESIZE))], bytes(PAGESIZE)),
        (["read", ("write", 2, b"cd"), ("write back", 0, b"ab\0\0")], b"ab\0\0"),
        (["read", "grow", ("write back", 0, b"abcd"), ("write back", 0, b"ab\0\0")], b"ab\0\0"),
        (["read", ("write", 2, b"cd"), ("write back", 0, b"ab"), ("write back", 0, b"ab\0\0")], b"ab\0\0"),
    ],
    ids=range(9),
)
def test_the_padding_of_a_mapped_page_does_not_replace_an_append(run, steps, expected):
    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        client.machine.run(op.Write(kernel.inode, 0, b"ab"))
        for step in (*steps, "read"):
            if step == "grow":
                client.machine.run(op.SetAttributes(kernel.inode, size=4))
                continue
            if step == "read":
                opcode, body = wire.Opcode.READ, struct.pack("=QQII", kernel.handle, 0, 2 * PAGESIZE, 0)
            else:
                way, offset, data = step
                header = struct.pack("=QQ4xI8xI4x", kernel.handle, offset, *WAYS_TO_WRITE[way])
                opcode, body = wire.Opcode.WRITE, header + data
            assert await kernel.ask(1, opcode, kernel.inode, body) == 0
        assert kernel.result == expected

    run(scenario())


@pytest.mark.parametrize(("is_flock", "last", "outcome"), [(1, 2**63 - 1, 0), (0, 2**63 - 1, 0), (0, 9, errno.EAGAIN)])
def test_a_lock_on_a_whole_file_outwaits_the_release_at_another_mount(run, is_flock, last, outcome):
    async def scenario():
        client, volume = await opened_volume()
        kernel, other = Kernel(client, volume), client.machine.run(op.BeginLease()).number
        held = op.LockRange(1, op.LockKind.EXCLUSIVE, is_flock=bool(is_flock))
        client.machine.run(op.SetLock(kernel.inode, held), lease=other)
        body = struct.pack("=QQQQIII", kernel.handle, 1, 0, last, op.LockKind.EXCLUSIVE, 0, is_flock)
        assert await kernel.ask(1, wire.Opcode.SETLK, kernel.inode, body) == errno.EAGAIN

        before, reply = client.calls, kernel.ask(1, wire.Opcode.SETLK, kernel.inode, body)
        while client.calls == before:
            await asyncio.sleep(0)
        client.machine.run(op.EndLease(), lease=other)
        assert await reply == outcome

    run(scenario())


def test_a_listing_leaves_out_newer_names_until_it_is_rewound(run):
    async def names_after(kernel, handle, cookie):
        assert await kernel.ask(1, wire.Opcode.READDIR, wire.ROOT_NODE, struct.pack("=QQI", handle, cookie, 4096)) == 0
        return [name.rstrip(b"\0") for (name,) in struct.iter_unpack("=24x8s", kernel.result)]

    async def open_directory(kernel):
        assert await kernel.ask(1, wire.Opcode.OPENDIR, wire.ROOT_NODE, bytes(8)) == 0
        return struct.unpack_from("=Q", kernel.result)[0]

    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        one, other = await open_directory(kernel), await open_directory(kernel)
        assert await names_after(kernel, one, 0) == [b".", b"..", b"file"]
        client.machine.run(op.Rename(op.ROOT, b"file", op.ROOT, b"new"))
        assert await names_after(kernel, other, 0) == [b".", b"..", b"new"]
        assert await names_after(kernel, one, 3) == []
        assert await names_after(kernel, one, 0) == [b".", b"..", b"new"]
        for handle in (one, other):
            assert await kernel.ask(1, wire.Opcode.RELEASEDIR, wire.ROOT_NODE, struct.pack("=Q16x", handle)) == 0
        assert not volume.open_files.listings.ends

    run(scenario())


@pytest.mark.parametrize(
    ("flags", "if_missing", "if_present"),
    [(0, 0, 0), (1, 0, errno.EEXIST), (2, errno.ENODATA, 0), (3, errno.ENODATA, errno.EEXIST)],
)
def test_the_flags_of_setxattr_are_those_of_linux(run, flags, if_missing, if_present):
    async def scenario():
        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        client.machine.run(op.SetXattr(kernel.inode, b"user.present", b"old"))
        for name, outcome in ((b"user.missing", if_missing), (b"user.present", if_present)):
            before = client.machine.run(op.GetAttributes(kernel.inode))
            body = struct.pack("=II", 3, flags) + name + b"\0new"
            assert await kernel.ask(1, wire.Opcode.SETXATTR, kernel.inode, body) == outcome
            assert (client.machine.run(op.GetAttributes(kernel.inode)) == before) == bool(outcome)

    run(scenario())


@pytest.mark.parametrize("turns", range(4))
@pytest.mark.parametrize("knows_room", [True, False])
def test_a_write_back_does_not_undo_a_write_that_arrives_just_after_it(run, turns, knows_room):
    async def scenario():
        def write(thread, origin, offset, data):
            body = struct.pack("=QQ4xI16x", kernel.handle, offset, origin) + data
            return kernel.ask(thread, wire.Opcode.WRITE, kernel.inode, body)

        client, volume = await opened_volume()
        kernel = Kernel(client, volume)
        client.machine.run(op.Write(kernel.inode, 0, b"...."))
        if knows_room:
            await volume.room.take(0, 1, 0)
        written_back = write(1, 1, 0, b"m..m")
        for _ in range(turns):
            await asyncio.sleep(0)
        assert [await write(2, 2, 1, b"ww"), await written_back] == [0, 0]
        await volume.open_files.flush_all()
        assert client.machine.run(op.Read(kernel.inode)).data == b"mwwm"

    run(scenario())
