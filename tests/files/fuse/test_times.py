"""The mtime of gathered writes. The test moves the agreed time, and the mount's own clock with it."""

import struct
from itertools import permutations

import pytest

from quorate.files.fuse import clock, wire
from quorate.files.protocol import operations as op
from quorate.files.protocol.results import Lease
from support.files.kernel import Kernel, opened_volume
from support.files.machine import Machine

SECOND = 10**9


async def opened(monkeypatch):
    times = [Machine()]
    monkeypatch.setattr(clock, "_uptime", lambda: times[-1].time * 1000 - 12345 * SECOND)
    client, volume = await opened_volume()
    times.append(client.machine)
    return client, volume, Kernel(client, volume)


async def write(kernel, handle):
    assert (
        await kernel.ask(1, wire.Opcode.WRITE, handle.file.inode, struct.pack("=QQ24x", handle.number, 0) + b"x") == 0
    )


@pytest.mark.parametrize("pause", [0, 0.1])
@pytest.mark.parametrize("commits", list(permutations(range(3))))
def test_files_are_as_old_as_their_last_writes_in_any_order_of_commits(run, monkeypatch, commits, pause):
    async def scenario():
        client, volume, kernel = await opened(monkeypatch)
        handles = [volume.open_files.add(client.machine.create(b"%d" % one), may_write=True) for one in range(3)]
        for one in (2, 1, 0, 1, 2):
            await write(kernel, handles[one])
            client.machine.wait(pause)
        assert len(volume.open_files.unwritten) == 3, "writing in turn commits nothing"
        for one in commits:
            client.machine.wait(0.1)
            await volume.open_files.flush(handles[one].file.inode)
        first, second, third = (client.machine.run(op.GetAttributes(one.file.inode)).mtime for one in handles)
        assert first < second < third

    run(scenario())


@pytest.mark.parametrize("where", ["this mount", "another"])
@pytest.mark.parametrize(
    "change",
    [
        lambda inode, _: op.Write(inode, None, b"x"),
        lambda inode, _: op.SetAttributes(inode, size=0),
        lambda inode, _: op.SetAttributes(inode, atime=op.NOW, mtime=op.NOW),
        lambda inode, _: op.PunchHole(inode, 0, 1),
        lambda _, name: op.MakeDirectory(op.ROOT, name),
    ],
    ids=["append", "truncate", "touch", "punch", "mkdir"],
)
def test_a_gathered_write_is_dated_between_the_changes_around_it(run, monkeypatch, change, where):
    async def scenario():
        async def newest_after_change(name):
            client.machine.wait(0.1)
            if where == "another":
                client.machine.run(change(other, name))
            else:
                await volume.cluster.run(change(other, name))
            client.machine.wait(0.1)
            return max(client.machine.run(op.GetAttributes(inode)).mtime for inode in (other, op.ROOT))

        client, volume, kernel = await opened(monkeypatch)
        other = client.machine.create(b"other")
        before = await newest_after_change(b"before")
        await write(kernel, volume.open_files[kernel.handle])
        after = await newest_after_change(b"after")
        await volume.open_files.flush_all()
        assert before < client.machine.run(op.GetAttributes(kernel.inode)).mtime < after

    run(scenario())


def test_a_dated_write_moves_the_mtime_on_but_not_into_the_future():
    def mtime_after(time):
        machine.wait(1)
        return machine.run(op.Write(inode, 0, b"x", time=time)).file.after.mtime

    machine = Machine()
    inode, start = machine.create(), machine.time * 1000
    assert mtime_after(start + 5) == start + 5
    assert mtime_after(start) == start + 6
    assert mtime_after(2**62) == machine.time * 1000
    machine.run(op.SetAttributes(inode, mtime=2**62))
    assert mtime_after(start + 7) == start + 7


@pytest.mark.parametrize(
    ("agreed", "answered", "expected"), [(110, 10, 115), (110, 14, 115), (112, 10, 117), (108, 10, 113)], ids=range(4)
)
def test_a_renewal_corrects_the_clock_and_a_late_answer_does_not(monkeypatch, agreed, answered, expected):
    own = clock.Clock()
    for asked, time, uptime in ((0, 100, 0), (10, agreed, answered)):
        monkeypatch.setattr(clock, "_uptime", lambda asked=asked: asked * SECOND)
        asked_at = own.uptime()
        monkeypatch.setattr(clock, "_uptime", lambda uptime=uptime: uptime * SECOND)
        own.learn(op.RenewLease(30), Lease(1, (time + 30) * SECOND), asked_at)
    monkeypatch.setattr(clock, "_uptime", lambda: 15 * SECOND)
    assert own.now() == expected * SECOND
