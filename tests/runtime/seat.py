"""The primary of a cluster, as a real process puts it together. Its links lead to sockets in the hands of a test."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec
import uvloop

from quorate.auth.authenticator import ClientAuthenticator, ReplicaAuthenticator
from quorate.config import Settings
from quorate.folders.folder import ReplicaFolder, ReplicaSettings
from quorate.messages.protocol import Commit, NewKey, Prepare, PrePrepare, Reply, Request
from quorate.messages.records import CheckpointRecord
from quorate.net.connection import FrameBytesMax, Link
from quorate.net.framing import FrameBuffer, frame
from quorate.net.handshake import Peer
from quorate.net.limits import LinkLimits
from quorate.runtime.assembly import Assembly
from quorate.runtime.compiled_driver import CompiledDriver
from quorate.runtime.disk.compiled_writer import CompiledDiskWriter
from support.core.group import configuration_of, key_pair
from support.deadlines import scaled

SIZES: Final = FrameBytesMax(1 << 20, 1 << 20)
PATIENCE: Final = scaled(20)
"""How long a test waits for what has to come. The machine may be busy."""

AGAIN: Final = 8
"""Votes for so many proposals may be under way."""


class _Transport:
    """What the handshake leaves of a connection."""

    def __init__(self, end: socket.socket) -> None:
        self._end = end

    def get_write_buffer_size(self) -> int:
        """Nothing of the handshake is left to write."""
        return 0

    def get_extra_info(self, name: str) -> socket.socket | None:
        """The socket; there is no TLS."""
        return self._end if name == "socket" else None

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Nothing comes by the transport any more."""

    def abort(self) -> None:
        """Close its own descriptor."""
        self._end.close()


class Line:
    """The other end of a link."""

    def __init__(self, link: Link, end: socket.socket, authenticator: Any) -> None:
        self.link = link
        self.authenticator = authenticator
        self._end = end
        self._buffer = FrameBuffer(SIZES.outgoing)
        self._heard: list[Any] = []
        self._ignored = 0

    def say(self, *frames: bytes) -> None:
        """Send frames, all at once."""
        self._end.sendall(b"".join(map(frame, frames)))

    def heard(self, kind: type) -> list[Any]:
        """All messages of this kind that have come, in order."""
        with suppress(BlockingIOError):
            while data := self._end.recv(1 << 20):
                for one in self._buffer.feed(data):
                    self._hear(self.authenticator.open(one))
        return [message for message in self._heard if type(message) is kind]

    def received_bytes(self) -> int:
        """How many bytes have come that nobody looks at."""
        with suppress(BlockingIOError):
            while data := self._end.recv(1 << 20):
                self._ignored += len(data)
        return self._ignored

    def _hear(self, opened: Any) -> None:
        message = getattr(opened, "message", opened)
        if isinstance(message, NewKey):
            self.authenticator.learn(0, message.key_share)
        self._heard.append(message)

    def close(self) -> None:
        """Close the connection."""
        self._end.close()


