"""The calls that single requests of the kernel cost without a delegation."""

import errno
import struct

import pytest

from quorate.files.fuse import attributes, listings, room
from quorate.files.fuse.wire import ROOT_NODE, Opcode
from quorate.files.protocol import operations as op
from support.files.kernel import Kernel, opened_volume


@pytest.fixture(autouse=True)
def _nothing_expires(monkeypatch):
    monkeypatch.setattr(attributes, "JUST_OPENED", 10**15)
    monkeypatch.setattr(room, "FRESH_SECONDS", 10**6)


async def started():
    client, volume = await opened_volume()
    client.sent.clear()
    return client, Kernel(client, volume)


def write(kernel, uid=0):
    return kernel.ask(1, Opcode.WRITE, kernel.inode, struct.pack("=QQ24x", kernel.handle, 0) + b"data", uid)


def chown(kernel, owner, uid=0):
    return kernel.ask(1, Opcode.SETATTR, kernel.inode, struct.pack("=I72xI8x", 1 << 1, owner), uid)


@pytest.mark.parametrize(("size", "counts"), [(10, [64 << 10]), (100_000, [64 << 10, 128 << 10])])
def test_a_small_file_takes_a_small_read_unless_it_has_grown(run, size, counts):
    async def scenario():
        client, kernel = await started()
        await kernel.ask(1, Opcode.OPEN, kernel.inode, bytes(8))
        client.machine.run(op.Write(kernel.inode, 0, b"x" * size))
        await kernel.ask(1, Opcode.READ, kernel.inode, struct.pack("=QQII", kernel.handle, 0, 128 << 10, 2))
        assert kernel.result == b"x" * size
        assert [one.count for one in client.sent if isinstance(one, op.Read)] == counts

    run(scenario())


@pytest.mark.parametrize(("opcode", "header"), [(Opcode.SETXATTR, bytes(8)), (Opcode.REMOVEXATTR, b"")])
def test_an_access_control_list_is_refused_without_a_call(run, opcode, header):
    async def scenario():
        client, kernel = await started()
        assert await kernel.ask(1, opcode, kernel.inode, header + b"system.posix_acl_access\0") == errno.EOPNOTSUPP
        assert not client.sent

    run(scenario())


def test_a_write_and_a_chown_to_the_same_owner_are_one_call(run):
    async def scenario():
        client, kernel = await started()
        for _ in range(2):
            client.sent.clear()
            assert [await write(kernel), await chown(kernel, 0)] == [0, 0]
        assert list(map(type, client.sent)) == [op.SetAttributes]
        assert client.machine.run(op.Read(kernel.inode)).data == b"data"

    run(scenario())


@pytest.mark.parametrize(
    ("uid", "quota", "outcomes", "data"), [(7, None, [errno.EPERM, 0], b"data"), (0, 0, [0, errno.EDQUOT], b"")]
)
def test_a_write_and_a_chown_fail_separately(run, uid, quota, outcomes, data):
    async def scenario():
        client, kernel = await started()
        assert await write(kernel, uid) == 0
        client.machine.run(op.SetQuota(op.ROOT, 0, quota, None))
        changed = await chown(kernel, 0, uid)
        assert [changed, await kernel.ask(1, Opcode.FSYNC, kernel.inode, struct.pack("=Q", kernel.handle))] == outcomes
        assert client.machine.run(op.Read(kernel.inode)).data == data

    run(scenario())


@pytest.mark.parametrize("is_written", [False, True])
def test_fstat_after_open_asks_only_after_a_change(run, is_written):
    async def scenario():
        client, kernel = await started()
        await kernel.ask(1, Opcode.OPEN, kernel.inode, bytes(8))
        if is_written:
            await write(kernel)
        await kernel.ask(1, Opcode.GETATTR, kernel.inode, bytes(16))
        assert struct.unpack_from("=24xQ", kernel.result) == (4 * is_written,)
        assert (op.GetAttributes(kernel.inode) in client.sent) == is_written

    run(scenario())


def test_a_listing_takes_one_call_for_each_page(run, monkeypatch):
    monkeypatch.setattr(listings, "PAGE_ENTRIES", 10)

    async def scenario():
        client, kernel = await started()
        for number in range(22):
            client.machine.create(b"%d" % number)
        cookies = [0]
        while len(cookies) == 1 or kernel.result:
            await kernel.ask(1, Opcode.READDIR, ROOT_NODE, struct.pack("=QQI", 9, cookies[-1], 100))
            cookies += [cookie for (cookie,) in struct.iter_unpack("=8xQ16x", kernel.result)]
        assert (cookies, len(client.sent)) == (list(range(26)), 3)

    run(scenario())
