"""Sends FUSE requests in place of the kernel."""

import asyncio
import errno
import os
import struct
from pathlib import Path

from quorate.errors import RequestRefused
from quorate.files.client import AsyncFiles
from quorate.files.fuse import server, wire
from quorate.files.fuse.cluster import Cluster
from quorate.files.fuse.job import Volume
from quorate.files.fuse.kernel_cache import KernelCache
from quorate.files.fuse.lease import Lease
from quorate.files.fuse.open_files import OpenFiles
from quorate.files.fuse.room import Room
from quorate.files.fuse.root import Root
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import decode_call
from support.files.machine import Machine


class Client:
    """It can lose answers, or the quorum."""

    connected = ()
    calls = delay = 0

    def __init__(self):
        self.machine, self.answers_to_lose, self.quorum = Machine(), 0, asyncio.Event()
        self.quorum.set()
        self.sent = []

    async def invoke(self, operation, timeout):
        await self.quorum.wait()
        await asyncio.sleep(self.delay)
        self.calls += 1
        self.sent.append(decode_call(operation).operation)
        answer = self.machine.service.execute(operation, self.machine.context())
        if self.answers_to_lose:
            self.answers_to_lose -= 1
            raise RequestRefused("the session was closed")
        return answer

    query = invoke

    async def next_answer(self, operation, known):
        while (answer := self.machine.service.query(operation, self.machine.context())) == known:
            await asyncio.sleep(0.1)
        return answer


async def opened_volume(client=None):
    client = client or Client()
    cluster = Cluster(AsyncFiles(client))
    lease = Lease(cluster, 30)
    await lease.begin()
    root = Root(cluster, client.machine.run(op.GetRoot()), client.machine.run(op.GetSpace(op.ROOT)))
    return client, Volume(root, cluster, lease, OpenFiles(lease, 1 << 20), Room(cluster, op.ROOT))


class NoCache(KernelCache):
    """Where no kernel is."""

    def __init__(self):
        super().__init__(-1, Path())
        os.close(self._source)
        self.can_start = True

    async def _order(self, *_):
        if not self.can_start:
            raise BlockingIOError(errno.EAGAIN, "too many processes")
        return True


class Kernel:
    """Sends a server the requests of many threads. It has one file open."""

    def __init__(self, client, volume):
        self.inode = client.machine.create()
        self.handle = volume.open_files.add(self.inode, may_write=True).number
        self.cache = NoCache()
        self.server = server.Server(-1, volume, self.cache)
        self.server._send = self._take_reply
        self.replies, self.result = {}, b""

    def _take_reply(self, message):
        error, unique = struct.unpack_from("=4xiQ", message)
        if unique:
            self.result = message[16:]
            self.replies.pop(unique).set_result(-error)

    def ask(self, thread, opcode, node, body, uid=0):
        self.replies[thread] = reply = asyncio.get_running_loop().create_future()
        self.server._receive(wire.Request(opcode, thread, node, uid, uid, thread, body))
        return reply

    def flock(self, owner, kind, opcode=wire.Opcode.SETLKW):
        return self.ask(
            owner, opcode, self.inode, struct.pack("=QQQQIII", self.handle, owner, 0, 2**63 - 1, kind, 0, 1)
        )