class Seat:
    """The primary of four replicas that count, and the other ends of its links. The others take no checkpoints, so it
    orders no more than two intervals between checkpoints."""

    def __init__(self, folder: Path, **settings: Any) -> None:
        """Nobody suspects the primary, and COMMITs wait for nothing, unless the *settings* say so."""
        calm = {"durability": "async", "commit_delay_ms": 0, "view_change_timeout_ms": 3_600_000}
        calm |= {"view_change_timeout_max_ms": 3_600_000, "request_authentication": "mac", "slow_primary_factor": 0}
        self.configuration = configuration_of(4, Settings(**{**calm, **settings}))
        folder.mkdir(exist_ok=True)
        self.assembly = Assembly(ReplicaFolder(folder, ReplicaSettings(0), key_pair(1), self.configuration))
        self.failures: list[BaseException] = []
        """What has reached the event loop."""
        self.turns_of_python = 0
        self._lines: list[Line] = []
        self._agreed = self._keys = 0
        driver = self.assembly.node._driver
        assert isinstance(driver, CompiledDriver)
        self.driver = driver
        settle = self.assembly.replica.settle

        def counted(now: int, wall: int) -> Any:
            self.turns_of_python += 1
            return settle(now, wall)

        self.assembly.replica.settle = counted  # type: ignore[method-assign]

    def play(self, script: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run a script while the replica runs. By default no exception may reach the event loop."""

        async def main() -> None:
            loop = asyncio.get_running_loop()
            loop.set_exception_handler(lambda _, context: self.failures.append(context["exception"]))
            self.replicas = [self._connect(replica, None) for replica in (1, 2, 3)]
            self.clients = [self._connect(None, client) for client in (0, 1)]
            self.assembly.node.start()
            try:
                async with asyncio.timeout(PATIENCE):
                    await script()
            finally:
                self.assembly.node.stop()
                for line in self._lines:
                    line.link.close("the test is over")
                    line.close()
                if self.assembly.found.keeper is not None:
                    await asyncio.to_thread(self.assembly.found.keeper.close)

        uvloop.run(main())

    def _connect(self, replica: int | None, client: int | None) -> Line:
        """Open a link to a replica or to a client."""
        if replica is not None:
            keys = key_pair(replica + 1)
            authenticator: Any = ReplicaAuthenticator(replica, keys, self.configuration)
        else:
            assert client is not None
            keys = key_pair(200 + client)
            authenticator = ClientAuthenticator(keys, self.configuration)
            authenticator.learn(0, self.assembly.identity.half)
        here, there = socket.socketpair()
        for end in here, there:
            end.setblocking(False)
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        peer = Peer(keys.public_key, replica, "client" if replica is None else f"replica-{replica}")
        switchboard, node = self.assembly.switchboard, self.assembly.node
        assert switchboard is not None
        transport: Any = _Transport(here)
        link = switchboard.admit(peer, transport, node, LinkLimits(), SIZES, lambda link, reason: None, None)
        assert link is not None
        node.link_opened(link)
        self._lines.append(Line(link, there, authenticator))
        return self._lines[-1]

    # ------------------------------------------------------------------------------------------ what others do

    def request(self, client: int, session: int, timestamp: int, *operations: bytes) -> bytes:
        """A client's request."""
        authenticator = self.clients[client].authenticator
        frame: bytes = authenticator.seal(Request(authenticator.client_id, session, timestamp, operations))
        return frame

    def proposals(self) -> list[int]:
        """The numbers for which a PRE-PREPARE has reached replica 1, in the order in which they came."""
        return [message.sequence_number for message in self.replicas[0].heard(PrePrepare)]

    def agree(self) -> None:
        """Replicas 1 and 2 vote for everything that is new. They vote again after a change of keys, as it may have cost
        votes that were under way."""
        voters = self.replicas[:2]
        proposed, keys = voters[0].heard(PrePrepare), sum(len(line.heard(NewKey)) for line in voters)
        if keys != self._keys:
            self._agreed = max(0, self._agreed - AGAIN)
        for kind in (Prepare, Commit):
            for replica, line in enumerate(voters, 1):
                votes = [kind(0, one.sequence_number, one.digest, replica) for one in proposed[self._agreed :]]
                line.say(*map(line.authenticator.seal, votes))
        self._agreed, self._keys = len(proposed), keys

    async def answer(self, client: int, session: int, timestamp: int) -> Any:
        """The results of a request, once they come. The other replicas agree to everything meanwhile."""
        while True:
            self.agree()
            for reply in self.clients[client].heard(Reply):
                if (reply.session, reply.timestamp) == (session, timestamp):
                    return reply.results
            await asyncio.sleep(0.001)

    async def open_session(self, client: int = 0) -> int:
        """Open a session. Returns its name."""
        self.clients[client].say(self.request(client, 0, 1))
        (name,) = await self.answer(client, 0, 1)
        return int.from_bytes(name, "big")

    # ------------------------------------------------------------------------------------------------ the disk

    @property
    def _writer(self) -> Any:
        keeper = self.assembly.found.keeper
        assert isinstance(keeper, CompiledDiskWriter)
        return keeper.writer

    def halt_disk(self) -> None:
        """The disk takes its time: what is to be written from now on waits for a state that is being written."""
        self._writer.announce_state()
        self._writer.commit([msgspec.msgpack.encode(CheckpointRecord(1, bytes(32), bytes(32), b""))])

    def free_disk(self) -> None:
        """The state is written."""
        self._writer.state_written()

    def rewrite_votes(self) -> None:
        """Have the file of the votes written anew, as if it were damaged."""
        self._writer.rewrite()


async def eventually(condition: Callable[[], object]) -> None:
    """Wait until something holds."""
    while not condition():
        await asyncio.sleep(0.001)
